package stock

import (
	"cmp"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/ackproxy/ackproxy/plugins/sdk"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// logObserver passes what the SDK receives to the plugin's audit log. The SDK calls it on one goroutine.
type logObserver struct {
	server      *Server
	interests   sdk.Interests
	limits      *policy.DeliveryLimits
	proxyLimits *lru.Cache[string, policy.DeliveryLimit] // by group, as of its latest event
	lastEventAt time.Time                                // by the proxy's clock; at first, the start of this process
}

// OpenLog opens the Log of a server, and returns the observer for the SDK.
func OpenLog(server *Server, c audit.Config) (policy.Observer, error) {
	o := &logObserver{
		server:      server,
		interests:   sdk.Interests{Deliveries: !c.AcksOnly && !c.OmitAcquisitions, Lapses: !c.AcksOnly},
		limits:      c.DeliveryLimits,
		lastEventAt: time.Now(),
	}
	o.proxyLimits, _ = lru.New[string, policy.DeliveryLimit](maxGroups) // only a size below 1 is an error
	o.limits.Broker = o.brokerLimit

	c.Wiring.InPlugin = true
	c.TopicName = sdk.TopicName
	auditor, err := audit.New(c)
	if err != nil {
		return nil, err
	}

	server.Log = &LocalLog{Auditor: auditor}
	return o, nil
}

func (o *logObserver) brokerLimit(group string) (count int, known bool) {
	limit, _ := o.proxyLimits.Get(group)
	return limit.Count, limit.Source == policy.LimitFromBroker
}

// adoptLimit makes the log agree with the proxy on the limit of a group that has received records.
func (o *logObserver) adoptLimit(group string, limit policy.DeliveryLimit) {
	o.proxyLimits.Add(group, limit)
	if limit.Source == policy.LimitAssumed { // the proxy may have seen a higher delivery count than this process
		highest := policy.Acquisition{DeliveryCount: int16(limit.Count)}
		o.limits.Delivered(&policy.Delivery{Group: group, Acquired: []policy.Acquisition{highest}})
	}
}

// Interests is for the SDK.
func (o *logObserver) Interests() sdk.Interests { return o.interests }

// Observe implements policy.Observer.
func (o *logObserver) Observe(outcome *policy.Outcome) {
	request := &outcome.Request
	o.lastEventAt = cmp.Or(request.Received, o.lastEventAt)
	if len(request.Held) > 0 { // otherwise the group is only a claim
		o.adoptLimit(string(request.GroupID), request.DeliveryLimit)
	}
	o.server.Log.Observe(outcome)
}

// Delivered implements policy.LeaseObserver.
func (o *logObserver) Delivered(d *policy.Delivery) {
	o.lastEventAt = d.Acquired[0].Acquired // the host sends no empty delivery
	o.adoptLimit(d.Group, d.DeliveryLimit)
	o.server.Log.Delivered(d)
}

// Lapsed implements policy.LeaseObserver.
func (o *logObserver) Lapsed(l *policy.Lapse) {
	o.lastEventAt = l.At
	o.adoptLimit(l.Group, l.DeliveryLimit)
	o.server.Log.Lapsed(l)
}

// Dropped logs a loss, which may have begun long before the plugin hears of it.
func (o *logObserver) Dropped(n uint64) { o.server.Log.logMissedEvents(n, o.lastEventAt) }

// Close leaves closing to the server, because both the proxy and the SDK ask for it.
func (o *logObserver) Close() error { return o.server.Close() }

func (l LocalLog) logMissedEvents(count uint64, since time.Time) {
	l.Control(event.KindMissed, audit.Field{Name: "outcomes", Value: count},
		audit.Field{Name: "from", Value: since.UTC().Truncate(time.Microsecond)})
}
