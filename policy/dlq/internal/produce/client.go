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

const minClientReplaceInterval = time.Second // shortest time between two replacements of a client

// producer wraps a Kafka client, and replaces it when it can no longer be used. A client whose producer id was refused
// never recovers. A topic that was deleted and created again is similar: the client must purge it.
type producer struct {
	newClient func() (*kgo.Client, error)
	run       func(f func()) bool // runs f in the background; see Options.Run
	drops     dropWatch

	mu          sync.Mutex
	client      *kgo.Client // nil before its first use, because even an unused client refreshes its metadata
	createdAt   time.Time
	purgeCounts *lru.Cache[string, int] // how often the client had to purge each topic
}

func newProducer(run func(f func()) bool, opts ...kgo.Opt) (*producer, error) {
	p := &producer{run: run, createdAt: time.Now()}
	opts = append(slices.Clone(opts), kgo.WithHooks(&p.drops))
	p.newClient = func() (*kgo.Client, error) { return kgo.NewClient(opts...) }
	p.purgeCounts, _ = lru.New[string, int](maxTrackedTopics)
	if err := kgo.ValidateOpts(opts...); err != nil {
		return nil, fmt.Errorf("a client for dead letters: %w", err)
	}
	return p, nil
}

func (p *producer) getOrCreateClient() *kgo.Client {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.getOrCreateClientLocked()
}

func (p *producer) getOrCreateClientLocked() *kgo.Client {
	if p.client == nil {
		p.client, _ = p.newClient() // newProducer has validated the options
	}
	return p.client
}

func (p *producer) isStarted() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.client != nil
}

// produceAsync produces a record. done is called exactly once, and never on the calling goroutine before produce
// returns.
func (p *producer) produceAsync(ctx context.Context, r *kgo.Record, done func(error)) {
	client, purgeCount := p.clientAndPurgeCount(r.Topic)
	client.TryProduce(ctx, r, func(_ *kgo.Record, err error) {
		switch {
		case isProducerIDError(err):
			p.replaceClient(client)
		case errors.Is(err, kerr.UnknownTopicID), errors.Is(err, kerr.UnknownTopicOrPartition):
			p.purgeTopic(client, r.Topic, purgeCount)
		}
		done(kafkaclient.ExplainProduce(err))
	})
}

// clientAndPurgeCount returns the client, and how often it had to purge the topic.
func (p *producer) clientAndPurgeCount(topic string) (*kgo.Client, int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	purgeCount, _ := p.purgeCounts.Get(topic)
	return p.getOrCreateClientLocked(), purgeCount
}

// purgeTopic makes a client drop its state for a topic that is missing or has a new id. Otherwise the client would keep
// asking for the old id, and never learn the new one. Everything under way to the topic fails. purgeCount is from
// clientAndPurgeCount: if it has changed, the client has already purged the topic since then.
func (p *producer) purgeTopic(client *kgo.Client, topic string, purgeCount int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now, _ := p.purgeCounts.Get(topic); p.client != client || now != purgeCount {
		return
	}
	p.purgeCounts.Add(topic, purgeCount+1)
	p.run(func() { client.PurgeTopicsFromProducing(topic) }) // in the background, because it waits for metadata
}

// isProducerIDError reports whether an error concerns the client's producer id, and not the record.
func isProducerIDError(err error) bool {
	return slices.ContainsFunc([]error{kerr.ClusterAuthorizationFailed, kerr.InvalidProducerEpoch, kerr.ProducerFenced,
		kerr.UnknownProducerID,
		kerr.OutOfOrderSequenceNumber, kerr.InvalidProducerIDMapping}, func(one error) bool {
		return errors.Is(err, one)
	})
}

// replaceClient replaces a client. Everything that the old one has under way fails, and goes to the spool.
func (p *producer) replaceClient(old *kgo.Client) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.client != old || time.Since(p.createdAt) < minClientReplaceInterval {
		return
	}

	client, err := p.newClient()
	if err != nil {
		return // keep the old one
	}
	if !p.run(old.Close) { // the policy is closing, and closes the old client itself
		client.Close()
		return
	}

	p.client = client
	p.createdAt = time.Now()
}

// close also creates a client that was never used, so that a late dead letter finds it closed.
func (p *producer) close() { p.getOrCreateClient().Close() }
