package topology

import (
	"maps"
	"time"

	"github.com/ackproxy/ackproxy/internal/kafka/failover"
)

// forgetAfter is for how long the port of a broker that the cluster no longer lists still leads to its address. Metadata
// does not tell a removed broker from one that restarts.
const forgetAfter = 10 * time.Minute

// noteMembers takes the brokers that the cluster lists now. It reports whether one has left or returned.
func (n *nodes) noteMembers(brokers map[int32]string, now time.Time) (changed bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.named = make(map[string]time.Time, len(brokers))
	for id, addr := range brokers {
		n.named[addr] = now
		changed = changed || !n.absent[id].IsZero()
		delete(n.absent, id)
	}
	for id := range n.learnt {
		switch since := n.absent[id]; {
		case brokers[id] != "":
		case since.IsZero():
			n.absent[id] = now
			changed = true
		case now.Sub(since) > forgetAfter:
			delete(n.learnt, id)
			n.generation.Add(1)
		}
	}
	maps.DeleteFunc(n.absent, func(id int32, _ time.Time) bool { return n.learnt[id] == "" })
	return changed
}

// standIns returns the brokers that may replace the bootstrap brokers. Without the id of the cluster, a learnt address
// could not be checked.
func (n *nodes) standIns() (all []string) {
	ids := n.ids()
	n.mu.RLock()
	defer n.mu.RUnlock()
	for _, id := range ids {
		addr, known := n.addrLocked(id)
		usable := n.cluster != "" || n.isConfigured(id)
		isInCluster := n.absent[id].IsZero() && !n.foreign[addr]
		if known && usable && isInCluster && !n.isBootstrap(addr) {
			all = append(all, addr)
		}
	}
	return all
}

func (n *nodes) isConfigured(id int32) bool { return n.static[id] != "" || n.pattern != "" }

func (n *nodes) isForeign(addr string) bool {
	n.mu.RLock()
	defer n.mu.RUnlock()
	return n.foreign[addr]
}

// NeedsCheck reports whether the broker at an address must show the id of its cluster before it serves a client of a route.
func (t *Topology) NeedsCheck(r *Route, addr string) bool {
	n := t.nodes
	n.mu.RLock()
	defer n.mu.RUnlock()
	_, known := n.addrLocked(r.Node)
	switch {
	case n.cluster == "":
		return false
	case n.isBootstrap(addr):
		return r.Node != BootstrapNode && !known // the answer tells if a forgotten broker has returned
	case r.Node == BootstrapNode || n.foreign[addr] || !n.absent[r.Node].IsZero():
		return true
	}
	return !n.isConfigured(r.Node) && time.Since(n.named[addr]) > failover.ListingLasts
}

// Doubt notes that the broker at an address may have gone, so that the next one there is checked.
func (t *Topology) Doubt(addr string) {
	t.nodes.mu.Lock()
	defer t.nodes.mu.Unlock()
	delete(t.nodes.named, addr)
}
