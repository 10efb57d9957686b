package truth

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func (r *run) newProducer() (err error) {
	options := []kgo.Opt{kgo.SeedBrokers(strings.Split(r.Cluster.Bootstrap(), ",")...), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(250 * time.Millisecond), kgo.UnknownTopicRetries(-1), kgo.RetryTimeout(patience), kgo.RequestRetries(1000)}
	switch r.plan.producer {
	case plainProducer:
		options = append(options, kgo.DisableIdempotentWrite(), kgo.ProducerBatchCompression(kgo.NoCompression()))
	case zstdProducer:
		options = append(options, kgo.ProducerBatchCompression(kgo.ZstdCompression()))
	case txnProducer:
		options = append(options, kgo.TransactionalID(r.Name), kgo.TransactionTimeout(patience))
	}
	r.producer, err = kgo.NewClient(options...)
	return err
}

// produce writes about this many records over a few seconds, ten to each partition at once.
func (r *run) produce(ctx context.Context, records int) error {
	const perTransaction = 3 * once
	tick := time.NewTicker(max(time.Millisecond, burst*once/time.Duration(records)))
	defer tick.Stop()
	for end := r.made + records; r.made < end; {
		err := r.transaction(ctx, func() (err error) {
			for stop := min(end, r.made+perTransaction); r.made < stop && err == nil; r.made += once {
				err = r.produceOnce(ctx)
				<-tick.C
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("produce: %w", err)
		}
	}
	return nil
}

// transaction calls produce, in a transaction if the plan says so.
func (r *run) transaction(ctx context.Context, produce func() error) error {
	if r.plan.producer != txnProducer {
		return produce()
	}
	if err := r.producer.BeginTransaction(); err != nil {
		return err
	}
	r.transactions++
	return errors.Join(produce(), r.producer.EndTransaction(ctx, r.transactions%4 != 0))
}

// produceOnce writes one batch to each partition. Every seventh record has the same key, so compaction removes it.
func (r *run) produceOnce(ctx context.Context) error {
	var batch []*kgo.Record
	for n := r.made; n < r.made+once; n++ {
		batch = append(batch, &kgo.Record{Topic: r.Name, Partition: int32(n % partitions), Key: fmt.Append(nil, n*min(n%7, 1)), Value: fmt.Append(nil, n)})
	}
	return r.producer.ProduceSync(ctx, batch...).FirstErr()
}
