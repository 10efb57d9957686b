package dlq

import (
	"sync"

	"github.com/ackproxy/ackproxy/policy"
)

var _ policy.Attacher = (*Policy)(nil)

// Attach implements policy.Attacher. The host supplies what the Deps have left out.
func (p *Policy) Attach(host policy.Host) {
	p.isAttached.Store(true)
	p.reports.attach(host.DeadLettered)
}

// seesDeliveries reports whether the program calls Delivered and Lapsed.
func (p *Policy) seesDeliveries() bool { return p.deps.Deliveries || p.isAttached.Load() }

// warnIfDeliveriesAreUnseen is for the first decision, since a proxy attaches the policy before that.
func (p *Policy) warnIfDeliveriesAreUnseen() {
	if p.config.Infer && !p.seesDeliveries() {
		p.log.Warn().Str("setting", "infer").
			Msg("the program reports no deliveries, so a record whose last delivery attempt ends without an " +
				"acknowledgement gets no dead letter (in a plugin, ask for deliveries and lapses, and set Deps.Deliveries)")
	}
}

// maxEarlyReports bounds the memory in a program that never attaches the policy.
const maxEarlyReports = 1024

// reportQueue keeps reports until the host takes them, because the spool drains before the proxy exists.
type reportQueue struct {
	mu       sync.Mutex
	receiver func(policy.DeadLetterReport) // nil until attach
	early    []policy.DeadLetterReport
}

func (q *reportQueue) add(report policy.DeadLetterReport) {
	q.mu.Lock()
	defer q.mu.Unlock()

	if q.receiver != nil {
		q.receiver(report)
	} else if len(q.early) < maxEarlyReports {
		q.early = append(q.early, report)
	}
}

func (q *reportQueue) attach(receiver func(policy.DeadLetterReport)) {
	q.mu.Lock()
	defer q.mu.Unlock()

	q.receiver = receiver
	for _, report := range q.early {
		receiver(report)
	}
	q.early = nil
}
