package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/internal/auditformat/auditline"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

const (
	outageMembers = 12
	outageGroup   = "billing"
	auditTopic    = "ackproxy.audit"
)

// runOutage kills a sidecar in the middle of an outage of its audit topic. Afterwards, the topic must have an acknowledgement
// of every record, and no gap. The brokers are embedded, because Kafka would need a long time for so many single records.
func runOutage(ctx context.Context, program, dir string) (err error) {
	ctx, cancel := context.WithTimeout(ctx, 3*patience)
	defer cancel()
	container, err := newCgroup(*parent, 64<<20)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, container.remove()) }()
	cluster, err := testkit.NewBroker(kfake.SeedTopics(12, topic))
	if err != nil {
		return err
	}
	defer cluster.Close()
	cluster.SetGroupConfigs(outageGroup, map[string]string{"share.auto.offset.reset": "earliest"})
	upstream := cluster.ListenAddrs()[0]
	script, scriptErr := container.wrap(program, dir)
	port, portErr := testkit.ReservePorts(1)
	if err := errors.Join(scriptErr, portErr, produceSingles(ctx, upstream)); err != nil {
		return err
	}
	auditBroker := fmt.Sprint("127.0.0.1:", port)
	proxy, err := gateway.Start(ctx, gateway.Options{Upstream: upstream, Brokers: 1, Dir: dir, Program: script, Env: []string{
		fmt.Sprintf("ACKPROXY_AUDIT_EXTRA_SINK={type: kafka, topic: %s, cluster: {bootstrap: [%q]}}", auditTopic, auditBroker),
		"ACKPROXY_EXTRA_POLICY={name: dlq, builtin: dlq, config: {create: {}}}",
	}})
	if err != nil {
		return err
	}
	defer proxy.Kill()
	var peak int64
	notePeak := func() {
		now, _ := container.anonymous() // kills reports a cgroup that cannot be read
		peak = max(peak, now)
	}
	if err := consumeSingles(ctx, proxy, notePeak); err != nil {
		return err
	}
	waiting, err := gateway.Sums(ctx, proxy.Admin)
	if err != nil {
		return err
	}
	fmt.Printf("backlog_text=%.0fMiB backlog_disk=%.1fMiB\n", waiting["ackproxy_audit_backlog_bytes"]/(1<<20), float64(backlogSize(dir))/(1<<20))

	auditCluster, err := testkit.NewBroker(kfake.Ports(port))
	if err != nil {
		return err
	}
	defer auditCluster.Close()
	err = proxy.Until(ctx, "an empty backlog", func(ctx context.Context) bool {
		notePeak()
		metrics, err := gateway.Sums(ctx, proxy.Admin)
		return err == nil && metrics["ackproxy_audit_backlog_bytes"] == 0
	})
	if err := errors.Join(err, proxy.Stop()); err != nil {
		return err
	}
	verified, verifyErr := exec.CommandContext(ctx, program, "audit", "verify", "--strict", "--from", "kafka://"+auditBroker+"/"+auditTopic).Output()
	kills, killsErr := container.kills()
	fmt.Printf("oom_kills=%d peak_anon=%dMiB\n%s", kills, peak>>20, verified)
	return errors.Join(verifyErr, killsErr, awaitAllAcks(ctx, auditBroker))
}

// produceSingles gives each record a batch of its own, because a broker delivers whole batches.
func produceSingles(ctx context.Context, broker string) error {
	producer, err := kgo.NewClient(kgo.SeedBrokers(broker), kgo.ProducerBatchMaxBytes(512), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	if err != nil {
		return err
	}
	defer producer.Close()
	var first kgo.FirstErrPromise
	for range *outage {
		producer.Produce(ctx, &kgo.Record{Topic: topic, Value: make([]byte, 250)}, first.Promise())
	}
	return first.Err()
}

// consumeSingles runs members that fetch one record at a time, and reject 1 %. Halfway, it kills the proxy and starts it again.
func consumeSingles(ctx context.Context, proxy *gateway.Gateway, look func()) error {
	polling, stop := context.WithCancel(ctx)
	defer stop()
	received := make(chan [2]int64, *outage)
	var members sync.WaitGroup
	for range outageMembers {
		member, err := kgo.NewClient(kgo.SeedBrokers(proxy.Bootstrap()), kgo.ConsumeTopics(topic), kgo.ShareGroup(outageGroup), kgo.ShareMaxRecords(1))
		if err != nil {
			return err
		}
		members.Go(func() {
			defer member.Close() // sends the last acknowledgements
			for polling.Err() == nil {
				for r := range member.PollFetches(polling).RecordsAll() {
					status := kgo.AckAccept
					if r.Offset%100 == 99 {
						status = kgo.AckReject
					}
					r.Ack(status)
					received <- [2]int64{int64(r.Partition), r.Offset}
				}
			}
		})
	}
	seen := map[[2]int64]bool{}
	killed := false
	for len(seen) < *outage {
		select {
		case record := <-received:
			seen[record] = true
		case <-ctx.Done():
			return ctx.Err()
		}
		if len(seen)%100 == 0 {
			look()
		}
		if !killed && len(seen) >= *outage/2 {
			killed = true
			if err := errors.Join(proxy.Kill(), proxy.Restart(ctx)); err != nil {
				return err
			}
		}
	}
	stop()
	members.Wait()
	return nil
}

func backlogSize(dir string) (size int64) {
	_ = filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error { // a segment may vanish meanwhile
		if err == nil && !info.IsDir() && strings.Contains(path, "kafka-"+auditTopic) {
			size += info.Size()
		}
		return nil
	})
	return size
}

func awaitAllAcks(ctx context.Context, broker string) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	reader, err := kgo.NewClient(kgo.SeedBrokers(broker), kgo.ConsumeTopics(auditTopic))
	if err != nil {
		return err
	}
	defer reader.Close()
	acknowledged := map[[2]int64]bool{}
	for len(acknowledged) < *outage && ctx.Err() == nil {
		for record := range reader.PollFetches(ctx).RecordsAll() {
			line := auditline.Scan(record.Value)
			if !bytes.Equal(line.Type, []byte(event.TypeAck)) {
				continue
			}
			target, _ := line.Target()
			for r := range line.Ranges() {
				for offset := r.First; offset <= r.Last; offset++ {
					acknowledged[[2]int64{int64(target.Partition), offset}] = true
				}
			}
		}
	}
	fmt.Printf("records=%d acknowledged_in_topic=%d\n", *outage, len(acknowledged))
	return ctx.Err()
}
