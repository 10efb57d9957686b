package topology

import (
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ackproxy/ackproxy/internal/kafka/failover"
	"github.com/ackproxy/ackproxy/policy"
)

// nodeTable knows the address of each broker. The static configuration comes first, then the host pattern, then the
// addresses learnt from responses. Learnt addresses are saved in the state file. After a restart, the proxy can
// therefore open the brokers' ports before a client asks for metadata.
type nodeTable struct {
	bootstrap   []string
	mu          sync.RWMutex
	static      map[int32]string
	pattern     string
	learnt      map[int32]string
	history     map[int32]*addressHistory // for nodes whose address has changed
	cluster     string                    // id of the cluster of the learnt addresses; empty: not known
	unconfirmed bool                      // the learnt addresses are from a file that does not name their cluster
	// brokers of another cluster; their ports stay open, and lead to the bootstrap brokers
	former           map[int32]string
	clusterChangedAt time.Time            // when the cluster last changed
	listedAt         map[string]time.Time // when the cluster last listed each address
	absentSince      map[int32]time.Time  // since when the cluster has not listed a learnt node
	foreign          map[string]bool      // addresses at which another cluster has responded last
	file             string               // the state file; empty: keep in memory only
	unsaved          atomic.Bool          // a save is scheduled
	saveMu           sync.Mutex           // guards file; separate from mu, because the disk may be slow
	saveFailed       bool                 // the last save has failed; guarded by saveMu
	generation       atomic.Uint64        // grows each time an address is learnt
}

// addressHistory holds the earlier addresses of a node. A broker with several listeners may be named at different
// addresses in turn, if upstream.bootstrap has more than one of the listeners. So an earlier address is accepted again
// only after the present one has not been named for a while.
type addressHistory struct {
	addrs       []string
	lastNamedAt atomic.Pointer[time.Time] // when the present address was last named
}

// addressSettleTime is how long the present address stays valid after a response has named it.
const addressSettleTime = time.Minute

// dialAddr returns the address at which to dial a node, or false if it is unknown.
func (n *nodeTable) dialAddr(id int32) (address string, isKnown bool) {
	n.mu.RLock()
	defer n.mu.RUnlock()
	return n.dialAddrLocked(id)
}

func (n *nodeTable) dialAddrLocked(id int32) (address string, isKnown bool) {
	if a, ok := n.static[id]; ok {
		return a, true
	}
	if n.pattern != "" {
		return strings.ReplaceAll(n.pattern, "{id}", strconv.Itoa(int(id))), true
	}
	a, ok := n.learnt[id]
	return a, ok
}

// refreshAddressIfUnchanged reports whether addr is already the learnt address of the node. If so, it records that the
// address was named again.
func (n *nodeTable) refreshAddressIfUnchanged(id int32, addr string) (wasUnchanged bool) {
	n.mu.RLock()
	defer n.mu.RUnlock()
	if n.learnt[id] != addr {
		return false
	}
	if p := n.history[id]; p != nil {
		p.lastNamedAt.Store(new(time.Now()))
	}
	return true
}

// learnAddress records that a response has named addr for a node. It returns false if nothing has changed.
func (n *nodeTable) learnAddress(id int32, addr string) (hasChanged bool) {
	n.mu.Lock()
	defer n.mu.Unlock()

	old := n.learnt[id]
	now := time.Now()
	if old == addr || n.former[id] == addr {
		return false
	}

	if old != "" {
		p := n.history[id]
		if p == nil || now.Sub(*p.lastNamedAt.Load()) > addressSettleTime {
			p = &addressHistory{}
			n.history[id] = p
		}
		if slices.Contains(p.addrs, addr) {
			return false
		}
		p.addrs = append(p.addrs, old)
		p.lastNamedAt.Store(&now)
	}

	n.learnt[id] = addr
	n.generation.Add(1)
	return true
}

// nodeIDs returns the nodes with a static or learnt address.
func (n *nodeTable) nodeIDs() []int32 {
	n.mu.RLock()
	defer n.mu.RUnlock()
	all := map[int32]bool{}
	for id := range n.static {
		all[id] = true
	}
	for id := range n.learnt {
		all[id] = true
	}
	return slices.Sorted(maps.Keys(all))
}

// dialAddrs returns the addresses of the nodes in nodeIDs.
func (n *nodeTable) dialAddrs() (all []string) {
	for _, id := range n.nodeIDs() {
		if addr, ok := n.dialAddr(id); ok {
			all = append(all, addr)
		}
	}
	return all
}

// shareBrokersWithInternalClients lets the process's own Kafka clients use the known brokers.
func (n *nodeTable) shareBrokersWithInternalClients() {
	n.mu.RLock()
	cluster := n.cluster
	n.mu.RUnlock()
	if brokers := n.bootstrapFallbacks(); cluster != "" && len(brokers) > 0 {
		failover.Remember(n.bootstrap, failover.Cluster{ID: cluster, Brokers: brokers})
	}
}

// isBrokerAddress reports whether an address belongs to a broker: it is configured, fits the host pattern, or was
// learnt.
func (n *nodeTable) isBrokerAddress(e policy.Endpoint) bool {
	addr := normalizeAddr(e.String())
	same := func(a string) bool { return normalizeAddr(a) == addr }

	n.mu.RLock()
	defer n.mu.RUnlock()

	known := slices.AppendSeq(slices.Collect(maps.Values(n.static)), maps.Values(n.learnt))
	for _, p := range n.history {
		known = append(known, p.addrs...)
	}

	if slices.ContainsFunc(n.bootstrap, same) || slices.ContainsFunc(known, same) {
		return true
	}
	return n.pattern != "" && matchesHostPattern(normalizeAddr(n.pattern), addr)
}

// matchesHostPattern reports whether the host pattern gives addr for some node id.
func matchesHostPattern(pattern, addr string) bool {
	before, _, _ := strings.Cut(pattern, "{id}")
	rest, ok := strings.CutPrefix(addr, before)
	if !ok {
		return false
	}

	digits := rest[:len(rest)-len(strings.TrimLeft(rest, "0123456789"))]
	for i := 1; i <= len(digits); i++ { // the text after {id} may begin with a digit
		if strings.ReplaceAll(pattern, "{id}", digits[:i]) == addr {
			return true
		}
	}
	return false
}

// normalizeAddr normalises host:port for comparison. Host names ignore case, and may end with a dot.
func normalizeAddr(addr string) string {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return strings.ToLower(addr)
	}
	if ip := net.ParseIP(host); ip != nil {
		host = ip.String()
	}
	if n, err := strconv.Atoi(port); err == nil {
		port = strconv.Itoa(n)
	}
	return net.JoinHostPort(strings.ToLower(strings.TrimSuffix(host, ".")), port)
}
