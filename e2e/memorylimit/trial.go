package main

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/deadletter"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
)

const (
	topic      = "large"
	partitions = 3
	patience   = 10 * time.Minute // for one trial
)

// backlog has the hash of each record's value.
type backlog map[client.Record][sha256.Size]byte

// createTopic creates a topic that has room for a record with the headers of a dead letter.
func createTopic(ctx context.Context, c *kafka.Cluster, name string) error {
	return deadletter.Topic(ctx, c.Client(), name, partitions, map[string]string{"max.message.bytes": strconv.Itoa(*size + 1<<20)})
}

func produceBacklog(ctx context.Context, c *kafka.Cluster) (backlog, error) {
	if err := createTopic(ctx, c, topic); err != nil {
		return nil, err
	}
	producer, err := c.NewClient(kgo.ProducerBatchMaxBytes(int32(*size+1<<16)), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	if err != nil {
		return nil, err
	}
	defer producer.Close()
	all := backlog{}
	for range *records {
		r := &kgo.Record{Topic: topic, Value: make([]byte, *size)}
		rand.Read(r.Value)
		if err := producer.ProduceSync(ctx, r).FirstErr(); err != nil {
			return nil, err
		}
		all[client.Record{Partition: r.Partition, Offset: r.Offset}] = sha256.Sum256(r.Value)
	}
	return all, nil
}

// trial is one scenario under one limit.
type trial struct {
	scenario
	cluster *kafka.Cluster
	backlog backlog
	group   string
	dir     string
	proxy   *gateway.Gateway
}

// result is what a trial has found.
type result struct {
	kills   int64
	peak    int64 // bytes of anonymous memory
	took    time.Duration
	first   int // records that arrived on their first delivery
	unasked int // later deliveries that follow no Release of the consumer
	rejects int
	whole   int // rejected records whose dead letters all have their bytes
}

func (r result) String() string {
	return fmt.Sprintf("kills=%d first_delivery=%d unasked_deliveries=%d rejects=%d whole_letters=%d peak_anon=%dMiB seconds=%.0f",
		r.kills, r.first, r.unasked, r.rejects, r.whole, r.peak>>20, r.took.Seconds())
}

func (t *trial) run(ctx context.Context, program string, limit int64) (r result, err error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	container, err := newCgroup(*parent, limit)
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, container.remove()) }()
	if err := t.start(ctx, container, program); err != nil {
		return r, err
	}

	// A kill ends the trial at once.
	peak := make(chan int64)
	go func() {
		var most int64
		for t.proxy.Running() {
			now, _ := container.anonymous() // kills reports a cgroup that cannot be read
			most = max(most, now)
			time.Sleep(10 * time.Millisecond)
		}
		cancel()
		peak <- most
	}()
	workErr := t.work(ctx, &r)
	stopErr := t.proxy.Stop()
	r.peak = <-peak
	r.kills, err = container.kills()
	if err := errors.Join(workErr, stopErr, err); err != nil {
		return r, err
	}
	if r.kills > 0 || r.first != len(t.backlog) || r.unasked > 0 || r.rejects == 0 || r.whole != r.rejects {
		return r, errors.New("the result is wrong")
	}
	return r, nil
}

func (t *trial) start(ctx context.Context, container *cgroup, program string) error {
	if err := os.Mkdir(t.dir, 0o700); err != nil {
		return err
	}
	script, err := container.wrap(program, t.dir)
	if err != nil {
		return err
	}
	config := filepath.Join(t.dir, "ackproxy.yaml")
	form := "builtin: dlq"
	if *stock {
		form = "plugin: {stock: dlq}"
	}
	if err := os.WriteFile(config, []byte(`policies: [{name: dlq, `+form+`, config: {topic: "dlq.{group}", create: false, `+t.config+`}}]`), 0o600); err != nil {
		return err
	}
	if err := t.cluster.ShareGroup(ctx, t.group, nil); err != nil {
		return err
	}
	if !t.outage {
		if err := createTopic(ctx, t.cluster, "dlq."+t.group); err != nil {
			return err
		}
	}
	t.proxy, err = gateway.Start(ctx, gateway.Options{Upstream: t.cluster.Bootstrap(), Brokers: *brokers, Dir: t.dir, Program: script,
		Args: []string{"--config", config, "--audit", "kafka:audit"}})
	return err
}

// work consumes the backlog, and judges deliveries and dead letters.
func (t *trial) work(ctx context.Context, r *result) error {
	began := time.Now()
	deliveries, err := t.consume(ctx, t)
	r.took = time.Since(began)
	rejected := r.countDeliveries(deliveries)
	if err != nil {
		return err
	}
	if t.outage {
		if err := createTopic(ctx, t.cluster, "dlq."+t.group); err != nil {
			return err
		}
	}
	err = t.proxy.Until(ctx, "an empty spool", func(ctx context.Context) bool {
		metrics, err := gateway.Sums(ctx, t.proxy.Admin)
		return err == nil && metrics["ackproxy_dlq_spool_bytes"] == 0
	})
	if err != nil {
		return err
	}
	r.whole, err = t.wholeLetters(ctx, rejected)
	return err
}

// countDeliveries returns the rejected records.
func (r *result) countDeliveries(all []delivery) map[client.Record]bool {
	rejected := map[client.Record]bool{}
	last := map[client.Record]delivery{}
	for _, d := range all {
		before, seen := last[d.Record]
		switch {
		case !seen && d.count == 1:
			r.first++
		case !before.released || d.count != before.count+1:
			r.unasked++
		}
		last[d.Record] = d
		if d.reject {
			rejected[d.Record] = true
		}
	}
	r.rejects = len(rejected)
	return rejected
}

func (t *trial) wholeLetters(ctx context.Context, rejected map[client.Record]bool) (int, error) {
	letters, err := deadletter.Read(ctx, t.cluster.Bootstrap(), "dlq."+t.group)
	if err != nil {
		return 0, err
	}
	found, damaged := map[client.Record]bool{}, map[client.Record]bool{}
	for _, l := range letters {
		partition, _ := deadletter.Header(l, "__dlq.errors.partition")
		offset, _ := deadletter.Header(l, "__dlq.errors.offset")
		var at client.Record
		if _, err := fmt.Sscan(partition+" "+offset, &at.Partition, &at.Offset); err != nil {
			return 0, fmt.Errorf("the headers of a dead letter: %w", err)
		}
		found[at] = true
		if sha256.Sum256(l.Value) != t.backlog[at] {
			damaged[at] = true
		}
	}
	whole := 0
	for at := range rejected {
		if found[at] && !damaged[at] {
			whole++
		}
	}
	_, err = t.cluster.Admin().DeleteTopic(ctx, "dlq."+t.group) // frees the disk for the next trial
	return whole, err
}
