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
)

// Clients choose server names before any broker has accepted them, so all that a name causes is limited.
const (
	refreshInterval        = 200 * time.Millisecond // between two Metadata requests of our own
	refusedRefreshInterval = time.Minute            // the same if brokers refuse them, and count them as failed authentications
	patternProbesPerSecond = 50
	maxUnconfirmedBrokers  = 256 // brokers that only the host pattern has named; each has counters and metrics
)

// discovery decides whether the id in a server name is that of a broker. A client may have got the name from another
// replica, so no answer need have shown the broker to this one.
type discovery struct {
	topology *Topology
	probes   *rate.Limiter

	mu          sync.Mutex
	next        chan struct{} // closed at the end of the refresh that has not begun yet; nil: there is none
	refused     time.Time     // when a broker last refused our Metadata request
	unconfirmed map[int32]bool

	refreshing sync.Mutex // held during a refresh and the pause after it
}

func newDiscovery(t *Topology) *discovery {
	return &discovery{topology: t, probes: rate.NewLimiter(patternProbesPerSecond, maxUnconfirmedBrokers), unconfirmed: map[int32]bool{}}
}

// route returns the route to a broker, or the reason why the id does not count as one.
func (d *discovery) route(id int32) (*Route, error) {
	t := d.topology
	if r := d.known(id); r != nil {
		return r, nil
	}
	if done := d.startRefresh(); done != nil {
		select {
		case <-done:
		case <-time.After(t.cfg.DialTimeout):
		}
	}
	switch r := d.known(id); {
	case r != nil:
		return r, nil
	case t.answersMetadata.Load():
		return nil, errors.New("the cluster does not list this broker")
	case t.cfg.HostPattern == "":
		return nil, errors.New("no Metadata response has named this broker yet (set upstream.host_pattern or upstream.nodes)")
	case t.listed.Load() != nil && !idInHostName(t.cfg.HostPattern):
		return nil, errors.New("no Metadata response has named this broker yet")
	}
	return d.byPattern(id)
}

// known returns the route to a broker, or nil. If we can ask the cluster, a broker that has left it does not count:
// another machine may have its address by now.
func (d *discovery) known(id int32) *Route {
	t := d.topology
	members := t.members.Load()
	hasBrokerList := members != nil && t.answersMetadata.Load()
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
	if d.next == nil && time.Since(d.refused) >= refusedRefreshInterval {
		d.next = make(chan struct{})
		d.topology.cfg.Work.Go(d.refresh)
	}
	return d.next
}

func (d *discovery) refresh() {
	t := d.topology
	d.refreshing.Lock()
	defer d.refreshing.Unlock()
	d.mu.Lock()
	done := d.next
	d.next = nil
	d.mu.Unlock()
	reached := t.askAny(t.cfg.Upstream, true) == nil || t.askAny(d.knownAddresses(), true) == nil
	if reached && !t.answersMetadata.Load() {
		d.mu.Lock()
		d.refused = time.Now()
		d.mu.Unlock()
	}
	close(done)
	t.sleep(refreshInterval)
}

func (d *discovery) knownAddresses() (all []string) {
	for _, id := range d.topology.nodes.ids() {
		if addr, ok := d.topology.nodes.addr(id); ok && d.known(id) != nil {
			all = append(all, addr)
		}
	}
	return all
}

// byPattern serves a broker of a cluster that does not list its brokers for us. No byte of a client goes to the address
// before it has answered as a broker does.
func (d *discovery) byPattern(id int32) (*Route, error) {
	if !d.probes.Allow() {
		return nil, errors.New("clients ask for too many unknown brokers")
	}
	addr, _ := d.topology.nodes.addr(id)
	if err := d.topology.ask(d.topology.ctx, addr, false); err != nil {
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

// idInHostName reports whether a pattern makes only DNS names. Those exist only for brokers, while the next port or IP
// address can be anything.
func idInHostName(pattern string) bool {
	host, port, _ := net.SplitHostPort(pattern)
	_, err := netip.ParseAddr(strings.ReplaceAll(host, "{id}", "1"))
	return err != nil && !strings.Contains(port, "{id}")
}
