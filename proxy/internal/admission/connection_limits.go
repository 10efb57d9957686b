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
	return &connectionLimiter{
		limits:     limits,
		rate:       rate.NewLimiter(rate.Limit(limits.PerSecond), limits.PerSecond),
		addresses:  map[netip.Addr]int{},
		principals: map[string]int{},
	}
}

// Permit is what one connection counts against. It is nil without limits.
type Permit struct {
	limiter   *connectionLimiter
	address   netip.Addr
	principal string
}

// acquirePermit counts a new connection. The caller must release the permit.
func (l *connectionLimiter) acquirePermit(address netip.Addr) (*Permit, error) {
	if l == nil {
		return nil, nil
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	switch {
	case isAtLimit(l.addresses[address], l.limits.PerAddress):
		return nil, ErrAddressLimit
	case isAtLimit(l.total, l.limits.Total):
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
		if isAtLimit(l.principals[name], l.limits.PerPrincipal) {
			return fmt.Errorf("%q has %w", name, ErrPrincipalLimit)
		}
		l.principals[name]++
	}

	decrementOrDelete(l.principals, p.principal)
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
	decrementOrDelete(l.addresses, p.address)
	decrementOrDelete(l.principals, p.principal)
}

func isAtLimit(n, limit int) bool { return limit > 0 && n >= limit }

func decrementOrDelete[K comparable](counts map[K]int, key K) {
	counts[key]--
	if counts[key] <= 0 {
		delete(counts, key)
	}
}

// TrackedEntries returns how many connections, addresses and names the limits keep count of. Tests use it to find
// leaks.
func (c *Controller) TrackedEntries() int {
	l := c.limiter
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.total + len(l.addresses) + len(l.principals)
}
