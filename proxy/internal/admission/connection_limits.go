package admission

import (
	"fmt"
	"net/netip"
	"sync"

	"golang.org/x/time/rate"
)

// Limits limits the connections of clients. A limit of zero is off. proxy.ConnectionLimits describes the fields.
type Limits struct{ Total, PerAddress, PerPrincipal, PerSecond int }

// connectionLimiter counts the open connections.
type connectionLimiter struct {
	limits Limits
	rate   *rate.Limiter

	mu         sync.Mutex
	total      int
	addresses  map[netip.Addr]int
	principals map[string]int
}

// newConnectionLimiter returns nil, which admits everybody, if all limits are off.
func newConnectionLimiter(limits Limits) *connectionLimiter {
	if limits == (Limits{}) {
		return nil
	}
	return &connectionLimiter{limits: limits, rate: rate.NewLimiter(rate.Limit(limits.PerSecond), limits.PerSecond),
		addresses: map[netip.Addr]int{}, principals: map[string]int{}}
}

// Permit is what one connection counts against. It is nil without limits.
type Permit struct {
	limiter   *connectionLimiter
	address   netip.Addr
	principal string
}

// acquire counts a new connection. The caller must release the permit.
func (l *connectionLimiter) acquire(address netip.Addr) (*Permit, error) {
	if l == nil {
		return nil, nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case atLimit(l.addresses[address], l.limits.PerAddress):
		return nil, ErrAddressLimit
	case atLimit(l.total, l.limits.Total):
		return nil, ErrTotalLimit
	case l.limits.PerSecond > 0 && !l.rate.Allow(): // last, so that refused clients do not use up the rate of others
		return nil, ErrRateLimit
	}
	l.total++
	l.addresses[address]++
	return &Permit{limiter: l, address: address}, nil
}

// SetPrincipal counts the connection for a proven name, and no longer for the one before. The empty name has no limit.
func (p *Permit) SetPrincipal(name string) error {
	if p == nil || p.principal == name {
		return nil
	}
	l := p.limiter
	l.mu.Lock()
	defer l.mu.Unlock()
	if name != "" {
		if atLimit(l.principals[name], l.limits.PerPrincipal) {
			return fmt.Errorf("%q has %w", name, ErrPrincipalLimit)
		}
		l.principals[name]++
	}
	decrement(l.principals, p.principal)
	p.principal = name
	return nil
}

// Release stops counting the connection.
func (p *Permit) Release() {
	if p == nil {
		return
	}
	l := p.limiter
	l.mu.Lock()
	defer l.mu.Unlock()
	l.total--
	decrement(l.addresses, p.address)
	decrement(l.principals, p.principal)
}

func atLimit(n, limit int) bool { return limit > 0 && n >= limit }

func decrement[K comparable](counts map[K]int, key K) {
	counts[key]--
	if counts[key] <= 0 {
		delete(counts, key)
	}
}

// Counted returns how many connections, addresses and names the limits keep count of. Tests use it to find leaks.
func (c *Controller) Counted() int {
	l := c.limiter
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.total + len(l.addresses) + len(l.principals)
}
