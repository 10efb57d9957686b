package dlq

import (
	"github.com/ackproxy/ackproxy/internal/wiring"
	"github.com/ackproxy/ackproxy/policy"
)

var (
	_ policy.Attacher            = (*Policy)(nil)
	_ wiring.DeliveryLimitReader = (*Policy)(nil)
)

// Attach implements policy.Attacher. The host supplies what the Deps have left out.
func (p *Policy) Attach(host policy.Host) {
	p.isAttached.Store(true)
	p.reports.Attach(host.DeadLettered)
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
