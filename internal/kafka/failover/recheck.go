package failover

import (
	"net"
	"slices"
	"syscall"
	"time"
)

// recheckInterval is the pause between the lookups for a name's unconfirmed connections.
const recheckInterval = 2 * time.Second

// unconfirmedConn was made to a previous address, and no lookup of its name has succeeded since.
type unconfirmedConn struct {
	ip      net.IP
	isOpen  func() bool
	onMoved func()
}

// closeIfMoved takes the addresses of a successful lookup. A failed lookup proves no move, not even with "no such
// name": Go also says that if only the query with the right search domain timed out.
func (c unconfirmedConn) closeIfMoved(ips []net.IPAddr) {
	if !containsIP(ips, c.ip) && c.isOpen() {
		c.onMoved()
	}
}

// recheck repeats the lookup of a name, until one succeeds or its unconfirmed connections have closed. All connections
// of the name share these lookups.
func (c *nameCache) recheck(host string, query lookupFunc, conn unconfirmedConn) {
	c.mu.Lock()
	defer c.mu.Unlock()

	others, isRepeating := c.unconfirmed[host]
	c.unconfirmed[host] = append(others, conn)
	if !isRepeating {
		go c.repeatLookup(host, query)
	}
}

func (c *nameCache) repeatLookup(host string, query lookupFunc) {
	for {
		time.Sleep(recheckInterval)
		if !c.keepOpenConns(host) {
			return
		}

		// A connection that is made during this lookup is judged by it too, as by the lookup of its own dial.
		l := c.joinLookup(host, query)
		<-l.finished.Done()
		if l.err == nil {
			for _, conn := range c.takeUnconfirmed(host) {
				conn.closeIfMoved(l.ips)
			}
			return
		}
	}
}

// keepOpenConns forgets the unconfirmed connections that have closed, and reports whether any remain.
func (c *nameCache) keepOpenConns(host string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	open := slices.DeleteFunc(c.unconfirmed[host], func(conn unconfirmedConn) bool { return !conn.isOpen() })
	if len(open) == 0 {
		delete(c.unconfirmed, host)
		return false
	}
	c.unconfirmed[host] = open
	return true
}

func (c *nameCache) takeUnconfirmed(host string) []unconfirmedConn {
	c.mu.Lock()
	defer c.mu.Unlock()

	all := c.unconfirmed[host]
	delete(c.unconfirmed, host)
	return all
}

// isSocketOpen reports whether Close has not been called.
func isSocketOpen(conn net.Conn) bool {
	socket, isSocket := conn.(syscall.Conn)
	if !isSocket {
		return false
	}
	raw, err := socket.SyscallConn()
	return err == nil && raw.Control(func(uintptr) {}) == nil
}
