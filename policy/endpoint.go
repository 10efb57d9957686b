package policy

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"
)

// EndpointPolicy decides which addresses clients get for the brokers. It is called once for each connection, before the
// first request whose response contains addresses is forwarded. It is called again when the client's identity or the
// brokers change. The time that it takes adds to the latency of that request.
//
// It cannot lead clients past the proxy: a table with a broker's own address is refused. Brokers that a table does not
// name keep their normal addresses. So do all brokers if the policy returns an error, panics, or misses its deadline.
type EndpointPolicy interface {
	// Name identifies the policy in logs and metrics.
	Name() string
	// Traits says whether Endpoints may block, and for how long. The result must never change.
	Traits() Traits
	// Endpoints returns the table for a client. It must not change or keep its arguments, and must return when ctx
	// ends. Many connections call it at the same time.
	Endpoints(ctx context.Context, c *Client, nodes []Node) (Table, error)
}

// Client is the client of a connection.
type Client struct {
	Conn      *Conn
	Principal Principal
	ClientID  string // for an endpoint policy: from the first request whose response has addresses; empty if null
	Software  string // software name and version from ApiVersions; empty if unknown
}

// Node is a known broker. Host and Port are what clients get without a policy.
type Node struct {
	ID       int32
	Host     string
	Port     int32
	Upstream string // where the proxy finds the broker, host:port; clients must never get this address
}

// Table says which addresses clients get for the brokers. These must lead to the proxy's own listeners. The zero
// Table changes nothing.
type Table struct {
	Nodes map[int32]Endpoint
	// Host is the host for all brokers that are not in Nodes, including brokers that are not known yet. "{id}" is
	// replaced by the broker's id. Empty: as without the policy.
	Host string
	// PortBase plus the broker's id is the port for the same brokers. 0: as without the policy. If the result is not a
	// valid port, the broker keeps its normal address.
	PortBase int32
}

// Endpoint is an address that clients get.
type Endpoint struct {
	Host string
	Port int32
}

// String returns host:port.
func (e Endpoint) String() string { return net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port))) }

// Of returns the address of a broker, and whether it comes from the table. fallback is the address that clients get
// without the table.
func (t *Table) Of(id int32, fallback Endpoint) (Endpoint, bool) {
	if e, ok := t.Nodes[id]; ok {
		return e, true
	}

	e := fallback
	fromTable := false
	if t.Host != "" {
		e.Host = strings.ReplaceAll(t.Host, "{id}", strconv.Itoa(int(id)))
		fromTable = true
	}

	if t.PortBase != 0 {
		port := int64(t.PortBase) + int64(id)
		if port < 1 || port > 65535 {
			return fallback, false
		}
		e.Port = int32(port)
		fromTable = true
	}
	return e, fromTable
}

// Check returns an error if the table is not valid for any client.
func (t *Table) Check() error {
	if t.Host != "" && !isValidHost(strings.ReplaceAll(t.Host, "{id}", "1")) {
		return fmt.Errorf("%.100q is not a host", t.Host)
	}
	if t.PortBase < 0 || t.PortBase > 65535 {
		return fmt.Errorf("the ports begin at %d", t.PortBase)
	}

	for id, e := range t.Nodes {
		if !isValidHost(e.Host) || e.Port < 1 || e.Port > 65535 {
			return fmt.Errorf("node %d is at %.100q, port %d", id, e.Host, e.Port)
		}
	}
	return nil
}

// isValidHost reports whether s is a host name or an IP address that clients could connect to.
func isValidHost(s string) bool {
	if s == "" || len(s) > 255 {
		return false
	}
	if ip := net.ParseIP(s); ip != nil {
		return !ip.IsUnspecified()
	}

	for _, c := range []byte(s) {
		isAlphanumeric := (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9')
		isSeparator := c == '-' || c == '_' || c == '.'
		if !isAlphanumeric && !isSeparator {
			return false
		}
	}
	return true
}

// EndpointMember is an endpoint policy with its configuration. If there are several policies, the first table that has
// an address for a broker decides.
type EndpointMember struct {
	Policy  EndpointPolicy
	Timeout time.Duration // for a policy that waits; 0 means the policy's own budget, or DefaultBudget
}

// Ask calls the policy, with a deadline if the policy waits. It returns an error if the policy panics, or if Check
// refuses the table.
func (m *EndpointMember) Ask(ctx context.Context, c *Client, nodes []Node) (t Table, err error) {
	defer func() {
		if p := recover(); p != nil {
			t, err = Table{}, fmt.Errorf("panic: %v (%s)", p, formatPanicStack())
		}
	}()

	if traits := m.Policy.Traits(); traits.Waits {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, cmp.Or(m.Timeout, traits.Budget, DefaultBudget))
		defer cancel()
	}

	t, err = m.Policy.Endpoints(ctx, c, nodes)
	if err == nil {
		err = t.Check()
	}
	if err != nil {
		return Table{}, err
	}
	return t, nil
}
