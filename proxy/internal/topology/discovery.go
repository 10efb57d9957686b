package topology

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/ackproxy/ackproxy/internal/kafka/failover"
	"github.com/ackproxy/ackproxy/internal/util/contexts"
)

// Clients choose server names before any broker has accepted them, so all that a name causes is limited.
const (
	refreshInterval = 200 * time.Millisecond // between two Metadata requests of our own
	// the same if brokers refuse them, and count them as failed authentications
	refusedRefreshInterval = time.Minute
	patternProbesPerSecond = 50
	maxUnconfirmedBrokers  = 256 // brokers that only the host pattern has named; each has counters and metrics
)

// discovery decides whether the id in a server name is the id of a broker. A client may have got the name from another
// replica, so no response need have shown the broker to this one.
type discovery struct {
	topology *Topology
	probes   *rate.Limiter

	mu          sync.Mutex
	nextRefresh chan struct{} // closed at the end of the refresh that has not begun yet; nil: there is none
	refusedAt   time.Time     // when a broker last refused our Metadata request
	unconfirmed map[int32]bool

	refreshing sync.Mutex // held during a refresh and the pause after it
}

func newDiscovery(t *Topology) *discovery {
	return &discovery{
		topology:    t,
		probes:      rate.NewLimiter(patternProbesPerSecond, maxUnconfirmedBrokers),
		unconfirmed: map[int32]bool{},
	}
}

// discoverRoute returns the route to a broker, or the reason why the id does not count as one.
func (d *discovery) discoverRoute(id int32) (*Route, error) {
	t := d.topology
	if r := d.knownRoute(id); r != nil {
		return r, nil
	}
	if done := d.startRefresh(); done != nil {
		ctx, cancel := failover.WithTimeout(t.ctx, t.cfg.DialTimeout)
		defer cancel()
		select {
		case <-done:
		case <-ctx.Done():
		}
	}

	switch r := d.knownRoute(id); {
	case r != nil:
		return r, nil
	case t.servesMetadata.Load():
		return nil, errors.New("the cluster does not list this broker")
	case t.cfg.HostPattern == "":
		return nil, errors.New(
			"no Metadata response has named this broker yet (set upstream.host_pattern or upstream.nodes)")
	case t.listed.Load() != nil && !isIDOnlyInDNSName(t.cfg.HostPattern):
		return nil, errors.New("no Metadata response has named this broker yet")
	}

	return d.discoverByHostPattern(id)
}

// knownRoute returns the route to a broker, or nil. If we can ask the cluster, a broker that has left it does not
// count: another machine may have its address by now.
func (d *discovery) knownRoute(id int32) *Route {
	t := d.topology
	members := t.clusterBrokers.Load()
	hasBrokerList := members != nil && t.servesMetadata.Load()
	if hasBrokerList && t.cfg.Nodes[id] == "" && (*members)[id] == "" {
		return nil
	}
	return t.Route(id)
}

// startRefresh schedules a Metadata request, and returns a channel that is closed after it. All callers until it begins
// share it. The channel is nil if the cluster has just refused such a request.
func (d *discovery) startRefresh() <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.nextRefresh == nil && time.Since(d.refusedAt) >= refusedRefreshInterval {
		d.nextRefresh = make(chan struct{})
		d.topology.cfg.WaitGroup.Go(d.refreshMetadata)
	}
	return d.nextRefresh
}

func (d *discovery) refreshMetadata() {
	t := d.topology
	d.refreshing.Lock()
	defer d.refreshing.Unlock()

	d.mu.Lock()
	done := d.nextRefresh
	d.nextRefresh = nil
	d.mu.Unlock()

	reached := t.probeAny(t.cfg.Upstream, true) == nil || t.probeAny(d.knownAddresses(), true) == nil
	if reached && !t.servesMetadata.Load() {
		d.mu.Lock()
		d.refusedAt = time.Now()
		d.mu.Unlock()
	}

	close(done)
	contexts.Sleep(t.ctx, refreshInterval)
}

func (d *discovery) knownAddresses() (all []string) {
	for _, id := range d.topology.nodes.nodeIDs() {
		if addr, ok := d.topology.nodes.dialAddr(id); ok && d.knownRoute(id) != nil {
			all = append(all, addr)
		}
	}
	return all
}

// discoverByHostPattern serves a broker of a cluster that does not list its brokers for us. No byte of a client goes to
// the address before it has responded as a broker does.
func (d *discovery) discoverByHostPattern(id int32) (*Route, error) {
	if !d.probes.Allow() {
		return nil, errors.New("clients ask for too many unknown brokers")
	}

	addr, _ := d.topology.nodes.dialAddr(id)
	if err := d.topology.probeBroker(d.topology.ctx, addr, false); err != nil {
		return nil, fmt.Errorf("upstream.host_pattern leads to no broker: %w", err)
	}

	d.mu.Lock()
	defer d.mu.Unlock()

	if len(d.unconfirmed) >= maxUnconfirmedBrokers {
		return nil, fmt.Errorf("upstream.host_pattern has already led to %d brokers", maxUnconfirmedBrokers)
	}

	d.unconfirmed[id] = true
	return d.topology.OpenRoute(id), nil
}

// isIDOnlyInDNSName reports whether a pattern makes only DNS names. Those exist only for brokers, while the next port
// or IP address can be anything.
func isIDOnlyInDNSName(pattern string) bool {
	host, port, _ := net.SplitHostPort(pattern)
	_, err := netip.ParseAddr(strings.ReplaceAll(host, "{id}", "1"))
	return err != nil && !strings.Contains(port, "{id}")
}
