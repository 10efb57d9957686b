// Command consumer is a share consumer with at most one planted bug, for the tests of "ackproxy chaos test".
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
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
	bug    = flag.String("bug", "", "the bug to have")
	name   = flag.String("name", "orders", "topic and group")
	output = flag.String("output", "", "write results to this topic instead of printing keys")
)

type consumer struct {
	*kgo.Client
	done    map[string]bool
	refused atomic.Bool
}

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	c := &consumer{done: map[string]bool{}}
	var err error
	c.Client, err = kgo.NewClient(kgo.SeedBrokers(os.Getenv("KAFKA_BOOTSTRAP_SERVERS")), kgo.ConsumeTopics(*name), kgo.ShareGroup(*name),
		kgo.ShareMaxRecords(10), kgo.FetchMaxWait(500*time.Millisecond), kgo.MetadataMinAge(100*time.Millisecond), kgo.ShareAckCallback(c.answered))
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	for ctx.Err() == nil {
		c.batch(ctx, c.PollFetches(ctx).Records())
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
	if *bug == "acks-first" || *bug == "trusts-failed-ack" {
		for _, r := range records {
			r.Ack(kgo.AckAccept)
		}
		_ = c.FlushAcks(context.Background()) // fails only if the context ends
		if c.refused.Swap(false) && *bug == "trusts-failed-ack" {
			return
		}
	}
	poisoned := slices.ContainsFunc(records, func(r *kgo.Record) bool { return !json.Valid(r.Value) })
	for _, r := range records {
		switch {
		case *bug == "exits-on-poison" && poisoned:
			log.Fatal("cannot parse a record")
		case *bug == "rejects-all", *bug == "rejects-poisoned-batch" && poisoned, !json.Valid(r.Value):
			r.Ack(kgo.AckReject)
		case *bug == "skips-redeliveries" && r.DeliveryCount() > 1, *bug == "accepts-rest-on-sigterm" && ctx.Err() != nil:
			r.Ack(kgo.AckAccept)
		case *bug == "releases-all" || c.work(r) != nil:
			r.Ack(kgo.AckRelease)
		default:
			r.Ack(kgo.AckAccept)
		}
	}
}

func (c *consumer) work(r *kgo.Record) (err error) {
	key, result := string(r.Key), &kgo.Record{Topic: *output, Key: r.Key, Value: r.Value}
	if c.done[key] && *bug != "not-idempotent" {
		return nil
	}
	if *bug == "accepts-rest-on-sigterm" && len(c.done) < 30 {
		time.Sleep(100 * time.Millisecond) // a batch has to last, or no signal can arrive in its middle
	}
	if *output == "" {
		fmt.Println(key)
	} else if err = c.ProduceSync(context.Background(), result).FirstErr(); *bug == "ignores-failed-produce" {
		err = nil
	}
	c.done[key] = err == nil
	return err
}
