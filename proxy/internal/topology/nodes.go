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

// nodes knows the address of each broker. The static configuration comes first, then the host pattern, then the
// addresses learnt from answers. Learnt addresses are saved in the state file. After a restart, the proxy can therefore
// open the brokers' ports before a client asks for metadata.
type nodes struct {
	bootstrap   []string
	mu          sync.RWMutex
	static      map[int32]string
	pattern     string
	learnt      map[int32]string
	past        map[int32]*past      // for nodes whose address has changed
	cluster     string               // id of the cluster of the learnt addresses; empty: not known
	unconfirmed bool                 // the learnt addresses are from a file that does not name their cluster
	former      map[int32]string     // brokers of another cluster; their ports stay open, and lead to the bootstrap brokers
	switched    time.Time            // when the cluster last changed
	named       map[string]time.Time // when the cluster last listed each address
	absent      map[int32]time.Time  // since when the cluster has not listed a learnt node
	foreign     map[string]bool      // addresses at which another cluster has answered last
	file        string               // the state file; empty: keep in memory only
	unsaved     atomic.Bool          // a save is scheduled
	saving      sync.Mutex           // guards file; separate from mu, because the disk may be slow
	failed      bool                 // the last save has failed; guarded by saveMu
	generation  atomic.Uint64        // grows each time an address is learnt
}

// past holds the earlier addresses of a node. A broker with several listeners may be named at different addresses in
// turn, if upstream.bootstrap has more than one of the listeners. So an earlier address is accepted again only after
// the present one has not been named for a while.
type past struct {
	addrs []string
	named atomic.Pointer[time.Time] // when the present address was last named
}

// settled is how long the present address stays valid after an answer has named it.
const settled = time.Minute

// addr returns the address at which to dial a node, or false if it is unknown.
func (n *nodes) addr(id int32) (string, bool) {
	n.mu.RLock()
	defer n.mu.RUnlock()
	return n.addrLocked(id)
}

func (n *nodes) addrLocked(id int32) (string, bool) {
	if a, ok := n.static[id]; ok {
		return a, true
	}
	if n.pattern != "" {
		return strings.ReplaceAll(n.pattern, "{id}", strconv.Itoa(int(id))), true
	}
	a, ok := n.learnt[id]
	return a, ok
}

// confirmAddress reports whether addr is already the learnt address of the node. If so, it records that the address was named again.
func (n *nodes) knows(id int32, addr string) bool {
	n.mu.RLock()
	defer n.mu.RUnlock()
	if n.learnt[id] != addr {
		return false
	}
	if p := n.past[id]; p != nil {
		p.named.Store(new(time.Now()))
	}
	return true
}

// learn notes that an answer has named addr for a node. It returns false if nothing has changed.
func (n *nodes) learn(id int32, addr string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	old := n.learnt[id]
	now := time.Now()
	if old == addr || n.former[id] == addr {
		return false
	}
	if old != "" {
		p := n.past[id]
		if p == nil || now.Sub(*p.named.Load()) > settled {
			p = &past{}
			n.past[id] = p
		}
		if slices.Contains(p.addrs, addr) {
			return false
		}
		p.addrs = append(p.addrs, old)
		p.named.Store(&now)
	}
	n.learnt[id] = addr
	n.generation.Add(1)
	return true
}

// ids returns the nodes with a static or learnt address.
func (n *nodes) ids() []int32 {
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
func (n *nodes) addrs() (all []string) {
	for _, id := range n.ids() {
		if addr, ok := n.addr(id); ok {
			all = append(all, addr)
		}
	}
	return all
}

// publish lets the process's own Kafka clients use the known brokers.
func (n *nodes) publish() {
	n.mu.RLock()
	cluster := n.cluster
	n.mu.RUnlock()
	if brokers := n.standIns(); cluster != "" && len(brokers) > 0 {
		failover.Remember(n.bootstrap, failover.Cluster{ID: cluster, Brokers: brokers})
	}
}

// upstream reports whether an address belongs to a broker: it is configured, fits the host pattern, or was learnt.
func (n *nodes) upstream(e policy.Endpoint) bool {
	addr := plainAddr(e.String())
	same := func(a string) bool { return plainAddr(a) == addr }
	n.mu.RLock()
	defer n.mu.RUnlock()
	known := slices.AppendSeq(slices.Collect(maps.Values(n.static)), maps.Values(n.learnt))
	for _, p := range n.past {
		known = append(known, p.addrs...)
	}
	if slices.ContainsFunc(n.bootstrap, same) || slices.ContainsFunc(known, same) {
		return true
	}
	return n.pattern != "" && made(plainAddr(n.pattern), addr)
}

// made reports whether the host pattern gives addr for some node id.
func made(pattern, addr string) bool {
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

// plainAddr normalises host:port for comparison. Host names ignore case, and may end with a dot.
func plainAddr(addr string) string {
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
