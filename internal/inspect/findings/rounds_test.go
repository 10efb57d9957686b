package findings

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/inspect/replays"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"

	. "github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// retryingGroup writes the log of three pods whose failed jobs get rounds.
type retryingGroup struct {
	hasRetryTopic bool
	rejects       bool    // the first failure is a Reject
	retryDelay    float64 // between the deliveries of a record
	hidesRounds   bool    // the log does not say which records are copies

	jobsPerSecond float64
	quietFrom     float64 // no new job arrives from then on; 0: never
	outageFrom    float64 // every job fails from then on; 0: never
	badPodFrom    float64 // the first pod releases every record from then on; 0: never
}

const retryingSeconds = 600

// dueJob is a record that the group gets.
type dueJob struct {
	at     float64
	isBad  bool
	rounds int
}

// write has 1% of bad jobs. The group has run for days, so each bad job comes with the 25 rounds of earlier ones.
func (g retryingGroup) write(seed uint64) *Log {
	rng := rand.New(rand.NewPCG(seed, 2))
	var jobs []dueJob
	for at := 0.0; at < retryingSeconds; at += 1 / g.jobsPerSecond {
		isQuiet := g.quietFrom > 0 && at >= g.quietFrom
		if !isQuiet {
			jobs = append(jobs, dueJob{at: at, isBad: rng.Float64() < 0.01})
		}
		if rng.Float64() < 0.25 {
			jobs = append(jobs, dueJob{at: at + 0.01, isBad: true, rounds: 1})
		}
	}

	// The jobs of an outage come back, too.
	for _, job := range jobs {
		if g.outageFrom == 0 || job.at < g.outageFrom || job.rounds > 0 {
			continue
		}
		for wait := 15.0; job.at+2*wait < retryingSeconds; wait *= 2 {
			jobs = append(jobs, dueJob{at: job.at + 2*wait, rounds: 1})
		}
	}
	slices.SortStableFunc(jobs, func(a, b dueJob) int { return int(1e6 * (a.at - b.at)) })

	log := &Log{}
	nextOffsets := map[string]int64{}
	for _, job := range jobs {
		topic := "orders"
		if g.hasRetryTopic && job.rounds > 0 {
			topic = "retry.billing.orders"
		}
		g.deliver(log, rng, job, topic, nextOffsets[topic])
		nextOffsets[topic]++
	}
	return log
}

func (g retryingGroup) deliver(log *Log, rng *rand.Rand, job dueJob, topic string, offset int64) {
	for count, at := 1, job.at; at < retryingSeconds; count, at = count+1, at+0.1+g.retryDelay {
		pod := rng.IntN(3)
		m := log.Member(fmt.Sprint("pod-", pod))
		m.Topic = topic
		if topic != "orders" && !g.hidesRounds {
			m.SourceTopic = "orders"
		}

		d := m.Deliver(at, offset, offset, count)
		letters := d.Letters()
		if job.rounds > 0 && !g.hidesRounds {
			letters = d.LettersOfRound()
		}

		isOutage := g.outageFrom > 0 && at >= g.outageFrom
		isBadPod := g.badPodFrom > 0 && at >= g.badPodFrom && pod == 0
		switch {
		case !job.isBad && !isOutage && !isBadPod:
			d.Ack(at+0.05, "accept")
			return
		case g.rejects:
			d.Ack(at+0.05, "reject", Accepted, letters)
			return
		case count == Limit:
			d.Ack(at+0.05, "release", Accepted, letters)
			d.Lapse(at+0.05, "released")
			return
		}
		d.Ack(at+0.05, "release")
	}
}

func forEachKindOfRetry(t *testing.T, test func(*testing.T, retryingGroup)) {
	for name, g := range map[string]retryingGroup{
		"source":              {},
		"source, reject":      {rejects: true},
		"source, delay":       {retryDelay: 5},
		"retry topic":         {hasRetryTopic: true},
		"retry topic, reject": {hasRetryTopic: true, rejects: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g.jobsPerSecond = 2
			test(t, g)
		})
	}
}

func (g retryingGroup) report(t *testing.T, seed uint64, o ledger.Options) *Report {
	return read(t, New(o), g.write(seed).Lines()).Snapshot(ledger.ExternalFacts{})
}

func TestRoundsOfFewBadJobsAreNoFinding(t *testing.T) {
	forEachKindOfRetry(t, func(t *testing.T, g retryingGroup) {
		for seed := range uint64(3) {
			for _, quietFrom := range []float64{0, 200} {
				g.quietFrom = quietFrom
				r := g.report(t, seed, ledger.Options{Window: 10 * time.Minute})
				if len(r.Findings) > 0 || r.Checks[Succeeds] != OK || len(r.Notes) > 0 {
					t.Errorf("seed %d, quiet from %v: got findings %+v, notes %q and reason %q, want a healthy group",
						seed, quietFrom, r.Findings, r.Notes, r.Topics[0].Reasons[Succeeds])
				}
			}
		}

		g.hidesRounds = true
		if got := brief(g.report(t, 0, ledger.Options{})); !strings.Contains(got, "failing") {
			t.Errorf("the same failures as those of new jobs: got findings %q, want failing", got)
		}
	})
}

func TestRoundsCountOnceInAnyOrder(t *testing.T) {
	log := retryingGroup{jobsPerSecond: 1, quietFrom: 200}.write(1)
	want := int64(strings.Count(log.String(), "failed_round"))
	for order, lines := range orders(log.Lines()) {
		r := read(t, New(ledger.Options{}), lines).Snapshot(ledger.ExternalFacts{})
		if got := r.Topics[0].FailedRounds; got != want || len(r.Findings) > 0 {
			t.Errorf("%s: got %d failed rounds and findings %q, want %d and none", order, got, brief(r), want)
		}
	}
}

func TestOutageIsFoundDespiteRounds(t *testing.T) {
	forEachKindOfRetry(t, func(t *testing.T, g retryingGroup) {
		for _, outageFrom := range []float64{0.001, 200, 540} {
			g.outageFrom = outageFrom
			r := g.report(t, 1, ledger.Options{})
			if brief(r) != "failing" {
				t.Errorf("outage from %v: got findings %q, want failing", outageFrom, brief(r))
				continue
			}
			f := r.Findings[0]
			if f.Topic != "orders" || !f.Ongoing || !strings.Contains(f.Advice, "scheduled") {
				t.Errorf("outage from %v: got %+v, want an ongoing finding in orders that names retries", outageFrom, f)
			}
			if haveRoundsBegun := outageFrom < 500; haveRoundsBegun && f.Remedy != nil {
				t.Errorf("outage from %v: got %+v, want no pause", outageFrom, f.Remedy)
			}
		}
	})
}

func TestBadPodIsFoundDespiteRounds(t *testing.T) {
	forEachKindOfRetry(t, func(t *testing.T, g retryingGroup) {
		g.badPodFrom = 200
		if got := brief(g.report(t, 1, ledger.Options{})); got != "outlier pod-0/worker" {
			t.Errorf("got findings %q, want only the outlier pod-0", got)
		}
	})
}

func TestRetryTopicAloneIsNotChecked(t *testing.T) {
	g := retryingGroup{hasRetryTopic: true, jobsPerSecond: 1}
	r := g.report(t, 1, ledger.Options{Topic: "retry.billing.orders"})
	if len(r.Findings) > 0 || r.Checks[Succeeds] != NotChecked || r.Topics[0].SourceTopic != "orders" {
		t.Errorf("got findings %q and %+v, want none, and no verdict without the source topic", brief(r), r.Topics[0])
	}
}

func TestIdleRetryTopicLeavesAGroupHealthy(t *testing.T) {
	for _, start := range []int64{-1, 0} {
		for status, want := range map[string]CheckResult{`"retry_topics":["retry.{group}.{topic}"]`: OK, ``: NotChecked} {
			l := thousandAccepted()
			l.Control("pod-a", 50, `"kind":"status","status":{`+status+`}`)
			facts := standing{at: 101, start: 1000, end: 1000}.brokers(l.Member("pod-a"))
			for _, snapshot := range []*sharelag.Snapshot{facts.Brokers, facts.Brokers.Earlier} {
				addIdleTopic(snapshot.Groups["billing"], "retry.billing.orders", start)
			}

			r := read(t, New(ledger.Options{}), l.Lines()).Snapshot(facts)
			if r.Checks[Accounted] != want || r.Checks[Succeeds] != want || (want == OK && r.Checks[KeepsUp] != OK) {
				t.Errorf("start offset %d, status {%s}: got %v, want %s; reasons: %q",
					start, status, r.Checks, want, r.Topics[len(r.Topics)-1].Reasons)
			}
		}
	}
}

func TestRetryTopicWithUnreadRecordsIsNotIdle(t *testing.T) {
	l := thousandAccepted()
	l.Control("pod-a", 50, `"kind":"status","status":{"retry_topics":["retry.{group}.{topic}"]}`)
	facts := standing{at: 101, start: 1000, end: 1000}.brokers(l.Member("pod-a"))
	for _, snapshot := range []*sharelag.Snapshot{facts.Brokers, facts.Brokers.Earlier} {
		g := snapshot.Groups["billing"]
		addIdleTopic(g, "retry.billing.orders", -1)
		g.Partitions[1].Log.End = 30
	}

	if r := read(t, New(ledger.Options{}), l.Lines()).Snapshot(facts); r.Checks[Accounted] == OK {
		t.Errorf("got %v, want no all-clear", r.Checks)
	}
}

func addIdleTopic(g *sharelag.Group, topic string, start int64) {
	p := g.Partitions[0]
	p.Topic = topic
	p.TopicID = TopicID(topic)
	p.Start = start
	p.Lag = nil
	if start >= 0 {
		p.Lag = new(int64)
	}
	p.Log = new(*p.Log)
	p.Log.End = 0

	g.Partitions = append(g.Partitions, p)
	g.Members[0].Subscribed = append(slices.Clip(g.Members[0].Subscribed), topic)
	g.Members[0].Assigned[topic] = []int32{0}
}

func TestLossThatWasReplayedToTheRetryTopicNeedsNoReplay(t *testing.T) {
	for target, want := range map[string]string{"retry.billing.orders": "", "elsewhere": "lost [rejected:1]"} {
		l := new(Log)
		m := l.Member("pod-a")
		m.Deliver(1, 0, 0, 1).Ack(2, "reject")
		m.Topic = "retry.billing.orders"
		m.SourceTopic = "orders"
		m.Deliver(3, 0, 0, 1).Ack(4, "accept")

		history := replays.New()
		history.Add(replays.Partition{Topic: "orders", TopicID: TopicID("orders")}, 0, target, Time(2), "")
		expect(t, l, ledger.Options{Replays: func() *replays.History { return history }}, ledger.ExternalFacts{}, want)
	}
}
