package app

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/kafka/failover"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
)

const (
	probeTimeout  = 5 * time.Second
	probeInterval = time.Minute
)

// saslProbe finds out whether the brokers require SASL. The audit needs that for a flood that comes before any member.
type saslProbe struct {
	upstream *kafkaclient.Upstream

	mu        sync.Mutex
	queriedAt time.Time
	required  bool
}

// isSASLRequired returns the latest result, and queries a broker in the background if that is old.
func (p *saslProbe) isSASLRequired() bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	if time.Since(p.queriedAt) > probeInterval {
		p.queriedAt = time.Now()
		go func() {
			required := p.queryBroker()
			p.mu.Lock()
			defer p.mu.Unlock()
			p.required = required
		}()
	}
	return p.required
}

// queryBroker sends a request without credentials.
func (p *saslProbe) queryBroker() (required bool) {
	cluster := kafkaclient.Cluster{}.Resolve(p.upstream)
	options, err := cluster.Options("ackproxy-audit")
	if err != nil {
		return false
	}

	client, err := kgo.NewClient(options...)
	if err != nil {
		return false
	}
	defer client.Close()

	ctx, cancel := failover.WithTimeout(context.Background(), probeTimeout)
	defer cancel()

	_, err = kafkaclient.Metadata(ctx, client.SeedBrokers()[0])
	refused, ok := errors.AsType[*kafkaclient.SecurityError](err)
	return ok && refused.NeedsSASL
}
