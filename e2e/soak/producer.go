package main

import (
	"context"
	"fmt"
	"log"
	"maps"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/kafka"
)

// producer sends records one by one, to the partitions in turn.
type producer struct {
	client *kgo.Client
	cancel context.CancelFunc
	loop   sync.WaitGroup
	began  time.Time
	ended  time.Time

	mu     sync.Mutex
	stored map[client.Record]time.Time
}

func (r *rig) startProducer(ctx context.Context) error {
	// It finds new leaders sooner than any member, so that the members' pauses are their own.
	cl, err := r.cluster.NewClient(kgo.DefaultProduceTopic(topic), kgo.ProducerLinger(0), kgo.MetadataMinAge(250*time.Millisecond), kgo.MetadataMaxAge(2*time.Second),
		kgo.DialTimeout(time.Second), kgo.RequestTimeoutOverhead(time.Second), kgo.ProduceRequestTimeout(2*time.Second),
		kgo.RetryBackoffFn(func(int) time.Duration { return 250 * time.Millisecond }))
	if err != nil {
		return err
	}
	p := &producer{client: cl, began: time.Now(), stored: map[client.Record]time.Time{}}
	ctx, p.cancel = context.WithCancel(ctx)
	random := rand.New(rand.NewPCG(r.seed, 0))
	p.loop.Go(func() {
		for n := 0; ctx.Err() == nil; n++ {
			p.send(n)
			seconds := (0.5 + random.Float64()) / r.rate
			_ = kafka.Sleep(ctx, time.Duration(seconds*float64(time.Second))) // the loop checks the context
		}
	})
	r.producer = p
	return nil
}

func (p *producer) send(n int) {
	value := fmt.Appendf(nil, `{"order":%d,"note":%q}`, n, strings.Repeat("handle with care ", 15))
	record := &kgo.Record{Partition: int32(n % brokers), Key: fmt.Append(nil, "order-", n), Value: value}
	p.client.Produce(context.Background(), record, func(r *kgo.Record, err error) {
		if err != nil {
			log.Print("produce: ", err)
			return
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		p.stored[client.Record{Partition: r.Partition, Offset: r.Offset}] = time.Now()
	})
}

// stop returns when the brokers confirmed each record.
func (p *producer) stop(ctx context.Context) (map[client.Record]time.Time, error) {
	p.cancel()
	p.loop.Wait()
	defer p.client.Close()
	err := p.client.Flush(ctx)
	p.ended = time.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.stored), err
}
