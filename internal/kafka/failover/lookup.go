package failover

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

const (
	// maxAddressAge limits the use of an address without verified TLS, because another host can take it over.
	maxAddressAge = 5 * time.Minute
	maxHostNames  = 1024
	// lookupTimeout only ends a resolver that hangs. The timeouts in resolv.conf usually end a lookup much sooner.
	lookupTimeout = 2 * time.Minute
	// slowLookup is the duration from which a lookup is worth a warning.
	slowLookup = time.Second
)

// hostNames belongs to the process, so that the proxy and its own clients share their lookups.
var hostNames = newNameCache()

// nameCache remembers the IP addresses of host names. Go caches no lookups, and waits 5 s for each silent name server.
type nameCache struct {
	mu sync.Mutex
	// results has only names that exist, so that a client's invented broker ids cannot displace the brokers.
	results *simplelru.LRU[string, lookupResult]
	pending map[string]*lookup
	waits   []period // see waitedSince

	unconfirmed map[string][]unconfirmedConn // a name has an entry while repeatLookup runs for it
}

// lookupResult is what DNS has last said about a name.
type lookupResult struct {
	ips         []net.IPAddr
	confirmedAt time.Time
	hasMoved    bool          // an address of the result before this one is gone
	duration    time.Duration // of the latest lookup
	err         error         // of the latest lookup
}

// lookup outlives the dial that began it, so that a late response serves the next dial.
type lookup struct {
	startedAt  time.Time
	blocksDial bool            // guarded by nameCache.mu
	finished   context.Context // done once ips and err are valid
	ips        []net.IPAddr
	err        error
}

type lookupFunc func(ctx context.Context, host string) ([]net.IPAddr, error)

func newNameCache() *nameCache {
	results, _ := simplelru.NewLRU[string, lookupResult](maxHostNames, nil) // fails only for a size below 1
	return &nameCache{results: results, pending: map[string]*lookup{}, unconfirmed: map[string][]unconfirmedConn{}}
}

// joinLookup returns the pending lookup of a name, or starts one.
func (c *nameCache) joinLookup(host string, query lookupFunc) *lookup {
	c.mu.Lock()
	defer c.mu.Unlock()
	if l := c.pending[host]; l != nil {
		return l
	}

	finished, finish := context.WithCancel(context.Background())
	l := &lookup{startedAt: time.Now(), finished: finished}
	c.pending[host] = l
	go func() {
		defer finish()
		ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
		defer cancel()
		l.ips, l.err = query(ctx, host)
		c.storeResult(host, l)
	}()
	return l
}

func (c *nameCache) storeResult(host string, l *lookup) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.pending, host)

	result, isKnown := c.results.Peek(host)
	result.duration = time.Since(l.startedAt)
	result.err = l.err
	switch {
	case l.err == nil:
		result.hasMoved = len(withoutIPs(result.ips, l.ips)) > 0
		result.ips = l.ips
		result.confirmedAt = time.Now()
		c.results.Add(host, result)
		c.waits = addWait(c.waits, l)
	case isNoSuchName(l.err):
		c.results.Remove(host)
	case isKnown:
		c.results.Add(host, result)
	}
}

// previousResult returns the addresses that may stand in for a late or failed lookup.
func (c *nameCache) previousResult(host string, verifiesTLS bool) (result lookupResult, isUsable bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	result, isKnown := c.results.Get(host)
	return result, isKnown && (verifiesTLS || time.Since(result.confirmedAt) <= maxAddressAge)
}

// awaitLookup is for a dial that cannot go on without the response.
func (c *nameCache) awaitLookup(ctx context.Context, host string, l *lookup) ([]net.IPAddr, error) {
	c.mu.Lock()
	l.blocksDial = true
	c.mu.Unlock()

	select {
	case <-l.finished.Done():
		return l.ips, l.err
	case <-ctx.Done():
		return nil, &net.DNSError{Name: host, Err: "no response yet", UnwrapErr: ctx.Err(), IsTimeout: true}
	}
}

// DNSProblem returns an error if DNS is slow for the host of an address, or fails although it has known the host.
func DNSProblem(address string) error {
	host, _, _ := net.SplitHostPort(address)
	return hostNames.describeProblem(host)
}

func (c *nameCache) describeProblem(host string) error {
	const precision = 100 * time.Millisecond
	c.mu.Lock()
	defer c.mu.Unlock()

	result, _ := c.results.Peek(host)
	pending := c.pending[host]
	switch {
	case result.err != nil:
		return fmt.Errorf("DNS fails: %w", result.err)
	case result.duration >= slowLookup:
		return fmt.Errorf("DNS took %v to resolve %s", result.duration.Round(precision), host)
	case pending != nil && time.Since(pending.startedAt) >= slowLookup:
		return fmt.Errorf("DNS has not resolved %s after %v", host, time.Since(pending.startedAt).Round(precision))
	}
	return nil
}

func isNoSuchName(err error) bool {
	cause, ok := errors.AsType[*net.DNSError](err)
	return ok && cause.IsNotFound
}

func containsIP(ips []net.IPAddr, ip net.IP) bool {
	return slices.ContainsFunc(ips, func(other net.IPAddr) bool { return other.IP.Equal(ip) })
}

func withoutIPs(ips, omitted []net.IPAddr) []net.IPAddr {
	return slices.DeleteFunc(slices.Clone(ips), func(ip net.IPAddr) bool { return containsIP(omitted, ip.IP) })
}
