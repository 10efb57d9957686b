package topology

import (
	"errors"
	"maps"
	"slices"
	"time"
)

// ErrRerouted ends a connection to a broker that its route no longer leads to.
var ErrRerouted = errors.New("the port now leads to another broker or cluster")

func (n *nodes) isBootstrap(addr string) bool {
	return slices.ContainsFunc(n.bootstrap, func(b string) bool { return plainAddr(b) == plainAddr(addr) })
}

// identity is what a Metadata answer means for the learnt addresses.
type identity uint8

const (
	sameCluster    identity = iota
	unknownCluster          // the answer proves nothing
	firstCluster            // the addresses now have a cluster id
	newCluster              // the addresses belonged to another cluster, and are forgotten
	oldCluster              // the answer is from a cluster that the proxy has left
	foreignCluster          // the answer is from another cluster, which has the address of a broker
)

// identify compares the cluster of a Metadata answer with that of the learnt addresses. The answer came from the address
// from, over a connection that is open since opened. Only a bootstrap broker decides which cluster is the right one.
func (n *nodes) identify(cluster string, brokers map[int32]string, from string, opened time.Time) identity {
	n.mu.Lock()
	defer n.mu.Unlock()
	result := sameCluster
	switch {
	case cluster == n.cluster:
	case opened.Before(n.switched):
		return oldCluster
	case !n.isBootstrap(from) && n.cluster == "":
		return unknownCluster
	case !n.isBootstrap(from):
		n.foreign[from] = true
		maps.DeleteFunc(n.learnt, func(_ int32, addr string) bool { return addr == from })
		n.generation.Add(1)
		return foreignCluster
	case n.cluster == "" && (!n.unconfirmed || n.knowsOneOf(brokers)):
		result = firstCluster
	default:
		result = newCluster
		clear(n.foreign)
		n.former = n.learnt
		n.learnt = map[int32]string{}
		n.past = map[int32]*past{}
		n.switched = time.Now()
		n.generation.Add(1)
	}
	delete(n.foreign, from)
	n.cluster = cluster
	n.unconfirmed = false
	maps.DeleteFunc(n.former, func(id int32, addr string) bool { return brokers[id] == addr })
	return result
}

func (n *nodes) knowsOneOf(brokers map[int32]string) bool {
	for id, addr := range brokers {
		if n.learnt[id] == addr {
			return true
		}
	}
	return false
}

// Identify learns which cluster has answered. If it is a new one, clients of the old one are disconnected.
func (g *Guide) Identify(cluster string, brokers map[int32]string) error {
	t := g.topology
	switch t.nodes.identify(cluster, brokers, g.from.Upstream, g.from.Opened) {
	case oldCluster:
		return ErrRerouted
	case unknownCluster:
		t.members.Store(&brokers)
		return nil
	case foreignCluster:
		if !t.cfg.Quiet("foreign", g.from.Upstream) {
			t.cfg.Log.Warn().Str("cluster", cluster).Str("upstream", g.from.Upstream).Msg("another cluster answers at the address of a broker: ackproxy closes its connections, and serves no client there")
		}
		t.relist.Store(true)
		t.cfg.Rerouted()
		t.saveNodes()
		return ErrRerouted
	case newCluster:
		t.cfg.Log.Warn().Str("cluster", cluster).Str("upstream", g.from.Upstream).Msg("the saved broker addresses belong to another cluster: they are forgotten, and their connections closed")
		t.cfg.Rerouted()
		t.saveNodes()
	case firstCluster:
		t.saveNodes()
	}
	if t.nodes.noteMembers(brokers, time.Now()) {
		t.saveNodes()
	}
	g.Confirmed = true
	t.members.Store(&brokers)
	return nil
}
