package findings

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"

	. "github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// standing describes a partition that looks the same in two surveys.
type standing struct {
	at                      int64
	start, lag, end, arrive int64 // arrive is in records a second
	logStart, uncommitted   int64
	topicID                 string
	config                  sharelag.Config
}

// brokers returns the surveys of a group with one member.
func (s standing) brokers(m Consumer) ledger.ExternalFacts {
	survey := func(at int64) *sharelag.Snapshot {
		all := flow{arrive: s.arrive, members: 1, config: s.config}.survey(at)
		g := all.Groups["billing"]
		g.Members[0].ID = m.ID
		p := &g.Partitions[0]
		p.Start = s.start
		p.Lag = &s.lag
		p.Log.Start = s.logStart
		p.Log.End = s.end
		p.Log.Uncommitted = s.uncommitted

		if s.topicID != "" {
			p.TopicID = s.topicID
		}
		return all
	}

	latest := survey(s.at + 5)
	latest.Earlier = survey(s.at)
	return ledger.ExternalFacts{Brokers: latest}
}

// thousandAccepted returns the log of a member that accepts the offsets 0 to 999 in 100 seconds.
func thousandAccepted() *Log {
	l := new(Log)
	for i := range int64(100) {
		l.Member("pod-a").Deliver(float64(i), 10*i, 10*i+9, 1).Ack(float64(i)+0.5, "accept")
	}
	return l
}

func TestWhatHappensAfterTheLastDelivery(t *testing.T) {
	t.Parallel()
	nothing := func(Consumer) {}
	leaves := func(m Consumer) { m.Close(101, Accepted) }
	holds := func(m Consumer) { m.Deliver(100, 1000, 1000, 1) }
	hangs := func(m Consumer) { m.Deliver(100, 1000, 1000, 1).Expire() }
	committed := sharelag.Config{sharelag.IsolationLevel: "read_committed"}

	for name, c := range map[string]struct {
		then       func(Consumer)
		brokers    standing
		oneProxy   bool
		want, text string
	}{
		"idle for an hour": {nothing, standing{at: 3700, start: 990, end: 1000}, false, "ok ok ok",
			"1,000 accepted."},
		"lines are on their way": {nothing, standing{at: 101, start: 1010, end: 1020, arrive: 10}, false, "ok ok ok",
			"20 that the brokers delivered after the last audit event"},
		"an older copy of the log": {nothing, standing{at: 200, start: 1990, end: 2000, arrive: 10}, false,
			"not_checked ok ok", "1,000 with an unknown outcome"},
		"the proxy is bypassed": {leaves, standing{at: 200, start: 1990, end: 2000, arrive: 10}, false,
			"finding ok ok unseen", "1,000 with no delivery in the log"},
		"bypassed for an hour": {leaves, standing{at: 3700, start: 1990, end: 2000}, false, "finding ok ok unseen",
			"1,000 with no delivery in the log"},
		"bypassed for one batch": {leaves, standing{at: 200, start: 1000, end: 1050}, false,
			"finding ok ok unseen", "50 with no delivery in the log"},
		"settled after the log": {holds, standing{at: 200, start: 1000, end: 1001}, false,
			"not_checked ok ok", "1 with an unknown outcome"},
		"the only member hangs": {hangs, standing{
			at:     145,
			start:  990,
			lag:    450,
			end:    1450,
			arrive: 10,
		}, false, "ok not_checked finding behind", "receiving nothing"},
		"it has hung for an hour": {hangs, standing{at: 3700, start: 990, lag: 450, end: 1450}, false,
			"ok not_checked finding behind", "The last deliveries failed"},
		"it hangs, by one proxy": {hangs, standing{at: 145, start: 990, lag: 450, end: 1450}, true,
			"ok not_checked finding behind", "receiving nothing"},
		"the lag stands still": {holds, standing{at: 102, start: 990, lag: 200, end: 1200}, false,
			"ok ok not_checked", "No record was settled"},
		"an open transaction": {nothing, standing{
			at:          200,
			start:       990,
			lag:         1000,
			end:         2000,
			arrive:      10,
			uncommitted: 1000,
			config:      committed,
		},
			false, "ok ok finding behind",
			`open transaction is holding back partition 0 of topic "orders" at offset 1000`},
		"a young transaction": {nothing, standing{
			at:          140,
			start:       990,
			lag:         400,
			end:         1400,
			arrive:      10,
			uncommitted: 400,
			config:      committed,
		},
			false, "ok ok not_checked", "transaction"},
		"an aborted transaction": {func(m Consumer) {
			m.Deliver(100, 1004, 1004, 1, 1004)
			m.Control(140, `"kind":"digest"`)
		}, standing{at: 141, start: 990, lag: 1, end: 1005, config: committed}, false, "not_checked ok ok", "aborted"},
		"the topic was deleted": {hangs, standing{at: 120, topicID: "other"}, false,
			"finding not_checked not_checked lost [topic_deleted:1]", "was deleted"},
		"a survey from before the topic": {holds, standing{at: 90, topicID: "other"}, false, "ok ok not_checked",
			"1 in flight"},
		"deleted when idle": {nothing, standing{at: 120, topicID: "other"}, false,
			"not_checked ok not_checked", "was deleted"},
		"given up last": {func(m Consumer) {
			m.Deliver(100, 1000, 1000, 1).Ack(100.1, "release")
			m.Deliver(100.2, 1000, 1000, 2).Ack(100.3, "release")
		}, standing{
			at:     101,
			start:  1000,
			end:    1001,
			config: sharelag.Config{sharelag.DeliveryLimit: "2"},
		}, false, "finding ok ok lost [delivery_limit:1]", "1 lost"},
	} {
		t.Run(name, func(t *testing.T) {
			l := thousandAccepted()
			m := l.Member("pod-a")
			c.then(m)
			outside := c.brokers.brokers(m)
			outside.OneProxy = c.oneProxy
			checkAnswers(t, read(t, New(ledger.Options{}), l.Lines()).Snapshot(outside), c.want, c.text)
		})
	}
}

func TestRecordsBeforeThePeriodsFirstDelivery(t *testing.T) {
	t.Parallel()
	healthy := flow{arrive: 10, finish: 10, members: 1, logStart: 2000}
	away := healthy.log(func(second int64) bool { return second/100 == 1 })
	checkAnswers(t, read(t, New(ledger.Options{Since: Time(150)}), away.Lines()).Snapshot(healthy.brokers()),
		"finding ok ok unseen", `1,000 records in topic "orders" were deleted`)
	checkAnswers(t, read(t, New(ledger.Options{Since: Time(150)}), away.Lines()).Snapshot(ledger.ExternalFacts{}),
		"finding ok not_checked unseen", "moved past 1,000 records")

	onlyAfter := healthy.log(func(second int64) bool { return second < 200 })
	checkAnswers(t, read(t, New(ledger.Options{}), onlyAfter.Lines()).Snapshot(healthy.brokers()), "not_checked ok ok",
		"Only older logs")

	healthy.logStart = 0
	healthy.config = sharelag.Config{sharelag.OffsetReset: "latest"}
	late := healthy.log(func(second int64) bool { return second < 20 })
	checkAnswers(t, read(t, New(ledger.Options{}), late.Lines()).Snapshot(healthy.brokers()), "ok ok ok",
		"Not included: the 200 offsets")
}

func TestTopicThatWasCreatedAgain(t *testing.T) {
	t.Parallel()
	var l Log
	m := l.Member("pod-a")
	m.Deliver(0, 0, 9, 1).Ack(1, "accept")
	m.Deliver(2, 10, 14, 1).Expire()
	m.Topic = "second"
	m.Deliver(30, 0, 9, 1).Ack(31, "accept")
	a := New(ledger.Options{})
	addAll(a, []byte(strings.ReplaceAll(l.String(), `"second"`, `"orders"`)))
	r := a.Snapshot(ledger.ExternalFacts{})
	checkAnswers(t, r, "finding not_checked not_checked lost [topic_deleted:5]", "")

	if r.Topics[1].Checks[Accounted] != OK {
		t.Errorf("new topic: got %+v, want accounted ok", r.Topics[1])
	}
}

func TestDeployThatCrashesOnAnyRecord(t *testing.T) {
	t.Parallel()
	l := thousandAccepted()
	m := l.Member("pod-a")
	for i := range 7 {
		m.ID = fmt.Sprint("restart-", i)
		at := float64(100 + 6*i)
		offset := int64(1000 + i/Limit)
		m.Deliver(at, offset, offset, 1+i%Limit).Lapse(at+1, "connection_closed")
	}

	r := read(t, New(ledger.Options{}), l.Lines()).
		Snapshot(standing{at: 140, start: 1001, lag: 399, end: 1400, arrive: 10}.brokers(m))
	checkAnswers(t, r,
		"finding finding finding failing; behind; lost [delivery_limit:1]; repeated [connection_closed:2]",
		"of 1,007 deliveries accepted")

	if strings.Contains(fmt.Sprint(r), "Add members") {
		t.Errorf("findings: got %+v, want no advice to add members", r.Findings)
	}
}

func TestProxyThatIsDownExplainsTheBacklog(t *testing.T) {
	t.Parallel()
	l := thousandAccepted()
	outside := standing{at: 200, start: 1000, lag: 1000, end: 2000, arrive: 10}.brokers(l.Member("pod-a"))
	outside.Now = Time(205)
	outside.Silent = map[string]time.Time{"pod-a/1": Time(101)}
	found := ofKind(read(t, New(ledger.Options{Sink: "kafka:"}), l.Lines()).Snapshot(outside), Behind)
	if len(found) != 1 || found[0].Causes[CauseProxySilent] == 0 {
		t.Errorf("behind findings: got %+v, want one with the cause proxy_silent", found)
	}
}

func TestArrivalsAfterTheBrokersAnswerAreNotKnown(t *testing.T) {
	t.Parallel()
	l := thousandAccepted()
	outside := standing{at: 45, start: 500, end: 500, arrive: 10}.brokers(l.Member("pod-a"))
	a := read(t, New(ledger.Options{}), l.Lines())
	a.Snapshot(outside)

	series := a.Series("billing")
	for _, row := range series.Rows {
		for i, n := range row.Values {
			if row.Name == "arrived" && n != nil && !series.Columns[i].Before(outside.Brokers.At) {
				t.Errorf("%d records have arrived from %v on, after the brokers' answer; want no number",
					*n, series.Columns[i])
			}
		}
	}
}
