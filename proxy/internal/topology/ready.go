package topology

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/kafka/failover"
	"github.com/ackproxy/ackproxy/proxy/internal/frames"
)

// readinessWindow is how recently a broker must have responded for the proxy to be ready.
const readinessWindow = 30 * time.Second

// Ready returns nil if a client can work: a broker has responded within the last 30 seconds, and the proxy can serve at
// least one of the brokers that the cluster has named. Otherwise it returns the cause.
func (t *Topology) Ready() error {
	var err error
	switch at := t.lastReachedAt(); {
	case at == nil:
		err = errors.New("no upstream reached yet")
	case t.isLastContactTooOld(*at) && !t.hasTrafficWithin(readinessWindow):
		err = fmt.Errorf("no upstream reached for %v", time.Since(*at).Round(time.Second))
	default:
		return t.checkAnyBrokerServed()
	}

	if _, cause := t.LastProbe(); cause != nil {
		err = fmt.Errorf("%w: %w", err, cause)
	}
	for _, addr := range t.cfg.Upstream {
		if problem := failover.DNSProblem(addr); problem != nil {
			return fmt.Errorf("%w (%w)", err, problem)
		}
	}
	return err
}

// RecordTraffic records that a broker of the cluster has responded to a client. It is cheap enough for every frame.
func (t *Topology) RecordTraffic() {
	if !t.hasTrafficWithin(time.Second) {
		t.trafficAt.Store(new(time.Now()))
	}
}

func (t *Topology) hasTrafficWithin(period time.Duration) bool {
	at := t.trafficAt.Load()
	return at != nil && time.Since(*at) < period
}

// isLastContactTooOld reports whether a response is too old to show that clients can connect. Slow brokers are probed
// less often.
func (t *Topology) isLastContactTooOld(reachedAt time.Time) bool {
	return time.Since(reachedAt) > readinessWindow && t.slowBrokerProbedAt().IsZero()
}

// lastReachedAt returns when a broker last responded on a new connection, or nil. It includes the probes of slow
// brokers.
func (t *Topology) lastReachedAt() *time.Time {
	reachedAt := t.reachedAt.Load()
	probedAt := t.slowBrokerProbedAt()
	if probedAt.IsZero() || (reachedAt != nil && reachedAt.After(probedAt)) {
		return reachedAt
	}
	t.reachedAt.CompareAndSwap(reachedAt, &probedAt) // the probe still counts once the broker is prompt again
	return &probedAt
}

// slowBrokerProbedAt returns when a slow broker last responded to the Monitor, or zero if none has recently. A broker
// that is only remembered may belong to another cluster, so it counts only after the cluster has been reached.
func (t *Topology) slowBrokerProbedAt() (latest time.Time) {
	addrs := t.cfg.Upstream
	if t.reachedAt.Load() != nil {
		addrs = slices.Concat(addrs, t.nodes.bootstrapFallbacks())
	}
	for _, addr := range addrs {
		health := t.Monitor.Health(addr)
		if health.RespondsLate() && health.ProbedAt().After(latest) {
			latest = health.ProbedAt()
		}
	}
	return latest
}

// MarkReached records that a broker has responded on a new connection.
func (t *Topology) MarkReached() { t.reachedAt.Store(new(time.Now())) }

// LastProbe returns whether a probe has ended, and the error of the latest one.
func (t *Topology) LastProbe() (ended bool, err error) {
	result := t.lastProbeErr.Load()
	if result == nil {
		return false, nil
	}
	return true, *result
}

// brokerListing describes the brokers of the latest Metadata response.
type brokerListing struct {
	brokers int
	removed []int32
}

// RecordListedBrokers records which brokers a Metadata response has named, and which of them the client did not get.
func (t *Topology) RecordListedBrokers(resp *frames.Response) {
	if resp.ListedBrokers > 0 {
		t.listed.Store(&brokerListing{brokers: resp.ListedBrokers, removed: resp.RemovedBrokers})
	}
}

// Unserved returns the brokers of the latest Metadata response that still have no port, and whether these are all.
func (t *Topology) Unserved() (ids []int32, all bool) {
	l := t.listed.Load()
	if l == nil {
		return nil, false
	}
	for _, id := range l.removed {
		if _, known := t.nodes.dialAddr(id); !known || t.Route(id) == nil {
			ids = append(ids, id)
		}
	}
	return ids, len(ids) == l.brokers
}

func (t *Topology) checkAnyBrokerServed() error {
	ids, all := t.Unserved()
	if !all {
		return nil
	}
	e, err := t.mode.advertisedEndpoint(ids[0])
	if _, known := t.nodes.dialAddr(ids[0]); !known {
		err = fmt.Errorf("node %d advertises an address of the proxy (set upstream.nodes)", ids[0])
	} else if err == nil {
		err = fmt.Errorf("node %d: port %d cannot be opened (%s)", ids[0], e.Port, portHint)
	}
	return fmt.Errorf("no broker can be served: %w", err)
}
