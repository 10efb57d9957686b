// Command consumer is a share consumer with at most one planted bug, for the tests of "ackproxy chaos test".
package main

import (
	"context"
	"encoding/json"
	"flag"
	"log"
	"os"
	"os/signal"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

var (
	bug      = flag.String("bug", "", "the bug to have")
	name     = flag.String("name", "orders", "topic and group")
	output   = flag.String("output", "", "write results to this topic instead of printing keys")
	work     = flag.Duration("work", 0, "how long the work on a record takes")
	storeDir = flag.String("store", "", "keep the ids of finished records in this directory instead of in memory")
	style    = flag.String("log", "", "how to print keys: see logger")
	noCodecs = flag.Bool("no-codecs", false, "die on a compressed record")
)

type consumer struct {
	*kgo.Client
	done    *store
	log     *logger
	refused atomic.Bool      // an acknowledgement has failed
	highest map[int32]int64  // by partition: the offset after the highest one so far
	queue   chan *kgo.Record // for the bug hands-to-queue
}

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	c := &consumer{done: &store{dir: *storeDir, ids: map[string]bool{}}, log: newLogger(*style), highest: map[int32]int64{}}
	defer c.log.close()
	var err error
	c.Client, err = kgo.NewClient(kgo.SeedBrokers(os.Getenv("KAFKA_BOOTSTRAP_SERVERS")), kgo.ConsumeTopics(*name), kgo.ShareGroup(*name),
		kgo.ShareMaxRecords(10), kgo.FetchMaxWait(500*time.Millisecond), kgo.MetadataMinAge(100*time.Millisecond), kgo.ShareAckCallback(c.answered))
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	if *bug == "hands-to-queue" {
		defer c.startWorker()()
	}
	for ctx.Err() == nil {
		c.batch(ctx, c.PollFetches(ctx).Records())
	}
}

// startWorker returns a function that lets the worker finish its queue.
func (c *consumer) startWorker() (finish func()) {
	c.queue = make(chan *kgo.Record, 3)
	finished := make(chan struct{})
	go func() {
		defer close(finished)
		for r := range c.queue {
			_ = c.process(context.Background(), r) // printing does not fail
		}
	}()
	return func() {
		close(c.queue)
		<-finished
	}
}

func (c *consumer) answered(_ *kgo.Client, results kgo.ShareAckResults) {
	for _, r := range results {
		if r.Err != nil {
			if c.refused.Store(true); *bug == "exits-on-failed-ack" {
				log.Fatal(r.Err)
			}
		}
	}
}

func (c *consumer) batch(ctx context.Context, records []*kgo.Record) {
	for _, r := range records {
		if *noCodecs && r.Attrs.CompressionType() != 0 {
			log.Fatal("no library for this compression")
		}
		c.log.arrived(r)
	}
	if *bug == "acks-first" || *bug == "trusts-failed-ack" {
		c.acceptNow(records...)
		if c.refused.Swap(false) && *bug == "trusts-failed-ack" {
			for _, r := range records {
				c.log.skipped(r)
			}
			return
		}
	}
	if *bug == "backs-off-for-good" && c.refused.Load() {
		time.Sleep(time.Duration(len(records)) * 250 * time.Millisecond)
	}
	poisoned := slices.ContainsFunc(records, func(r *kgo.Record) bool { return !json.Valid(r.Value) })
	for _, r := range records {
		if *bug == "acks-each-first" {
			c.acceptNow(r)
		}
		r.Ack(c.decide(ctx, r, poisoned))
	}
}

func (c *consumer) acceptNow(records ...*kgo.Record) {
	for _, r := range records {
		r.Ack(kgo.AckAccept)
	}
	_ = c.FlushAcks(context.Background()) // fails only if the context ends
}

// decide handles a record. poisoned says that its batch has one that cannot be parsed.
func (c *consumer) decide(ctx context.Context, r *kgo.Record, poisoned bool) kgo.AckStatus {
	old := r.Offset < c.highest[r.Partition]
	c.highest[r.Partition] = max(c.highest[r.Partition], r.Offset+1)
	switch {
	case *bug == "exits-on-poison" && poisoned:
		log.Fatal("cannot parse a record")
	case *bug == "rejects-all", *bug == "rejects-poisoned-batch" && poisoned, !json.Valid(r.Value):
		return kgo.AckReject
	case *bug == "skips-redeliveries" && r.DeliveryCount() > 1, *bug == "skips-lower-offsets" && old:
	case *bug == "accepts-rest-on-sigterm" && ctx.Err() != nil:
	case *bug == "swallows-errors" && r.Offset == 38:
		c.log.skipped(r)
	case *bug == "hands-to-queue":
		c.queue <- r
	case *bug == "releases-all" || c.process(ctx, r) != nil:
		return kgo.AckRelease
	}
	return kgo.AckAccept
}

// process works on a record, unless that was done before.
func (c *consumer) process(ctx context.Context, r *kgo.Record) error {
	key := string(r.Key)
	if c.done.has(key) && *bug != "not-idempotent" {
		c.log.skipped(r)
		return nil
	}
	switch *bug {
	case "stores-id-first":
		time.Sleep(*work / 5)
		c.done.add(key)
		time.Sleep(*work * 4 / 5)
	case "stores-id-before-last-step":
		time.Sleep(*work * 2 / 3)
		c.done.add(key)
		time.Sleep(*work / 3)
	case "accepts-interrupted-work":
		select {
		case <-time.After(*work):
		case <-ctx.Done():
			return nil
		}
	case "accepts-rest-on-sigterm":
		if len(c.done.ids) < 30 {
			time.Sleep(100 * time.Millisecond) // a batch has to last, or no signal can arrive in its middle
		}
	default:
		time.Sleep(*work)
	}
	if err := c.publish(r); err != nil && *bug != "ignores-failed-produce" {
		return err
	}
	c.done.add(key)
	return nil
}

// publish leaves the evidence of the work.
func (c *consumer) publish(r *kgo.Record) error {
	if *output == "" {
		c.log.finished(r)
		return nil
	}
	result := &kgo.Record{Topic: *output, Key: r.Key, Value: r.Value}
	return c.ProduceSync(context.Background(), result).FirstErr()
}
