package app

import (
	"context"
	"sync"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq"
)

// newLimits returns the delivery limits for all parts of a process.
func (a *App) newLimits() *policy.DeliveryLimits {
	c := &a.config
	limits := &policy.DeliveryLimits{Broker: a.brokerLimit, Groups: c.Audit.DeliveryLimits, Default: c.Audit.DeliveryLimit}
	for _, p := range c.Policies {
		if p.Implementation() != "dlq" || limits.Default != policy.DefaultDeliveryLimit {
			continue
		}
		if parsed, err := dlq.ParseWithUpstream(p.Config, c.Upstream.Client()); err == nil {
			limits.Default = parsed.DeliveryLimit // the audit then assumes the same limit
		}
	}
	return limits
}

// brokerLimit returns the delivery limit that a dead-letter policy has read from the brokers. Only policies have
// credentials for that.
func (a *App) brokerLimit(group string) (limit int, known bool) {
	for _, p := range a.letters {
		if limit, known := p.DeliveryLimit(group); known {
			return limit, true
		}
	}
	return 0, false
}

// deliveryLimit returns the limit of a group that has received records. It may wait briefly for the brokers.
func (a *App) deliveryLimit(ctx context.Context, group string) policy.DeliveryLimit {
	for _, p := range a.letters {
		if builtin, ok := p.(*dlq.Policy); ok { // a stock plugin reports limits by itself
			builtin.AwaitSettings(ctx, group)
		}
	}
	return a.limits.Of(group)
}

// deadLetterReports passes reports from policies to the audit logs. Policies start first, and may deliver their spool
// before the logs are open.
type deadLetterReports struct {
	mu    sync.Mutex
	logs  []openLog
	early []policy.DeadLetterReport
}

func (d *deadLetterReports) add(r policy.DeadLetterReport) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.logs == nil {
		d.early = append(d.early, r)
	}
	for _, l := range d.logs {
		l.DeadLettered(r)
	}
}

// connect sends all earlier and later reports to the logs.
func (d *deadLetterReports) connect(logs []openLog) {
	d.mu.Lock()
	early := d.early
	d.logs = logs
	d.early = nil
	d.mu.Unlock()
	for _, r := range early {
		d.add(r)
	}
}
