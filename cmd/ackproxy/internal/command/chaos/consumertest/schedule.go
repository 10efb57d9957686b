package consumertest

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

// faultSchedule is the state of a scenario's process faults. trial.mu guards it.
//
// Events in the proxy trigger most faults, and the signal is sent before the proxy goes on. So such a fault is injected
// at the same point of the exchange on a busy machine as on an idle one.
type faultSchedule struct {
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

// injectedFault is a fault whose signal was sent.
type injectedFault struct {
	*chaos.ProcessFault
	count        *chaos.Count
	process      *process
	at           time.Time
	wholeCommand bool     // the consumer's own process was not singled out, so the whole command got the signal
	readers      []string // programs that read the consumer's output, and were not killed with it
}

func newFaultSchedule(scenario *chaos.Scenario) faultSchedule {
	s := faultSchedule{faults: scenario.Process, offset: rand.New(rand.NewPCG(uint64(scenario.Seed), 0)).Float64()}
	for _, f := range s.faults {
		s.counts = append(s.counts, chaos.Count{Rule: f.Name})
	}
	return s
}

func countPlannedInjections(faults []chaos.ProcessFault) (n int) {
	for _, f := range faults {
		n += f.Times
	}
	return n
}

// underInjectedFault returns the name of a fault that was injected less than half as often as it should, or "".
func (s *faultSchedule) underInjectedFault() string {
	for i, count := range s.counts {
		if 2*count.Struck < s.faults[i].Times {
			return count.Rule
		}
	}
	return ""
}

// workFractionForInjection returns how far the work on a record has come at the nth injection of a fault. Steps of the
// golden ratio spread any number of moments evenly. They keep away from the end, where the work is done but its key is
// not printed yet.
func (s *faultSchedule) workFractionForInjection(n int) float64 {
	const first, last = 0.03, 0.9
	_, fraction := math.Modf(s.offset + float64(n)*math.Phi)
	return first + fraction*(last-first)
}

// countEventForNextFault counts an event of the current process for the next fault, and injects the fault if it is
// time. The caller holds trial.mu.
func (m *member) countEventForNextFault(e chaos.ProcessEvent) {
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
	if s.events < f.Nth || (e == chaos.AfterWork && t.pace.timePerRecord() == 0) {
		return
	}
	if t.tracker.hasRecordNearDeliveryLimit(m.deliveryLimit().Count) {
		count.Spared++
		return
	}

	s.due = &dueFault{member: m}
	switch {
	case e == chaos.AfterWork: // the consumer has just finished a record, and begins the next one
		wait := time.Duration(s.workFractionForInjection(count.Struck) * float64(t.pace.timePerRecord()))
		s.due.notBefore = time.Now().Add(wait)
		m.injectDueFaultAfter(wait)
	case e == chaos.AfterAcknowledgement || f.Do == chaos.Freeze:
		m.injectFaultIfDue()
	case !t.printed.hasEvidence() || t.pace.keysComeInBursts():
		// The consumer does not have the batch yet. Its next key would show that it is at work, and its next
		// acknowledgement is the latest moment. Without keys, its pace gives the middle of the batch.
		m.injectDueFaultAfter(cmp.Or(t.pace.timePerRecord()*time.Duration(t.cluster.batchSize)/2, pollInterval))
	}
}

// injectDueFaultAfter does nothing if the fault has been injected by then. The caller holds trial.mu.
func (m *member) injectDueFaultAfter(wait time.Duration) {
	t := m.trial
	due := m.trial.schedule.due
	time.AfterFunc(wait, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.schedule.due == due {
			m.injectFaultIfDue()
		}
	})
}

// injectEarlyIfConsumerIsFast records a delivery. If the consumer is much quicker than its pace so far, a fault that
// waits for its moment is injected now, so that records are left for the other faults. The caller holds trial.mu.
func (m *member) injectEarlyIfConsumerIsFast(records int) {
	t := m.trial
	due := m.trial.schedule.due
	if due == nil || due.member != m || due.notBefore.IsZero() {
		return
	}
	due.delivered += records
	if due.delivered > 2*max(t.cluster.batchSize, t.tracker.maxRecordsPerDelivery()) {
		due.notBefore = time.Time{}
		m.injectFaultIfDue()
	}
}

// injectFaultIfDue sends the signal of the fault that is due for the member. It returns nil if it sends none. The
// caller holds trial.mu.
func (m *member) injectFaultIfDue() *injectedFault {
	t := m.trial
	s := &m.trial.schedule
	p := m.current
	isDue := s.due != nil && s.due.member == m && !time.Now().Before(s.due.notBefore)
	if !isDue || p == nil || t.faultsEnded {
		return nil
	}

	s.due = nil
	if p.outsider != "" {
		s.noEffect = fmt.Sprintf("the consumer runs in %s that the command has not started, so it got no signal. %s",
			p.outsider, startRemedy)
		return nil
	}

	injected := &injectedFault{ProcessFault: &s.faults[s.next], count: &s.counts[s.next], process: p.process}
	s.events = 0
	injected.count.Struck++
	if injected.count.Struck >= injected.Times {
		s.next++
	}
	if injected.Do == chaos.Kill && m.isAboutToPrintKey() {
		s.lateKills++
	}

	m.fault = injected
	p.signals = append(p.signals, injected)
	for id := range p.memberIDs {
		m.faultsByMemberID[id] = injected
	}

	t.tracker.recordFault(chaos.Fault{Rule: injected.Name, At: time.Now()})
	t.tracker.restartStallTimer()
	m.injected <- injected // before the signal, so that the end of the process is expected
	t.sendFaultSignal(injected)
	injected.at = time.Now()
	return injected
}

// isAboutToPrintKey reports whether the consumer may be about to print a key. The caller holds trial.mu.
func (m *member) isAboutToPrintKey() bool {
	p := &m.trial.pace
	last := m.current.lastKeyAt
	if last.IsZero() { // the process is at its first record
		last = m.current.busySince
	}
	return p.keysComeInBursts() || p.timePerRecord()-time.Since(last) < printDelay
}

// sendFaultSignal sends the signal of a fault. The caller holds trial.mu.
func (t *trial) sendFaultSignal(s *injectedFault) {
	switch p := s.process; s.Do {
	case chaos.Kill:
		var known bool
		s.readers, known = p.killConsumer(t.usesPrintedKeys())
		s.wholeCommand = !known
		if s.wholeCommand {
			p.kill()
		}
	case chaos.Terminate:
		t.schedule.terminations++
		s.wholeCommand = p.sendSIGTERM()
	case chaos.Freeze:
		p.freeze()
		p.awaitFrozen()
	}
}

// finishFault does what follows the signal of a fault.
func (m *member) finishFault(ctx context.Context, p *consumerProcess, s *injectedFault) {
	t := m.trial
	t.mu.Lock() // injectFaultIfDue holds it until the signal is sent
	wholeCommand := s.wholeCommand
	began := s.at
	t.mu.Unlock()

	switch s.Do {
	case chaos.Kill:
		p.awaitRemainingOutput(ctx)
	case chaos.Freeze:
		// The lock can grow while the consumer is frozen.
		for time.Since(began) < max(t.tracker.currentTimings().lockDuration,
			t.cluster.Lock+t.cluster.addedLockDuration())+time.Second && contexts.Sleep(ctx, pollInterval) == nil {
		}

		t.mu.Lock()
		defer t.mu.Unlock()

		t.tracker.restartStallTimer()
		for id := range p.memberIDs {
			delete(m.faultsByMemberID, id)
		}

		p.lastKeyAt = time.Time{}
		p.resumedAt = time.Now()
		p.busySince = p.resumedAt
		p.resume()
		m.fault = nil
	case chaos.Terminate:
		what := fmt.Sprintf("the consumer stops within %s after SIGTERM", s.Grace)
		check := newFailedCheck(what, "it had to be killed",
			cause{sentence: fmt.Sprintf("The consumer was still running %s after SIGTERM.", s.Grace)})
		if p.awaitStopOrKill(ctx, wholeCommand, s.Grace) {
			check = newCheck(Passed, what, "it took "+formatRoundedDuration(time.Since(began)))
		} else if ctx.Err() != nil {
			check = newCheck(NotChecked, what, "the test ended first")
		}
		t.mu.Lock()
		defer t.mu.Unlock()
		t.schedule.recordStopCheck(check)
	}
}

// recordStopCheck keeps one check for each grace period: the first one, unless a later one has failed.
func (s *faultSchedule) recordStopCheck(c Check) {
	i := slices.IndexFunc(s.checks, func(other Check) bool { return other.What == c.What })
	if i < 0 {
		s.checks = append(s.checks, c)
	} else if c.Status == Failed {
		s.checks[i] = c
	}
}
