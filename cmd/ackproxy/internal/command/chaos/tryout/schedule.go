package tryout

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/chaos"
)

// schedule is the state of a scenario's process faults. trial.mu guards it.
//
// Events in the proxy trigger the faults, and the signal is sent before the proxy goes on. So a fault strikes at the
// same point of the exchange on a busy machine as on an idle one.
type schedule struct {
	counts []chaos.Count // one for each fault
	next   int
	due    *member // gets the next fault as soon as it works on its batch
	checks []Check // how the consumer has reacted to SIGTERM
}

// event counts an event for the next fault, and strikes if it is time.
func (m *member) event(e chaos.ProcessEvent, c *policy.Conn) {
	t, s := m.trial, &m.trial.schedule
	t.mu.Lock()
	defer t.mu.Unlock()
	if s.next == len(s.counts) || s.due != nil || !m.owns(c) || m.faulted {
		return
	}
	index, f, count := s.next, &t.Scenario.Process[s.next], &s.counts[s.next]
	if f.After != e {
		return
	}
	if count.Matched++; count.Matched < f.Nth {
		return
	}
	if t.book.nearLimit(m.limit().Count) {
		count.Spared++
		return
	}
	if s.due = m; e == chaos.AfterAcknowledgement || f.Do == chaos.Freeze {
		m.strikeIfDue()
		return
	}
	// The consumer does not have the batch yet. Its next key shows that it is at work, and its next acknowledgement is
	// the latest moment. For a consumer that prints no keys, its earlier pace gives the middle of the batch.
	if t.printed.evidence().source == "" {
		time.AfterFunc(cmp.Or(m.batchTime/2, pollInterval), func() {
			t.mu.Lock()
			defer t.mu.Unlock()
			if s.next == index {
				m.strikeIfDue()
			}
		})
	}
}

// working notes that the consumer has printed a key.
func (m *member) working() {
	m.trial.mu.Lock()
	defer m.trial.mu.Unlock()
	m.strikeIfDue()
}

// strikeIfDue sends the signal of the fault that is due for the member, and returns that fault or nil. The caller holds
// trial.mu.
func (m *member) strikeIfDue() *chaos.ProcessFault {
	t, s := m.trial, &m.trial.schedule
	if s.due != m || m.process == nil || t.over {
		return nil
	}
	f := &t.Scenario.Process[s.next]
	s.counts[s.next].Struck++
	s.next, s.due, m.faulted = s.next+1, nil, true
	t.book.resetClock()
	m.struck <- f // before the signal, so that the end of the process is expected
	switch f.Do {
	case chaos.Kill:
		m.process.kill()
	case chaos.Terminate:
		m.process.terminate()
	case chaos.Freeze:
		m.process.freeze()
	}
	return f
}

// complete does what follows the signal of a fault.
func (m *member) complete(ctx context.Context, p *process, f *chaos.ProcessFault) {
	t, began := m.trial, time.Now()
	switch f.Do {
	case chaos.Freeze:
		sleep(ctx, cmp.Or(t.book.times().lock, t.stage.Lock)+time.Second)
		t.mu.Lock()
		defer t.mu.Unlock()
		t.book.resetClock()
		p.resume()
		m.faulted = false
	case chaos.Terminate:
		status, found := Failed, "it had to be killed"
		if p.wait(ctx, f.Grace) {
			status, found = Passed, "it took "+round(time.Since(began))
		} else if ctx.Err() != nil {
			status, found = NotChecked, "the test ended first"
		}
		t.mu.Lock()
		defer t.mu.Unlock()
		t.schedule.checks = append(t.schedule.checks, newCheck(status, fmt.Sprintf("the consumer stops within %s after SIGTERM", f.Grace), found))
	}
}
