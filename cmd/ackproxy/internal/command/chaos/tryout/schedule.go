package tryout

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/util/contexts"
	"github.com/ackproxy/ackproxy/policy/chaos"
)

// schedule is the state of a scenario's process faults. trial.mu guards it.
//
// Events in the proxy trigger most faults, and the signal is sent before the proxy goes on. So such a fault is injected at the same point of the exchange on a busy machine as on an idle one.
type schedule struct {
	faults       []chaos.ProcessFault
	counts       []chaos.Count // one for each fault
	next         int           // the fault whose turn it is
	events       int           // events counted for that fault since the previous injection
	due          *dueFault     // nil until there have been enough events
	offset       float64       // from the seed: where in the work on a record the first moment lies
	lateKills    int           // kills that may have come less than printDelay before a key
	terminations int
	checks       []Check // how the consumer has reacted to SIGTERM

	// Each of these is a cause and its remedy, or empty.
	noEffect  string // a fault has not reached the consumer, so no further one is tried
	outputCut string // a fault may have taken printed keys with it
	lateWork  string // work may have gone on after a kill
}

// dueFault is a fault that is injected as soon as its member works on its batch.
type dueFault struct {
	member    *member
	notBefore time.Time
	delivered int // records that the member has got since the fault became due
}

// strike is a fault whose signal was sent.
type strike struct {
	*chaos.ProcessFault
	count   *chaos.Count
	process *process
	at      time.Time
	whole   bool     // the consumer's own process was not singled out, so the whole command got the signal
	readers []string // programs that read the consumer's output, and were not killed with it
}

func newSchedule(scenario *chaos.Scenario) schedule {
	s := schedule{faults: scenario.Process, offset: rand.New(rand.NewPCG(uint64(scenario.Seed), 0)).Float64()}
	for _, f := range s.faults {
		s.counts = append(s.counts, chaos.Count{Rule: f.Name})
	}
	return s
}

func countStrikes(faults []chaos.ProcessFault) (n int) {
	for _, f := range faults {
		n += f.Times
	}
	return n
}

// missed returns the name of a fault that was injected less than half as often as it should, or "".
func (s *schedule) missed() string {
	for i, count := range s.counts {
		if 2*count.Struck < s.faults[i].Times {
			return count.Rule
		}
	}
	return ""
}

// moment returns how far the work on a record has come at the nth injection of a fault. Steps of the golden ratio spread any number of moments evenly. They keep away from the end, where the work is done but its key is not printed yet.
func (s *schedule) moment(n int) float64 {
	const first, last = 0.03, 0.9
	_, fraction := math.Modf(s.offset + float64(n)*math.Phi)
	return first + fraction*(last-first)
}

// event counts an event of the current process for the next fault, and injects the fault if it is time. The caller holds trial.mu.
func (m *member) event(e chaos.ProcessEvent) {
	t := m.trial
	s := &m.trial.schedule
	hasNoMoreFaults := s.next == len(s.faults) || s.noEffect != ""
	if hasNoMoreFaults || s.due != nil || m.fault != nil {
		return
	}
	f := &s.faults[s.next]
	count := &s.counts[s.next]
	if f.After != e {
		return
	}
	count.Matched++
	s.events++
	if s.events < f.Nth || e == chaos.AfterWork && t.pace.perRecord() == 0 {
		return
	}
	if t.book.nearLimit(m.limit().Count) {
		count.Spared++
		return
	}
	s.due = &dueFault{member: m}
	switch {
	case e == chaos.AfterWork: // the consumer has just finished a record, and begins the next one
		wait := time.Duration(s.moment(count.Struck) * float64(t.pace.perRecord()))
		s.due.notBefore = time.Now().Add(wait)
		m.strikeAfter(wait)
	case e == chaos.AfterAcknowledgement || f.Do == chaos.Freeze:
		m.strikeIfDue()
	case !t.printed.any() || t.pace.keysComeInBursts():
		// The consumer does not have the batch yet. Its next key would show that it is at work, and its next
		// acknowledgement is the latest moment. Without keys, its pace gives the middle of the batch.
		m.strikeAfter(cmp.Or(t.pace.perRecord()*time.Duration(t.stage.batch)/2, pollInterval))
	}
}

// injectDueFaultAfter does nothing if the fault has been injected by then. The caller holds trial.mu.
func (m *member) strikeAfter(wait time.Duration) {
	t := m.trial
	due := m.trial.schedule.due
	time.AfterFunc(wait, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.schedule.due == due {
			m.strikeIfDue()
		}
	})
}

// limitWait records a delivery. If the consumer is much quicker than its pace so far, a fault that waits for its moment is injected now, so that records are left for the other faults. The caller holds trial.mu.
func (m *member) limitWait(records int) {
	t := m.trial
	due := m.trial.schedule.due
	if due == nil || due.member != m || due.notBefore.IsZero() {
		return
	}
	due.delivered += records
	if due.delivered > 2*max(t.stage.batch, t.book.largestDelivery()) {
		due.notBefore = time.Time{}
		m.strikeIfDue()
	}
}

// strikeIfDue sends the signal of the fault that is due for the member. It returns nil if it sends none. The caller
// holds trial.mu.
func (m *member) strikeIfDue() *strike {
	t := m.trial
	s := &m.trial.schedule
	p := m.current
	isDue := s.due != nil && s.due.member == m && !time.Now().Before(s.due.notBefore)
	if !isDue || p == nil || t.over {
		return nil
	}
	s.due = nil
	if p.outsider != "" {
		s.noEffect = fmt.Sprintf("the consumer runs in %s that the command has not started, so it got no signal. %s", p.outsider, startRemedy)
		return nil
	}
	hit := &strike{ProcessFault: &s.faults[s.next], count: &s.counts[s.next], process: p.process}
	s.events = 0
	hit.count.Struck++
	if hit.count.Struck >= hit.Times {
		s.next++
	}
	if hit.Do == chaos.Kill && m.keyIsNear() {
		s.lateKills++
	}
	m.fault = hit
	for id := range p.ids {
		m.struckIDs[id] = hit
	}
	t.book.fault(chaos.Fault{At: time.Now()})
	t.book.resetClock()
	m.struck <- hit // before the signal, so that the end of the process is expected
	t.signal(hit)
	hit.at = time.Now()
	return hit
}

// keyIsNear reports whether the consumer may be about to print a key. The caller holds trial.mu.
func (m *member) keyIsNear() bool {
	p := &m.trial.pace
	last := m.current.lastKey
	if last.IsZero() { // the process is at its first record
		last = m.current.busySince
	}
	return p.keysComeInBursts() || p.perRecord()-time.Since(last) < printDelay
}

// signal sends the signal of a fault. The caller holds trial.mu.
func (t *trial) signal(s *strike) {
	switch p := s.process; s.Do {
	case chaos.Kill:
		var known bool
		s.readers, known = p.killConsumer(t.usesPrintedKeys())
		s.whole = !known
		if s.whole {
			p.kill()
		}
	case chaos.Terminate:
		t.schedule.terminations++
		s.whole = p.askToStop()
	case chaos.Freeze:
		p.freeze()
		p.awaitFrozen()
	}
}

// complete does what follows the signal of a fault.
func (m *member) complete(ctx context.Context, p *instance, s *strike) {
	t := m.trial
	t.mu.Lock() // strikeIfDue holds it until the signal is sent
	whole := s.whole
	began := s.at
	t.mu.Unlock()
	switch s.Do {
	case chaos.Kill:
		p.flush(ctx)
	case chaos.Freeze:
		// The lock can grow while the consumer is frozen.
		for time.Since(began) < max(t.book.times().lock, t.stage.Lock+t.stage.addedLock())+time.Second && contexts.Sleep(ctx, pollInterval) == nil {
		}
		t.mu.Lock()
		defer t.mu.Unlock()
		t.book.resetClock()
		for id := range p.ids {
			delete(m.struckIDs, id)
		}
		p.lastKey = time.Time{}
		p.resumed = time.Now()
		p.busySince = p.resumed
		p.resume()
		m.fault = nil
	case chaos.Terminate:
		status := Failed
		found := "it had to be killed"
		if p.stop(ctx, whole, s.Grace) {
			status, found = Passed, "it took "+round(time.Since(began))
		} else if ctx.Err() != nil {
			status = NotChecked
			found = "the test ended first"
		}
		t.mu.Lock()
		defer t.mu.Unlock()
		t.schedule.noteStop(newCheck(status, fmt.Sprintf("the consumer stops within %s after SIGTERM", s.Grace), found))
	}
}

// noteStop keeps one check for each grace period: the first one, unless a later one has failed.
func (s *schedule) noteStop(c Check) {
	i := slices.IndexFunc(s.checks, func(other Check) bool { return other.What == c.What })
	if i < 0 {
		s.checks = append(s.checks, c)
	} else if c.Status == Failed {
		s.checks[i] = c
	}
}
