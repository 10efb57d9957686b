package findings

import (
	"slices"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"

	. "github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

func hasOngoingOutage(r *Report) bool {
	return slices.ContainsFunc(ofKind(r, Broker), func(f Finding) bool { return f.Ongoing })
}

// In each case, the broker of a busy partition fails at the second 100, and the next run starts at 160.
func TestOutageOfOneBrokerGoesOnAfterAKill(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		then      func(Consumer)
		isOngoing bool
	}{
		"a member reconnects after 9 s":  {func(m Consumer) { addOutage(m, "one_broker", 169, 0) }, true},
		"a member reconnects after 40 s": {func(m Consumer) { addOutage(m, "one_broker", 200, 0) }, true},
		"the kill is reported": {func(m Consumer) {
			m.Control(160.5, `"kind":"start","previous":[{"ended":"cut_off","stream":"pod-a/first"}]`)
			addOutage(m, "one_broker", 169, 0)
		}, true},
		"the broker returns":      {func(m Consumer) { addOutage(m, "one_broker", 169, 200) }, false},
		"the broker has returned": {func(Consumer) {}, false},
		"it has responded in between": {func(m Consumer) {
			m.Requests(161, 205, 80, EmptyFetches)
			addOutage(m, "one_broker", 206, 0)
		}, false},
	} {
		first, next := thousandAccepted(), new(Log)
		addOutage(first.Member("pod-a"), "one_broker", 101, 0)
		first.Control("pod-a", 150, `"kind":"digest"`)
		next.Control("pod-a", 160, `"kind":"start"`)
		c.then(next.Member("pod-a"))
		next.Control("pod-a", 210, `"kind":"digest"`)

		log := strings.ReplaceAll(first.String(), "pod-a/1", "pod-a/first") + next.String()
		r := reportOn(log, ledger.Options{}, ledger.ExternalFacts{})
		if len(ofKind(r, Broker)) == 0 || hasOngoingOutage(r) != c.isOngoing {
			t.Errorf("%s: got %+v, want an outage, ongoing: %v", name, ofKind(r, Broker), c.isOngoing)
		}
	}
}

// No client connects to a broker without a partition, so no event ends its outage.
func TestOutageEndsForThePartitionsWhoseBrokerIsBack(t *testing.T) {
	t.Parallel()
	for endsAt, isOngoing := range map[float64]bool{200: false, 0: true} {
		l := thousandAccepted()
		m := l.Member("pod-a")
		addOutage(m, "one_broker", 101, endsAt)
		m.Control(102, `"kind":"unreachable","reason":"one_broker","detail":"kafka-2.kafka:9092","from":`+m.Stamp(101))
		if endsAt > 0 {
			w := newTraffic(1)
			w.next = 1000
			w.work(m, 200, 300, 1, 10, 0)
		}
		m.Control(340, `"kind":"digest"`)

		r := reportOn(l.String(), ledger.Options{}, ledger.ExternalFacts{})
		if len(ofKind(r, Broker)) == 0 || hasOngoingOutage(r) != isOngoing {
			t.Errorf("with an end at %v: got %+v, want an outage, ongoing: %v", endsAt, ofKind(r, Broker), isOngoing)
		}
	}
}

func TestOutageNamesEachPartitionThatHasStopped(t *testing.T) {
	t.Parallel()
	for broker, want := range map[int]string{1: "partitions 0 and 1 of", 2: "partition 0 of"} {
		l := thousandAccepted()
		m := l.Member("pod-a")
		addOutage(m, "one_broker", 101, 200)
		m.Deliver(201, 1000, 1009, 1).Ack(202, "accept")
		m.Partition = 1
		m.Broker = broker
		m.Deliver(90, 0, 0, 1).Ack(91, "accept")
		m.Deliver(201, 1, 9, 1).Ack(202, "accept")

		found := ofKind(reportOn(l.String(), ledger.Options{}, ledger.ExternalFacts{}), Broker)
		if len(found) != 1 || !strings.Contains(found[0].Evidence[0], want) {
			t.Errorf("with partition 1 on broker %d: got %+v, want one outage of %q", broker, found, want)
		}
	}
}
