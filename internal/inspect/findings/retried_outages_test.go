package findings

import (
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"

	. "github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// burstLog writes the log of one member that gets its jobs in bursts, from two partitions.
type burstLog struct {
	retryingGroup
	Log
	nextOffsets map[burstPartition]int64
}

type burstPartition struct {
	topic string
	index int
}

func forEachBurstLog(t *testing.T, test func(*testing.T, *burstLog)) {
	forEachKindOfRetry(t, func(t *testing.T, g retryingGroup) {
		test(t, &burstLog{retryingGroup: g, nextOffsets: map[burstPartition]int64{}})
	})
}

// burst delivers jobs, of which the first fail. Partition 0 gets a few more than partition 1.
func (b *burstLog) burst(at float64, jobs, failing int, isRound bool) {
	for job := range jobs {
		m := b.Member("pod-a")
		if isRound && b.hasRetryTopic {
			m.Topic = "retry.billing.orders"
			m.SourceTopic = "orders"
		}
		if job%5 >= 3 {
			m.Partition = 1
		}
		partition := burstPartition{topic: m.Topic, index: int(m.Partition)}
		offset := b.nextOffsets[partition]
		b.nextOffsets[partition]++

		start := at + float64(job)/10_000
		if job >= failing {
			m.Deliver(start, offset, offset, 1).Ack(start+0.01, "accept")
			continue
		}
		b.fail(m, start, offset, isRound)
	}
}

func (b *burstLog) fail(m Consumer, at float64, offset int64, isRound bool) {
	for count := 1; ; count, at = count+1, at+0.02+b.retryDelay {
		d := m.Deliver(at, offset, offset, count)
		letters := d.Letters()
		if isRound {
			letters = d.LettersOfRound()
		}

		switch {
		case b.rejects:
			d.Ack(at+0.01, "reject", Accepted, letters)
			return
		case count == Limit:
			d.Ack(at+0.01, "release", Accepted, letters)
			d.Lapse(at+0.01, "released")
			return
		}
		d.Ack(at+0.01, "release")
	}
}

func (b *burstLog) failRounds(from, to float64, jobs int) {
	for at := from; at < to; at += 30 {
		b.burst(at, jobs, jobs, true)
	}
}

func (b *burstLog) snapshot(t *testing.T) *Report {
	return read(t, New(ledger.Options{}), b.Lines()).Snapshot(ledger.ExternalFacts{})
}

func TestBurstThatFailsInRoundsIsAnOngoingOutage(t *testing.T) {
	forEachBurstLog(t, func(t *testing.T, b *burstLog) {
		b.burst(1, 1000, 0, false)
		b.burst(20, 60, 60, false)
		for at := 50.0; at < 300; at += 30 {
			b.burst(at, 60, 60, true)
			r := b.snapshot(t)
			if brief(r) != "failing" {
				t.Fatalf("at %v: got findings %q, want failing", at, brief(r))
			}
			f := r.Findings[0]
			if !f.Ongoing || f.Topic != "orders" || f.Partition != nil || f.Or != "" || f.Records != 60 {
				t.Errorf("at %v: got %+v, want an ongoing finding about 60 jobs in the whole topic", at, f)
			}
			if f.Remedy != nil || !strings.Contains(f.Advice, "are retried") {
				t.Errorf("at %v: got the advice %q and %+v, want retries instead of a pause", at, f.Advice, f.Remedy)
			}
		}
	})
}

func TestEachRetriedOutageLastsUntilAnAccept(t *testing.T) {
	forEachBurstLog(t, func(t *testing.T, b *burstLog) {
		b.burst(1, 200, 200, false)
		b.failRounds(30, 200, 200)
		b.burst(210, 200, 0, true)
		b.burst(300, 60, 60, false)
		b.failRounds(330, 500, 60)

		r := b.snapshot(t)
		if brief(r) != "failing; failing" {
			t.Fatalf("got findings %q, want two outages", brief(r))
		}
		if f := r.Findings[0]; f.Ongoing || f.Until.Before(Time(180)) || f.Until.After(Time(211)) {
			t.Errorf("got %+v, want an outage that ended with its last round", f)
		}
		if f := r.Findings[1]; !f.Ongoing || f.Since.Before(Time(299)) || f.Records != 60 {
			t.Errorf("got %+v, want an ongoing outage of 60 jobs", f)
		}
	})
}

func TestFewJobsThatFailInRoundsAreNoOutage(t *testing.T) {
	for name, writeJobs := range map[string]func(*burstLog) (badJobs int){
		"a few after healthy work": func(b *burstLog) int {
			b.burst(1, 200, 0, false)
			b.burst(10, 5, 5, false)
			return 5
		},
		"1% of a batch": func(b *burstLog) int {
			b.burst(1, 2000, 20, false)
			return 20
		},
	} {
		t.Run(name, func(t *testing.T) {
			forEachBurstLog(t, func(t *testing.T, b *burstLog) {
				badJobs := writeJobs(b)
				for at := 40.0; at < 300; at += 30 {
					b.burst(at, badJobs, badJobs, true)
					if got := brief(b.snapshot(t)); got != "" {
						t.Fatalf("at %v: got findings %q, want none", at, got)
					}
				}
			})
		})
	}
}

func TestOutageThatBeginsWithinABatchIsNoAllClear(t *testing.T) {
	forEachBurstLog(t, func(t *testing.T, b *burstLog) {
		b.burst(1, 1000, 60, false)
		b.failRounds(40, 200, 60)
		if r := b.snapshot(t); r.Checks[Succeeds] == OK {
			t.Errorf("got %q, want no all-clear", r.Topics[0].Reasons[Succeeds])
		}

		b.burst(230, 100, 0, false)
		if r := b.snapshot(t); r.Checks[Succeeds] != OK {
			t.Errorf("after healthy work: got %q, want ok", r.Topics[0].Reasons[Succeeds])
		}
	})
}

func TestRetriedOutageOutlastsTheWindow(t *testing.T) {
	b := &burstLog{nextOffsets: map[burstPartition]int64{}}
	b.burst(1, 200, 0, false)
	b.burst(20, 60, 60, false)
	a := New(ledger.Options{Window: 2 * time.Minute})
	linesRead := 0
	for at := 50.0; at < 500; at += 30 {
		b.burst(at, 60, 60, true)
		lines := b.Lines()
		r := read(t, a, lines[linesRead:]).Snapshot(ledger.ExternalFacts{})
		linesRead = len(lines)
		if brief(r) != "failing" || !r.Findings[0].Ongoing || r.Findings[0].Records != 60 {
			t.Fatalf("at %v: got %+v, want an ongoing outage of 60 jobs", at, r.Findings)
		}
	}
}

func TestFailuresThatGetNoRoundsNeedAPause(t *testing.T) {
	b := &burstLog{nextOffsets: map[burstPartition]int64{}}
	b.burst(1, 200, 1, false)
	b.failRounds(20, 120, 1)
	b.rejects = true
	for at := 30.0; at < 120; at += 5 {
		b.burst(at, 10, 10, false)
	}

	r := b.snapshot(t)
	if brief(r) != "failing" || r.Findings[0].Remedy == nil || strings.Contains(r.Findings[0].Advice, "are retried") {
		t.Errorf("got %+v, want failing with a pause", r.Findings)
	}
}
