// Package kafkaread reads ranges of Kafka partitions for commands. Start with Client and Cursor.
//
// A reader must work on a cluster as it is: with quotas, slow links, moving leaders, and records and topics that
// vanish. So nothing here limits how long a read takes. Time-outs count from the last progress.
package kafkaread

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/kafka/failover"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/util/contexts"
)

const (
	// Timeout is how long a cluster may fail, or send nothing, before a reader gives up. It is the default of
	// request.timeout.ms in Kafka's own clients.
	Timeout = 30 * time.Second
	// QuotaTimeout replaces Timeout while a broker says that a quota holds the reader back. Brokers measure quotas over
	// 11 seconds by default. The limit is needed because a batch that is larger than such a window never passes.
	QuotaTimeout = 5 * time.Minute

	retryPause = 100 * time.Millisecond
)

// Client is a Kafka client for readers. It is safe for concurrent use.
type Client struct {
	*kgo.Client

	options      []kgo.Opt
	timeout      time.Duration
	quota        *throttleHook
	hasConnected atomic.Bool // a request has succeeded, so the addresses and the credentials are right

	fetchBytes atomic.Int32 // the fewest bytes that a cursor has decompressed to unpackBytes
}

// NewClient returns a client. It does not connect yet. connection has the addresses, TLS and credentials, and more has
// the options for this client alone. The caller must call Close.
func NewClient(connection []kgo.Opt, more ...kgo.Opt) (*Client, error) {
	return newClient(Timeout, connection, more...)
}

func newClient(timeout time.Duration, connection []kgo.Opt, more ...kgo.Opt) (*Client, error) {
	dial, err := kafkaclient.DialerOf(connection)
	if err != nil {
		return nil, err
	}

	c := &Client{timeout: timeout, quota: new(throttleHook)}
	c.fetchBytes.Store(math.MaxInt32)
	c.options = slices.Concat(connection, []kgo.Opt{
		kgo.DialTLSConfig(nil), // dial does that now
		kgo.Dialer(withIdleTimeout(dial)),
		kgo.RequestTimeoutOverhead(timeout),
		kgo.WithHooks(c.quota),
		kgo.MaxDecompressBatchBytes(maxDecompressedBytes()),
	})

	c.Client, err = kgo.NewClient(slices.Concat(c.options, more)...)
	if err != nil {
		return nil, err
	}
	return c, nil
}

// Options returns the options for a further client of the same reader, such as a consumer. It gets the same time-outs,
// and Throttled covers it.
func (c *Client) Options() []kgo.Opt { return slices.Clone(c.options) }

// Throttled reports whether a quota holds the reader back now, or did so a moment ago.
func (c *Client) Throttled() bool {
	const gap = 2 * time.Second // covers the request between two delays
	until := c.quota.until.Load()
	return until != nil && time.Since(*until) < gap
}

// hasStalledSince reports whether a reader should give up, if it made its last progress at this time.
func (c *Client) hasStalledSince(lastProgress time.Time) bool {
	until := c.quota.until.Load()
	if until != nil && until.After(lastProgress) {
		return time.Since(*until) > c.timeout || time.Since(lastProgress) > QuotaTimeout
	}
	return time.Since(lastProgress) > c.timeout+failover.DNSWaitSince(lastProgress)
}

// Retry repeats a request until it succeeds, fails in a way that will not pass, or has failed for Timeout.
func (c *Client) Retry(ctx context.Context, request func() error) error {
	began := time.Now()
	for {
		err := request()
		if err == nil {
			c.hasConnected.Store(true)
			return nil
		}
		if !c.isRetriable(err) || c.hasStalledSince(began) {
			return err
		}
		if err := contexts.Sleep(ctx, retryPause); err != nil {
			return err
		}
	}
}

// isRetriable reports whether a later attempt may succeed. A network error at the first contact is more likely a wrong
// address than an outage, and the user should hear of it at once.
func (c *Client) isRetriable(err error) bool {
	if _, final := errors.AsType[permanentError](err); final || errors.Is(err, kgo.ErrClientClosed) {
		return false
	}
	if coded, ok := errors.AsType[*kerr.Error](err); ok {
		return coded.Retriable
	}
	return c.hasConnected.Load()
}

// permanentError is an error after which Retry does not try again.
type permanentError struct{ error }

// Unwrap returns the cause.
func (e permanentError) Unwrap() error { return e.error }

// throttleHook records until when brokers have asked the reader to wait. The Kafka client does the waiting.
type throttleHook struct{ until atomic.Pointer[time.Time] }

// OnBrokerThrottle implements kgo.HookBrokerThrottle.
func (h *throttleHook) OnBrokerThrottle(_ kgo.BrokerMetadata, delay time.Duration, _ bool) {
	until := time.Now().Add(delay)
	if before := h.until.Load(); before == nil || until.After(*before) {
		h.until.Store(&until)
	}
}
