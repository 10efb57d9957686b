package wiring

import (
	"sync"

	"github.com/ackproxy/ackproxy/policy"
)

// MaxEarlyReports bounds the memory in a program that never attaches its policy.
const MaxEarlyReports = 64 << 10

// ReportQueue keeps the reports of a policy until its host takes them, because a spool drains before the proxy exists.
type ReportQueue struct {
	mu       sync.Mutex
	receiver func(policy.DeadLetterReport) // nil until Attach
	early    []policy.DeadLetterReport
}

// Add passes a report on, or keeps it.
func (q *ReportQueue) Add(report policy.DeadLetterReport) {
	q.mu.Lock()
	defer q.mu.Unlock()

	if q.receiver != nil {
		q.receiver(report)
	} else if len(q.early) < MaxEarlyReports {
		q.early = append(q.early, report)
	}
}

// Attach sends all earlier and later reports to a receiver.
func (q *ReportQueue) Attach(receiver func(policy.DeadLetterReport)) {
	q.mu.Lock()
	defer q.mu.Unlock()

	q.receiver = receiver
	for _, report := range q.early {
		receiver(report)
	}
	q.early = nil
}
