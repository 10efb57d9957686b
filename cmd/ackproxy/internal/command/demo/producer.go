package demo

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// maxUnsettled limits how far the producer is ahead of the members, in records, and so the memory of the demo.
const maxUnsettled = 20_000

// producer produces records to all partitions in turn.
type producer struct {
	cl      *kgo.Client
	topics  []topic
	limit   int64 // number of records; 0 means no limit
	rate    int64 // records a second; 0 means as fast as maxUnsettled allows
	settled func() int64

	sent     int64
	produced atomic.Int64 // records that the brokers have accepted

	mu   sync.Mutex
	ends map[string]map[int32]int64 // end offset of each partition
	err  error
}

// run produces until the limit is reached, stop is closed or a record fails. Then it waits for the last responses.
func (p *producer) run(ctx context.Context, stop <-chan struct{}) {
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()

	began := time.Now()
	for p.firstError() == nil && (p.limit == 0 || p.sent < p.limit) {
		for n := p.recordsDue(time.Since(began)); n > 0; n-- {
			p.produceNextRecord(ctx)
		}
		select {
		case <-tick.C:
			continue
		case <-stop:
		case <-ctx.Done():
		}
		break
	}

	if err := p.cl.Flush(ctx); err != nil {
		p.recordError(err)
	}
}

// recordsDue returns how many records to produce now.
func (p *producer) recordsDue(since time.Duration) int64 {
	n := maxUnsettled - (p.sent - p.settled())
	if p.rate > 0 {
		n = min(n, int64(since.Seconds()*float64(p.rate))-p.sent)
	}
	if p.limit > 0 {
		n = min(n, p.limit-p.sent)
	}
	return n
}

func (p *producer) produceNextRecord(ctx context.Context) {
	n := p.sent
	p.sent++
	t := p.topics[n%int64(len(p.topics))]
	key, value := newJob(n)
	r := &kgo.Record{
		Topic:     t.name,
		Partition: int32(n / int64(len(p.topics)) % int64(t.partitions)),
		Key:       key,
		Value:     value,
	}

	p.cl.Produce(ctx, r, func(r *kgo.Record, err error) {
		if err != nil {
			p.recordError(err)
			return
		}
		p.produced.Add(1)
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.ends[r.Topic] == nil {
			p.ends[r.Topic] = map[int32]int64{}
		}
		p.ends[r.Topic][r.Partition] = max(p.ends[r.Topic][r.Partition], r.Offset+1)
	})
}

// newJob returns a job that somebody could search for: by its order number, or by its customer.
func newJob(n int64) (key, value []byte) {
	const firstOrder, firstCustomer, customers = 48_000, 1000, 97
	order := firstOrder + n
	customer := firstCustomer + n%customers
	cents := 990 + n*370%19_000
	key = fmt.Appendf(nil, "order-%d", order)
	value = fmt.Appendf(nil, `{"order":%d,"customer":{"id":"cus_%d"},"cents":%d}`, order, customer, cents)
	return key, value
}

func (p *producer) recordError(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err == nil {
		p.err = fmt.Errorf("producing: %w", err)
	}
}

// firstError returns the first error.
func (p *producer) firstError() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.err
}

// endOffset returns the end offset of a partition, or false if it has no records.
func (p *producer) endOffset(topic string, partition int32) (offset int64, hasRecords bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	end, ok := p.ends[topic][partition]
	return end, ok
}
