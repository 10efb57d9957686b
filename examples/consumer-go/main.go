// Command consumer-go is a share consumer that works on each record exactly once, even when acknowledgements fail. Two flags add common
// bugs: with -careless it loses records, and with -forgetful it works on some records twice. Try them with ackproxy:
//
//	ackproxy chaos test all --strict -- go run ./examples/consumer-go
//	ackproxy chaos test lost-replies -- go run ./examples/consumer-go -careless
//	ackproxy chaos test duplicate-delivery -- go run ./examples/consumer-go -forgetful
package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	bootstrap := flag.String("bootstrap", cmp.Or(os.Getenv("KAFKA_BOOTSTRAP_SERVERS"), "localhost:9092"), "brokers")
	topic := flag.String("topic", "orders", "topic to consume")
	group := flag.String("group", "orders", "share group to join")
	careless := flag.Bool("careless", false, "acknowledge first, and work on a record only if that succeeded")
	forgetful := flag.Bool("forgetful", false, "work on a record at each delivery")
	work := flag.Duration("work", 0, "how long the work on a record takes")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	refused := &failures{partitions: map[string]bool{}}
	cl, err := kgo.NewClient(kgo.SeedBrokers(*bootstrap), kgo.ConsumeTopics(*topic), kgo.ShareGroup(*group), kgo.ShareMaxRecords(10),
		kgo.ShareMaxRecordsStrict(), kgo.KeepRetryableFetchErrors(), kgo.ShareAckCallback(refused.note))
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	defer cl.Close()
	if *careless {
		consumeCarelessly(ctx, cl, refused)
	} else {
		consume(ctx, cl, *work, *forgetful)
	}
}

// consume works on a record, and then accepts it. If the record is delivered again, consume accepts it without doing the work again. A real
// consumer saves the keys of finished records in its database, in the same transaction as its work.
func consume(ctx context.Context, cl *kgo.Client, work time.Duration, forgetful bool) {
	done := map[string]bool{}
	for ctx.Err() == nil {
		fetches := cl.PollFetches(ctx)
		fetches.EachError(func(topic string, partition int32, err error) {
			if ctx.Err() == nil { // the other partitions still have records, so go on
				fmt.Fprintf(os.Stderr, "fetch from %s/%d: %v\n", topic, partition, err)
			}
		})
		fetches.EachRecord(func(r *kgo.Record) {
			if key := string(r.Key); !done[key] || forgetful {
				time.Sleep(work)
				fmt.Println(key) // the work is done
				done[key] = true
			}
			r.Ack(kgo.AckAccept)
		})
	}
}

// consumeCarelessly accepts records first, and works on a record only if its acknowledgement succeeded. It expects the others to be delivered
// again. That is the bug: if the broker applied the acknowledgement and only its answer was lost, the record never comes again.
func consumeCarelessly(ctx context.Context, cl *kgo.Client, refused *failures) {
	for ctx.Err() == nil {
		records := cl.PollFetches(ctx).Records()
		for _, r := range records {
			r.Ack(kgo.AckAccept)
		}
		if len(records) == 0 || cl.FlushAcks(ctx) != nil {
			continue
		}
		failed := refused.take()
		for _, r := range records {
			if !failed[fmt.Sprint(r.Topic, r.Partition)] {
				fmt.Println(string(r.Key)) // this is the work
			}
		}
	}
}

// failures collects the partitions whose acknowledgements have failed since the last call of take.
type failures struct {
	mu         sync.Mutex
	partitions map[string]bool
}

func (f *failures) note(_ *kgo.Client, results kgo.ShareAckResults) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, r := range results {
		if r.Err != nil {
			f.partitions[fmt.Sprint(r.Topic, r.Partition)] = true
		}
	}
}

func (f *failures) take() map[string]bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	failed := f.partitions
	f.partitions = map[string]bool{}
	return failed
}
