package main

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/deadletter"
	"github.com/ackproxy/ackproxy/e2e/kafka"
)

const (
	denseTopic   = "dense"
	denseBatches = 4
	denseBytes   = 120_000_000 // of a batch, unpacked
	denseRejects = 7           // in each batch
)

// produceDense writes one batch to each partition.
func produceDense(ctx context.Context, c *kafka.Cluster) (backlog, error) {
	if err := deadletter.Topic(ctx, c.Client(), denseTopic, denseBatches, nil); err != nil {
		return nil, err
	}
	producer, err := c.NewClient(kgo.ProducerBatchMaxBytes(2*denseBytes), kgo.BrokerMaxWriteBytes(3*denseBytes), kgo.ManualFlushing(),
		kgo.ProducerBatchCompression(kgo.GzipCompression()), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return nil, err
	}
	defer producer.Close()
	all := backlog{}
	for partition := range int32(denseBatches) {
		result := kgo.AbortingFirstErrPromise(producer)
		for offset := range int64(denseBytes / *size) {
			r := &kgo.Record{Topic: denseTopic, Partition: partition, Value: make([]byte, *size)}
			copy(r.Value, fmt.Sprint(partition, offset))
			all[client.Record{Partition: partition, Offset: offset}] = sha256.Sum256(r.Value)
			producer.Produce(ctx, r, result.Promise())
		}
		if err := errors.Join(producer.Flush(ctx), result.Err()); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// rejectSome has a member for each batch. They all acknowledge at the same moment.
func rejectSome(ctx context.Context, t *trial) (all []delivery, err error) {
	each := len(t.backlog) / denseBatches
	var mu sync.Mutex
	fetched, allFetched := context.WithCancel(ctx)
	defer allFetched()
	var members sync.WaitGroup
	failures := make([]error, denseBatches)
	for i := range denseBatches {
		member, err := kgo.NewClient(kgo.SeedBrokers(t.proxy.Bootstrap()), kgo.ShareGroup(t.group), kgo.ConsumeTopics(denseTopic), kgo.ShareMaxRecords(1))
		if err != nil {
			return nil, err
		}
		defer member.Close()
		members.Go(func() {
			for fetched.Err() == nil {
				records := member.PollFetches(fetched).Records()
				rejects := func(r *kgo.Record) bool { return int(r.Offset+1)%max(each/denseRejects, 1) == 0 }
				mu.Lock()
				for _, r := range records {
					all = append(all, delivery{Record: client.Record{Partition: r.Partition, Offset: r.Offset}, count: int(r.DeliveryCount()), reject: rejects(r)})
				}
				if len(all) >= len(t.backlog) {
					allFetched()
				}
				mu.Unlock()
				select {
				case <-fetched.Done():
				case <-time.After(5 * time.Second): // this member may have read another batch ahead
				}
				for _, r := range records {
					if rejects(r) {
						r.Ack(kgo.AckReject)
					} else {
						r.Ack(kgo.AckAccept)
					}
				}
			}
			failures[i] = member.FlushAcks(ctx)
		})
	}
	members.Wait()
	return all, errors.Join(failures...)
}
