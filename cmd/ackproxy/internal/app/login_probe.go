package app

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/kafkaclient"
)

const (
	probeTimeout = 5 * time.Second
	probeEvery   = time.Minute
)

// loginProbe finds out whether the brokers require SASL. The audit needs that for a flood that comes before any member.
type loginProbe struct {
	upstream *kafkaclient.Upstream

	mu       sync.Mutex
	asked    time.Time
	required bool
}

// requiresLogin returns the latest answer, and asks in the background if that is old.
func (p *loginProbe) requiresLogin() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Since(p.asked) > probeEvery {
		p.asked = time.Now()
		go func() {
			required := p.ask()
			p.mu.Lock()
			defer p.mu.Unlock()
			p.required = required
		}()
	}
	return p.required
}

// ask offers a mechanism that does not exist, which a listener with SASL refuses as such. Some other brokers do so without
// requiring a login, so a request without one must also fail.
func (p *loginProbe) ask() (required bool) {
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
	for _, broker := range client.SeedBrokers() {
		request := kmsg.NewPtrSASLHandshakeRequest()
		request.Mechanism = "ACKPROXY-PROBE"
		ctx, cancel := context.WithTimeout(context.Background(), probeTimeout)
		answer, err := request.RequestWith(ctx, broker)
		defer cancel()
		if err != nil {
			continue
		}
		if answer.ErrorCode != kerr.UnsupportedSaslMechanism.Code {
			return false
		}
		for range 2 { // the first may meet the connection that the refusal has closed
			if _, err := broker.Request(ctx, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}); err == nil {
				return false
			}
		}
		return ctx.Err() == nil
	}
	return false
}
