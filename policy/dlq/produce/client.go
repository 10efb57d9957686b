package produce

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
)

const renewPause = time.Second // shortest time between two replacements of a client

// producer wraps a Kafka client, and replaces it when it can no longer be used. A client whose producer id was refused never recovers. A topic that was deleted and created again is similar: the client must purge it.
type producer struct {
	make  func() (*kgo.Client, error)
	run   func(f func()) bool // runs f in the background; see Options.Run
	drops dropWatch

	mu     sync.Mutex
	client *kgo.Client // nil before its first use, because even an unused client refreshes its metadata
	made   time.Time
	anew   *lru.Cache[string, int] // how often the client had to purge each topic
}

func newProducer(run func(f func()) bool, opts ...kgo.Opt) (*producer, error) {
	p := &producer{run: run, made: time.Now()}
	opts = append(slices.Clone(opts), kgo.WithHooks(&p.drops))
	p.make = func() (*kgo.Client, error) { return kgo.NewClient(opts...) }
	p.anew, _ = lru.New[string, int](topicsMade)
	if err := kgo.ValidateOpts(opts...); err != nil {
		return nil, fmt.Errorf("a client for dead letters: %w", err)
	}
	return p, nil
}

func (p *producer) get() *kgo.Client {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.clientLocked()
}

func (p *producer) clientLocked() *kgo.Client {
	if p.client == nil {
		p.client, _ = p.make() // newProducer has validated the options
	}
	return p.client
}

func (p *producer) isStarted() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.client != nil
}

// produce produces a record. done is called exactly once, and never on the calling goroutine before produce returns.
func (p *producer) produce(ctx context.Context, r *kgo.Record, done func(error)) {
	client, times := p.use(r.Topic)
	client.TryProduce(ctx, r, func(_ *kgo.Record, err error) {
		switch {
		case useless(err):
			p.renew(client)
		case errors.Is(err, kerr.UnknownTopicID), errors.Is(err, kerr.UnknownTopicOrPartition):
			p.forget(client, r.Topic, times)
		}
		done(kafkaclient.ExplainProduce(err))
	})
}

// use returns the client, and how often it had to purge the topic.
func (p *producer) use(topic string) (*kgo.Client, int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	times, _ := p.anew.Get(topic)
	return p.clientLocked(), times
}

// forget makes a client drop its state for a topic that is missing or has a new id. Otherwise the client would keep asking for the old id, and never learn the new one. Everything under way to the topic fails. purgeCount is from clientAndPurgeCount: if it has changed, the client has already purged the topic since then.
func (p *producer) forget(client *kgo.Client, topic string, times int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now, _ := p.anew.Get(topic); p.client != client || now != times {
		return
	}
	p.anew.Add(topic, times+1)
	p.run(func() { client.PurgeTopicsFromProducing(topic) }) // in the background, because it waits for metadata
}

// useless reports whether an error concerns the client's producer id, and not the record.
func useless(err error) bool {
	return slices.ContainsFunc([]error{kerr.ClusterAuthorizationFailed, kerr.InvalidProducerEpoch, kerr.ProducerFenced, kerr.UnknownProducerID,
		kerr.OutOfOrderSequenceNumber, kerr.InvalidProducerIDMapping}, func(one error) bool { return errors.Is(err, one) })
}

// renew replaces a client. Everything that the old one has under way fails, and goes to the spool.
func (p *producer) renew(old *kgo.Client) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.client != old || time.Since(p.made) < renewPause {
		return
	}
	client, err := p.make()
	if err != nil {
		return // keep the old one
	}
	if !p.run(old.Close) { // the policy is closing, and closes the old client itself
		client.Close()
		return
	}
	p.client = client
	p.made = time.Now()
}

// close also creates a client that was never used, so that a late dead letter finds it closed.
func (p *producer) close() { p.get().Close() }
