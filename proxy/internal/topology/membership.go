package topology

import (
	"maps"
	"time"

	"github.com/ackproxy/ackproxy/internal/kafka/failover"
)

// absentBrokerRetention is for how long the port of a broker that the cluster no longer lists still leads to its
// address. Metadata does not tell a removed broker from one that restarts.
const absentBrokerRetention = 10 * time.Minute

// recordListedBrokers takes the brokers that the cluster lists now. It reports whether one has left or returned.
func (n *nodeTable) recordListedBrokers(brokers map[int32]string, now time.Time) (changed bool) {
	n.mu.Lock()
	defer n.mu.Unlock()

	n.listedAt = make(map[string]time.Time, len(brokers))
	for id, addr := range brokers {
		n.listedAt[addr] = now
		changed = changed || !n.absentSince[id].IsZero()
		delete(n.absentSince, id)
	}

	for id := range n.learnt {
		switch since := n.absentSince[id]; {
		case brokers[id] != "":
		case since.IsZero():
			n.absentSince[id] = now
			changed = true
		case now.Sub(since) > absentBrokerRetention:
			delete(n.learnt, id)
			n.generation.Add(1)
		}
	}

	maps.DeleteFunc(n.absentSince, func(id int32, _ time.Time) bool { return n.learnt[id] == "" })
	return changed
}

// bootstrapFallbacks returns the brokers that may replace the bootstrap brokers. Without the id of the cluster, a
// learnt address could not be checked.
func (n *nodeTable) bootstrapFallbacks() (all []string) {
	ids := n.nodeIDs()
	n.mu.RLock()
	defer n.mu.RUnlock()

	for _, id := range ids {
		addr, known := n.dialAddrLocked(id)
		usable := n.cluster != "" || n.isConfigured(id)
		isInCluster := n.absentSince[id].IsZero() && !n.foreign[addr]
		if known && usable && isInCluster && !n.isBootstrap(addr) {
			all = append(all, addr)
		}
	}
	return all
}

func (n *nodeTable) isConfigured(id int32) bool { return n.static[id] != "" || n.pattern != "" }

func (n *nodeTable) isOfOtherCluster(addr string) bool {
	n.mu.RLock()
	defer n.mu.RUnlock()
	return n.foreign[addr]
}

// NeedsClusterCheck reports whether the broker at an address must show the id of its cluster before it serves a client
// of a route.
func (t *Topology) NeedsClusterCheck(r *Route, addr string) bool {
	n := t.nodes
	n.mu.RLock()
	defer n.mu.RUnlock()

	_, known := n.dialAddrLocked(r.Node)
	switch {
	case n.cluster == "":
		return false
	case n.isBootstrap(addr):
		return r.Node != BootstrapNode && !known // the response tells if a forgotten broker has returned
	case r.Node == BootstrapNode || n.foreign[addr] || !n.absentSince[r.Node].IsZero():
		return true
	}
	return !n.isConfigured(r.Node) && time.Since(n.listedAt[addr]) > failover.MetadataTTL
}

// InvalidateAddress records that the broker at an address may have gone, so that the next one there is checked.
func (t *Topology) InvalidateAddress(addr string) {
	t.nodes.mu.Lock()
	defer t.nodes.mu.Unlock()
	delete(t.nodes.listedAt, addr)
}
