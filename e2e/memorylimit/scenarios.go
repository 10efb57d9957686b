package main

import (
	"context"
	"path/filepath"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/deadletter"
)

const fetchRecords = 500

// delivery is what a consumer saw of a record, and what it did with it.
type delivery struct {
	client.Record
	count            int
	released, reject bool
}

// scenario is a way to work off the backlog.
type scenario struct {
	name    string
	outage  bool   // the dead-letter topic is missing until all records are settled, so everything goes through the spool
	dense   bool   // the backlog has few gzip batches, which unpack to 120 MB each
	config  string // further settings of the policy
	consume func(ctx context.Context, t *trial) ([]delivery, error)
}

var scenarios = []scenario{
	{name: "java", consume: library(client.Java)},
	{name: "librdkafka", consume: library(client.Python)},
	{name: "franz-go", consume: library(client.Kgo)},
	{name: "reject-all", consume: rejectAll},
	{name: "no-spool", consume: rejectAll, config: "on_failure: [release, withhold]"},
	{name: "outage", consume: rejectAll, outage: true},
	{name: "gzip", consume: rejectSome, dense: true},
}

// library runs a test client, which rejects a tenth of the records and releases another tenth once.
func library(kind client.Kind) func(context.Context, *trial) ([]delivery, error) {
	return func(ctx context.Context, t *trial) (all []delivery, err error) {
		member, err := client.Start(ctx, client.Spec{Kind: kind, Bootstrap: t.proxy.Bootstrap(), Topic: topic, Group: t.group, ID: t.group,
			Mode: client.Explicit, Count: len(t.backlog), MaxPoll: fetchRecords, Log: filepath.Join(t.dir, "client.log")})
		if err != nil {
			return nil, err
		}
		err = member.Wait(ctx)
		for _, e := range member.Events() {
			if e.Event == "ack" {
				at := client.Record{Partition: e.Partition, Offset: e.Offset}
				all = append(all, delivery{Record: at, count: e.DeliveryCount, released: e.Type == "release", reject: e.Type == "reject"})
			}
		}
		return all, err
	}
}

func rejectAll(ctx context.Context, t *trial) (all []delivery, err error) {
	consumer := deadletter.Consumer{Bootstrap: t.proxy.Bootstrap(), Group: t.group, Topic: topic, Carrier: deadletter.OnShareFetch, Poll: fetchRecords}
	consumer.Ack = func(r *kgo.Record) kgo.AckStatus {
		all = append(all, delivery{Record: client.Record{Partition: r.Partition, Offset: r.Offset}, count: int(r.DeliveryCount()), reject: true})
		return kgo.AckReject
	}
	_, err = consumer.Settle(ctx, len(t.backlog))
	return all, err
}
