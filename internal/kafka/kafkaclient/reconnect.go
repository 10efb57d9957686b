package kafkaclient

import (
	"cmp"
	"context"
	"errors"
	"net"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/kafka/failover"
	"github.com/ackproxy/ackproxy/internal/util/backoff"
)

// WithBackoff returns a cluster for long-lived clients, which back off from addresses that keep refusing them. All
// clients with the same Options share that state.
func WithBackoff(c Cluster, urgency *backoff.Urgency) Cluster {
	c.urgency = urgency
	return c
}

// BackoffError is the error of a connection that was not attempted. It reads like the last real failure.
type BackoffError struct{ error }

// Unwrap returns that failure.
func (e BackoffError) Unwrap() error { return e.error }

// persistentFailureDelay is the backoff from which a failure counts as lasting. Until then, the client library's own
// retries apply.
const persistentFailureDelay = 2 * time.Second

// failureTTL ends the backoff of an address that is no longer dialled, as when the client has recovered through
// another.
const failureTTL = 10 * backoff.Max

// reconnectLimiter limits the connections to addresses that keep refusing. It sits in the dialer, because the client
// library retries in goroutines of its own, whose delays nothing could cut short. A nil reconnectLimiter limits
// nothing.
type reconnectLimiter struct {
	monitor *failover.Monitor // for WithAttemptTimeout
	urgency *backoff.Urgency
	// authentication is shared by all addresses that have refused the credentials, so a large cluster gets no more
	// attempts.
	authentication backoff.Backoff

	mu      sync.Mutex
	failing map[string]failure // by the address that the library dials
}

type failure struct {
	err   error
	at    time.Time
	retry *backoff.Backoff
}

func newReconnectLimiter(urgency *backoff.Urgency) *reconnectLimiter {
	return &reconnectLimiter{
		urgency:        urgency,
		authentication: backoff.Backoff{Urgency: urgency},
		failing:        map[string]failure{},
	}
}

// persistentFailure returns the failure of an address, if it has lasted. During a shutdown none counts.
func (r *reconnectLimiter) persistentFailure(address string) (lasting failure, hasLasted bool) {
	if r == nil || r.urgency.SkipsBackoff() {
		return failure{}, false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	f, fails := r.failing[address]
	if fails && time.Since(f.at) > failureTTL {
		delete(r.failing, address)
		return failure{}, false
	}
	return f, fails && f.retry.Delay() >= persistentFailureDelay
}

// checkDialAllowed returns a BackoffError unless an address may be dialled now.
func (r *reconnectLimiter) checkDialAllowed(address string) error {
	if f, lasts := r.persistentFailure(address); lasts && !f.retry.Due() {
		return BackoffError{f.err}
	}
	return nil
}

// OnBrokerConnect implements kgo.HookBrokerConnect. The error also covers authentication.
func (r *reconnectLimiter) OnBrokerConnect(broker kgo.BrokerMetadata, _ time.Duration, _ net.Conn, err error) {
	if err == nil {
		r.recordSuccess(broker, true)
		return
	}

	_, skipped := errors.AsType[BackoffError](err)
	wasCancelled := errors.Is(err, context.Canceled) || errors.Is(err, kgo.ErrClientClosed)
	if skipped || wasCancelled || failover.IsNoResponse(err) {
		return
	}

	// The closed port of a restarting broker burdens nobody, and that broker may be a leader again at any moment.
	dial, isNetwork := errors.AsType[*net.OpError](err)
	if isNetwork && dial.Op == "dial" && brokerHostPort(broker) != anyBroker {
		return
	}
	r.recordFailure(broker, err)
}

// OnBrokerE2E implements kgo.HookBrokerE2E. A service mesh can complete the handshake itself, so only a later response
// proves a broker.
func (r *reconnectLimiter) OnBrokerE2E(broker kgo.BrokerMetadata, key int16, e kgo.BrokerE2E) {
	switch api := kmsg.Key(key); {
	case api == kmsg.ApiVersions, api == kmsg.SASLHandshake, api == kmsg.SASLAuthenticate:
	case e.Err() == nil:
		r.recordSuccess(broker, false)
	case api == kmsg.Metadata && failover.IsHangUp(e.Err()):
		r.recordFailure(broker, e.Err())
	}
}

func (r *reconnectLimiter) recordFailure(broker kgo.BrokerMetadata, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	retry := r.failing[brokerHostPort(broker)].retry
	if isCredentialError(err) {
		retry = &r.authentication
	} else if retry == nil || retry == &r.authentication {
		retry = &backoff.Backoff{Urgency: r.urgency}
	}
	retry.Fail()
	// The library would put its prefix before a BackoffError once more.
	r.failing[brokerHostPort(broker)] = failure{err: WithoutDialPrefix(err), at: time.Now(), retry: retry}
}

// recordSuccess ends a failure of the kind that the success disproves. An old connection still works after a password
// has changed.
func (r *reconnectLimiter) recordSuccess(broker kgo.BrokerMetadata, authenticated bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if len(r.failing) == 0 {
		return
	}

	f, fails := r.failing[brokerHostPort(broker)]
	if !fails || isCredentialError(f.err) != authenticated {
		return
	}
	if f.retry.Delay() >= persistentFailureDelay { // the owner's other retries have waited for this
		cmp.Or(r.urgency.Parent, r.urgency).RetryNow()
	}

	f.retry.Reset()
	delete(r.failing, brokerHostPort(broker))
}

func isCredentialError(err error) bool {
	_, misconfigured := errors.AsType[*SecurityError](err)
	return misconfigured || IsLoginError(err) || errors.Is(err, kerr.UnsupportedSaslMechanism)
}

func brokerHostPort(broker kgo.BrokerMetadata) string {
	return net.JoinHostPort(broker.Host, strconv.Itoa(int(broker.Port)))
}
