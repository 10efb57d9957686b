package topology

import (
	"errors"
	"maps"
	"slices"
	"time"
)

// ErrRerouted ends a connection to a broker that its route no longer leads to.
var ErrRerouted = errors.New("the port now leads to another broker or cluster")

func (n *nodeTable) isBootstrap(addr string) bool {
	return slices.ContainsFunc(n.bootstrap, func(b string) bool { return normalizeAddr(b) == normalizeAddr(addr) })
}

// clusterMatch is what a Metadata response means for the learnt addresses.
type clusterMatch uint8

const (
	sameCluster    clusterMatch = iota
	unknownCluster              // the response proves nothing
	firstCluster                // the addresses now have a cluster id
	newCluster                  // the addresses belonged to another cluster, and are forgotten
	oldCluster                  // the response is from a cluster that the proxy has left
	foreignCluster              // the response is from another cluster, which has the address of a broker
)

// reconcileCluster compares the cluster of a Metadata response with the cluster of the learnt addresses. The response
// came from the address from, over a connection that is open since opened. Only a bootstrap broker decides which
// cluster is the right one.
func (n *nodeTable) reconcileCluster(
	cluster string,
	brokers map[int32]string,
	responderAddr string,
	connOpenedAt time.Time,
) clusterMatch {
	n.mu.Lock()
	defer n.mu.Unlock()

	result := sameCluster
	switch {
	case cluster == n.cluster:
	case connOpenedAt.Before(n.clusterChangedAt):
		return oldCluster
	case !n.isBootstrap(responderAddr) && n.cluster == "":
		return unknownCluster
	case !n.isBootstrap(responderAddr):
		n.foreign[responderAddr] = true
		maps.DeleteFunc(n.learnt, func(_ int32, addr string) bool { return addr == responderAddr })
		n.generation.Add(1)
		return foreignCluster
	case n.cluster == "" && (!n.unconfirmed || n.knowsAnyBroker(brokers)):
		result = firstCluster
	default:
		result = newCluster
		clear(n.foreign)
		n.former = n.learnt
		n.learnt = map[int32]string{}
		n.history = map[int32]*addressHistory{}
		n.clusterChangedAt = time.Now()
		n.generation.Add(1)
	}

	delete(n.foreign, responderAddr)
	n.cluster = cluster
	n.unconfirmed = false
	maps.DeleteFunc(n.former, func(id int32, addr string) bool { return brokers[id] == addr })
	return result
}

func (n *nodeTable) knowsAnyBroker(brokers map[int32]string) bool {
	for id, addr := range brokers {
		if n.learnt[id] == addr {
			return true
		}
	}
	return false
}

// VerifyCluster learns which cluster has responded. If it is a new one, clients of the old one are disconnected.
func (m *AddressMapper) VerifyCluster(cluster string, brokers map[int32]string) error {
	t := m.topology
	switch t.nodes.reconcileCluster(cluster, brokers, m.conn.Upstream, m.conn.Opened) {
	case oldCluster:
		return ErrRerouted
	case unknownCluster:
		t.clusterBrokers.Store(&brokers)
		return nil
	case foreignCluster:
		if !t.cfg.SuppressLog("foreign", m.conn.Upstream) {
			t.cfg.Log.Warn().Str("cluster", cluster).Str("upstream", m.conn.Upstream).
				Msg("another cluster answers at the address of a broker: ackproxy closes its connections, and serves no client there")
		}
		t.needsRelist.Store(true)
		t.cfg.OnReroute()
		t.saveNodesInBackground()
		return ErrRerouted
	case newCluster:
		t.cfg.Log.Warn().Str("cluster", cluster).Str("upstream", m.conn.Upstream).
			Msg("the saved broker addresses belong to another cluster: they are forgotten, and their connections closed")
		t.cfg.OnReroute()
		t.saveNodesInBackground()
	case firstCluster:
		t.saveNodesInBackground()
	}

	if t.nodes.recordListedBrokers(brokers, time.Now()) {
		t.saveNodesInBackground()
	}

	m.Confirmed = true
	t.clusterBrokers.Store(&brokers)
	return nil
}
