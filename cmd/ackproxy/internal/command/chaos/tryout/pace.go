package tryout

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/util/times"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/chaos"
)

// briefWork is the time for a record below which the test cannot aim at a moment of the work.
const briefWork = 10 * time.Millisecond

// printDelay is the time that a careful consumer may take from the commit of its work to the printing of the key.
const printDelay = 25 * time.Millisecond

// pace estimates how long the consumer works on a record. trial.mu guards it.
type pace struct {
	keys             samples       // from one printed key to the next
	acknowledgements samples       // the time for an acknowledged batch, divided by its records
	longestHold      time.Duration // from a delivery to its acknowledgement
}

// samples keeps the latest measurements.
type samples []time.Duration

func (s *samples) add(d time.Duration) {
	const kept = 31
	*s = append(*s, max(d, 1))
	*s = (*s)[max(0, len(*s)-kept):]
}

// median ignores pauses and slow starts. It returns 0 without samples.
func (s samples) median() time.Duration {
	if len(s) == 0 {
		return 0
	}
	return slices.Sorted(slices.Values(s))[(len(s)-1)/2]
}

// keysShowWork reports whether keys arrive one by one, with work between them.
func (p *pace) keysShowWork() bool { return p.keys.median() >= briefWork }

// keysComeInBursts reports whether the consumer works on a batch, and then prints all its keys.
func (p *pace) keysComeInBursts() bool {
	return len(p.keys) > 0 && p.acknowledgements.median() > max(briefWork/5, 10*p.keys.median())
}

// perRecord returns 0 until the consumer has done some work.
func (p *pace) perRecord() time.Duration {
	if p.keysShowWork() {
		return p.keys.median()
	}
	return max(p.keys.median(), p.acknowledgements.median())
}

func (t *trial) currentPace() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	return max(t.pace.keys.median(), t.pace.acknowledgements.median())
}

// fitPace adapts the embedded broker to the consumer.
func (t *trial) fitPace(ctx context.Context) error {
	if t.FixedLock {
		return nil
	}
	t.mu.Lock()
	hold := t.pace.longestHold
	t.mu.Unlock()
	if slices.ContainsFunc(t.Scenario.Rules, func(r chaos.Rule) bool { return r.Do.Hold > 0 || r.Do.NoAnswer > 0 }) {
		hold = 0 // such a fault keeps acknowledgements waiting, and a longer lock would only prolong that
	}
	return t.stage.fitPace(ctx, t.currentPace(), hold)
}

// measure takes a sample from a request with acknowledgements. The caller holds trial.mu.
func (m *member) measure(r *policy.Request) {
	t := m.trial
	p := m.current
	records := 0
	began := p.busySince
	for i := range r.Partitions {
		if r.Partitions[i].TopicID != t.stage.topicID {
			continue
		}
		for _, e := range t.book.ask(&r.Partitions[i]) {
			records++
			began = times.Later(began, e.firstDelivery)
			t.pace.longestHold = max(t.pace.longestHold, time.Since(times.Later(e.lastDelivery, p.resumed)))
		}
	}
	if records > 0 {
		t.pace.acknowledgements.add(time.Since(began) / time.Duration(records))
		p.busySince = time.Now()
	}
}

// timePerRecord returns the average time for the records that were settled until a moment, or 0 if none was.
func (b *book) timePerRecord(until time.Time) time.Duration {
	began := b.times().began
	records, last := b.settledBetween(began, until)
	if records == 0 {
		return 0
	}
	return last.Sub(began) / time.Duration(records)
}

// crawls reports whether the consumer is so much slower than before the faults that waiting for the end is pointless.
func (t *trial) crawls(c clock) bool {
	const deadlines, slowdown = 4, 10
	waited := time.Since(c.fault)
	deadline := t.expect(c).Recovered + t.stage.addedLock()
	if waited < deadlines*deadline {
		return false
	}
	before := t.book.timePerRecord(c.firstFault)
	records, _ := t.book.settledBetween(c.fault, time.Now())
	return before > 0 && waited > deadline+slowdown*before*time.Duration(records)
}

// checkRecovery checks the time from the last fault until all records were settled. The time that the consumer needs for
// these records anyway does not count.
func (t *trial) checkRecovery(ctx context.Context) Check {
	c, within := t.clock, t.expect(t.clock).Recovered
	what := fmt.Sprintf("all records are settled within %s after the last fault", within)
	took := max(0, c.progress.Sub(c.fault))
	switch {
	case t.ended != "" && !t.crawled:
		return newCheck(Failed, what, t.ended)
	case c.fault.IsZero():
		return newCheck(NotChecked, what, "there was no fault")
	case took <= within && !t.crawled:
		return newCheck(Passed, what, "it took "+round(took))
	}

	records, _ := t.book.settledBetween(c.fault, c.progress)
	backlog := time.Duration(records) * t.book.timePerRecord(c.firstFault)
	inTime := func() bool { return took <= within+t.stage.addedLock()+backlog*3/2 } // a pace varies from run to run
	if !inTime() {
		// The records before the first fault may have been too few, or easy ones.
		base := t.baseline(ctx)
		if base.problem != "" {
			return newCheck(NotChecked, what, fmt.Sprintf("it took %s, but the ordinary time for the backlog is unknown: %s", round(took), base.problem))
		}
		backlog = time.Duration(records) * base.perRecord
	}
	found := fmt.Sprintf("it took %s, besides %s for the ordinary work on %d records", round(max(0, took-backlog)), round(min(took, backlog)), records)
	switch {
	case !inTime():
		return newCheck(Failed, what, found)
	case t.crawled:
		return newCheck(NotChecked, what, t.ended+", as it does without faults. Use fewer records, or a longer expect.recovered")
	}
	return newCheck(Passed, what, found)
}
