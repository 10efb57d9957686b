package app

import (
	"sync"

	"github.com/ackproxy/ackproxy/policy"
)

// brokerLimit returns the delivery limit that a built-in policy has read from the brokers. Only policies have
// credentials for that.
func (a *App) brokerLimit(group string) (limit int, known bool) {
	for _, c := range a.closers {
		if p, ok := c.(interface {
			DeliveryLimit(group string) (int, bool)
		}); ok && !known {
			limit, known = p.DeliveryLimit(group)
		}
	}
	return limit, known
}

// deadLetterReports passes reports from policies to the audit logs. Policies start first, and may deliver their spool
// before the logs are open.
type deadLetterReports struct {
	mu    sync.Mutex
	logs  []*auditLog
	early []policy.DeadLetterReport
}

func (d *deadLetterReports) add(r policy.DeadLetterReport) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.logs == nil {
		d.early = append(d.early, r)
	}
	for _, l := range d.logs {
		l.to.DeadLettered(r)
	}
}

// connect sends all earlier and later reports to the logs.
func (d *deadLetterReports) connect(logs []*auditLog) {
	d.mu.Lock()
	early := d.early
	d.logs, d.early = logs, nil
	d.mu.Unlock()
	for _, r := range early {
		d.add(r)
	}
}
