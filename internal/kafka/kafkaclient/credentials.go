package kafkaclient

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptrace"
	"sync"
	"time"
)

const (
	// fetchWait is how long authentications wait for one request to a source of credentials. The next authentication
	// makes a new one.
	fetchWait = 5 * time.Second
	// fetchTimeout ends a request. Until then, a late response still serves later authentications.
	fetchTimeout = time.Minute
	// maxFetches limits the requests that cannot be ended, such as reads from a file system that hangs.
	maxFetches = 32
	// forever is the lifetime of credentials that name no end.
	forever = 100 * 365 * 24 * time.Hour
)

var errFetchTimeout = fmt.Errorf("no answer within %v", fetchWait)

// credential is what a source has given. With zero times, it serves only the authentications that have waited for it.
type credential[T any] struct {
	value     T
	renewAt   time.Time // from then on, the source is asked again
	expiresAt time.Time // until then, the value is used if the source fails
}

// credentialCache stands between authentications and a source of credentials that may hang, fail or change. The caches
// of the libraries make all authentications wait for one request, and keep credentials that brokers refuse.
type credentialCache[T any] struct {
	fetch func(context.Context) (credential[T], error)

	mu     sync.Mutex
	cached credential[T]
	// the time of the first authentication since the last successful one; zero if there is none
	unconfirmedSince time.Time
	pending          *fetchResult[T] // the request that authentications wait for; nil if there is none
	runningFetches   int
}

// fetchResult is the result of one request. value and err are valid once done is closed.
type fetchResult[T any] struct {
	deadline time.Time // guarded by credentialCache.mu
	done     chan struct{}
	value    T
	err      error
}

// getOrFetch returns the credentials for an authentication, within fetchWait and the time of DNS lookups.
func (c *credentialCache[T]) getOrFetch(ctx context.Context) (value T, err error) {
	if result := c.startFetchIfStale(); result != nil {
		err = c.awaitFetch(ctx, result)
		if err == nil {
			return result.value, nil
		}
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	if err == nil || time.Now().Before(c.cached.expiresAt) {
		return c.cached.value, nil
	}
	return value, err
}

func (c *credentialCache[T]) awaitFetch(ctx context.Context, result *fetchResult[T]) error {
	for {
		c.mu.Lock()
		remaining := time.Until(result.deadline)
		c.mu.Unlock()

		select {
		case <-result.done:
			return result.err
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(min(remaining, fetchWait)):
			if remaining <= 0 {
				return errFetchTimeout
			}
		}
	}
}

// extendWaitDuringLookups keeps slow DNS from failing an authentication that has no valid credentials to fall back on.
func (c *credentialCache[T]) extendWaitDuringLookups(ctx context.Context, result *fetchResult[T]) context.Context {
	waitFor := func(d time.Duration) {
		c.mu.Lock()
		defer c.mu.Unlock()
		if !time.Now().Before(c.cached.expiresAt) {
			result.deadline = time.Now().Add(d)
		}
	}
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		DNSStart: func(httptrace.DNSStartInfo) { waitFor(fetchTimeout) },
		DNSDone:  func(httptrace.DNSDoneInfo) { waitFor(fetchWait) },
	})
}

// markAccepted records that a broker has accepted an authentication. The Kafka client does not report a refusal, so
// credentials are renewed when this is overdue.
func (c *credentialCache[T]) markAccepted() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unconfirmedSince = time.Time{}
}

// startFetchIfStale returns the request to wait for, or nil if the cached credentials are good.
func (c *credentialCache[T]) startFetchIfStale() *fetchResult[T] {
	c.mu.Lock()
	defer c.mu.Unlock()

	now := time.Now()
	if c.unconfirmedSince.IsZero() {
		c.unconfirmedSince = now
	}
	if now.Before(c.cached.renewAt) && now.Sub(c.unconfirmedSince) < fetchWait {
		return nil
	}

	if c.pending == nil || (!now.Before(c.pending.deadline) && c.runningFetches < maxFetches) {
		c.pending = &fetchResult[T]{deadline: now.Add(fetchWait), done: make(chan struct{})}
		c.runningFetches++
		go c.fetchAndStore(c.pending)
	}
	return c.pending
}

func (c *credentialCache[T]) fetchAndStore(result *fetchResult[T]) {
	ctx, cancel := context.WithTimeout(context.Background(), fetchTimeout)
	defer cancel()

	fetched, err := c.fetch(c.extendWaitDuringLookups(ctx, result))

	c.mu.Lock()
	defer c.mu.Unlock()

	c.runningFetches--
	latest := c.pending == result
	if latest {
		c.pending = nil
	}
	if err == nil && (latest || fetched.expiresAt.After(c.cached.expiresAt)) {
		c.cached = fetched
		c.unconfirmedSince = time.Now()
	}

	result.value = fetched.value
	result.err = err
	close(result.done)
}

// newSecretFileReader returns a function that reads the file of the setting NAME_file for an authentication. It reads
// the file once, so that an error shows before the first connection. While the file is gone or empty, its last content
// serves: the kubelet empties the volume of an optional Secret that is being replaced. Whether that is still valid, the
// broker decides.
func newSecretFileReader(name, path string) (func(context.Context) (string, error), error) {
	cache := &credentialCache[string]{fetch: func(context.Context) (credential[string], error) {
		secret, err := readSecret(name, path)
		return credential[string]{value: secret, expiresAt: time.Now().Add(forever)}, err
	}}

	read := func(ctx context.Context) (string, error) {
		secret, err := cache.getOrFetch(ctx)
		if errors.Is(err, errFetchTimeout) {
			err = unreadableSecretError(name, err)
		}
		return secret, err
	}

	_, err := read(context.Background())
	return read, err
}
