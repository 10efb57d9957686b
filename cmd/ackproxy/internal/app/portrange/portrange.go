// Package portrange chooses the ports of commands that start their own brokers and proxies.
package portrange

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/internal/settings"
)

// Usage describes the flag that sets a Range.
const Usage = "listen only on the ports `FIRST-LAST`, as in 20000-20099"

// Range is the value of a flag. The zero Range allows every port.
type Range struct {
	first, last int
	// cursor walks through the range, so that a port is used again as late as possible: a client of an earlier listener
	// may still try to connect to it.
	cursor *atomic.Int64
}

// Set implements pflag.Value.
func (r *Range) Set(text string) error {
	from, to, _ := strings.Cut(text, "-")
	first, badFirst := strconv.ParseUint(strings.TrimSpace(from), 10, 16)
	last, badLast := strconv.ParseUint(strings.TrimSpace(to), 10, 16)
	if badFirst != nil || badLast != nil || first == 0 || first > last {
		return errors.New("write the first and the last port, from 1 to 65535, as in 20000-20099")
	}
	*r = Range{first: int(first), last: int(last), cursor: new(atomic.Int64)}
	r.cursor.Store(rand.Int64N(int64(r.size()))) // commands that share a range rarely want the same port
	return nil
}

// String implements pflag.Value.
func (r *Range) String() string {
	if !r.Limited() {
		return ""
	}
	return fmt.Sprintf("%d-%d", r.first, r.last)
}

// Type implements pflag.Value.
func (*Range) Type() string { return "range" }

// Limited reports whether a range was set.
func (r *Range) Limited() bool { return r.first != 0 }

func (r *Range) size() int { return r.last - r.first + 1 }

// Allows reports whether the port of an address is in the range.
func (r *Range) Allows(address string) bool {
	_, text, _ := net.SplitHostPort(address)
	port, _ := strconv.Atoi(text)
	return !r.Limited() || (r.first <= port && port <= r.last)
}

// Require returns an error if the range has fewer ports than needed.
func (r *Range) Require(needed int) error {
	if r.Limited() && r.size() < needed {
		return fmt.Errorf("--ports: %d ports are needed, and %s has %d", needed, r, r.size())
	}
	return nil
}

// Listen binds a free port of the range on the loopback address.
func (r *Range) Listen() (net.Listener, error) {
	if !r.Limited() {
		return net.Listen("tcp", "127.0.0.1:0")
	}

	var err error
	for range r.size() {
		port := r.first + int(r.cursor.Add(1))%r.size()
		var listener net.Listener
		listener, err = net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(port)))
		if err == nil {
			return listener, nil
		}
	}
	return nil, fmt.Errorf("--ports: no port of %s is free (%w): name a wider range", r, err)
}

// Assign gives a proxy free ports for its bootstrap listener and for each broker. brokers has their addresses by node
// id. The proxy binds all ports when it is created. Until then, another program can take one.
func (r *Range) Assign(c *config.Config, brokers map[int32]string) error {
	if !r.Limited() {
		return nil
	}

	bootstrap, err := r.Listen()
	if err != nil {
		return err
	}
	defer bootstrap.Close()

	c.Listen.Bootstrap = config.ListenAddr(bootstrap.Addr().String())
	c.Listen.BrokerPorts.Nodes = map[int32]settings.Port{}
	c.Upstream.Nodes = map[int32]settings.HostPort{}
	for id, address := range brokers {
		listener, err := r.Listen()
		if err != nil {
			return err
		}
		defer listener.Close() // only at the end, or the next broker could get the same port
		c.Listen.BrokerPorts.Nodes[id] = settings.Port(listener.Addr().(*net.TCPAddr).Port)
		c.Upstream.Nodes[id] = settings.HostPort(address)
	}

	return nil
}
