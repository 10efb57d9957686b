package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/bench/internal/frames"
	"github.com/ackproxy/ackproxy/bench/internal/java"
	"github.com/ackproxy/ackproxy/bench/internal/peer"
	"github.com/ackproxy/ackproxy/bench/internal/proc"
	"github.com/ackproxy/ackproxy/bench/internal/report"
)

const (
	javaName = "kafka-java"
	// javaTurn is the number of records in a turn. Turns are short and many, because the speed of a broker drifts.
	javaTurn = 40_000
	// transactionRecords is the number of records in a transaction, over all partitions.
	transactionRecords = 2000
)

// javaBacklog is a topic on a real broker, and a Java member for each contender. Each member has a group of its own, so all
// consume the same records.
type javaBacklog struct {
	producer *kgo.Client
	produced int
	members  *java.Members
	groups   map[string]*javaGroup // by contender; without those that have failed
}

type javaGroup struct {
	via      *peer.Running
	member   java.Member
	consumed int
}

// javaMember measures how fast a Java member consumes records that are already in its topic.
func (h *headline) javaMember(ctx context.Context, extend time.Duration) error {
	if h.skips("kafka") {
		return nil
	}
	h.report.Workloads = append(h.report.Workloads, report.Workload{Name: javaName,
		Title: "Kafka " + kafkaVersion + ": a Java member on 24 partitions with transactions, records of 100 bytes, 1 % rejected",
		Show:  []report.Metric{report.Records, report.PerFetch, report.CPURequest, report.RSS}})
	rows := h.javaRows()
	t := &trial{workload: workload{name: javaName}, peers: h.needed(rows), budgets: rows}
	b := &javaBacklog{groups: map[string]*javaGroup{}}
	defer b.close()
	if err := h.openBacklog(ctx, b, t.peers); err != nil {
		return err
	}
	turn := func(name string, note func(figures map[report.Metric]float64)) error {
		g := b.groups[name]
		if g == nil {
			return ctx.Err()
		}
		if err := b.produce(ctx, g.consumed+javaTurn); err != nil { // the producer does not use the contender
			return err
		}
		figures, err := b.consume(ctx, g)
		if err == nil {
			note(figures)
		} else if ctx.Err() == nil {
			h.failed(g.via, javaName, err)
			delete(b.groups, name)
		}
		return ctx.Err()
	}
	for end := time.Now().Add(2 * h.peerWarm); time.Now().Before(end) && len(b.groups) > 0; {
		for name := range b.groups {
			if err := turn(name, func(map[report.Metric]float64) {}); err != nil {
				return err
			}
		}
	}
	t.measure = func(name string, round int) error {
		return turn(name, func(figures map[report.Metric]float64) { h.report.Cell(name, javaName).Add(round, figures) })
	}
	return h.repeat([]*trial{t}, 2*h.rounds, extend)
}

// openBacklog creates topics and groups, and starts the contenders.
func (h *headline) openBacklog(ctx context.Context, b *javaBacklog, contenders []*peer.Peer) error {
	_, sourceErr := h.cluster.CreateTopic(ctx, frames.Topic, frames.Partitions)
	_, policyErr := h.writePolicy(h.cluster.Bootstrap())
	err := errors.Join(sourceErr, policyErr)
	if err != nil {
		return err
	}
	b.producer, err = kgo.NewClient(kgo.SeedBrokers(h.cluster.Bootstrap()), kgo.DefaultProduceTopic(frames.Topic), kgo.TransactionalID("bench"),
		kgo.ManualFlushing(), kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		return err
	}
	b.members, err = java.Start(ctx, h.dir, kafkaVersion)
	if err != nil {
		return err
	}
	for _, p := range contenders {
		if err := h.cluster.ShareGroup(ctx, p.Name, nil); err != nil {
			return err
		}
		if p.Name == ownLetters { // it follows HAProxy in the list
			via := b.groups["haproxy"].via
			member := java.Member{Bootstrap: via.Addr, Group: p.Name, Topic: frames.Topic, DLQTopic: lettersTopic}
			b.groups[p.Name] = &javaGroup{via: via, member: member}
			continue
		}

		upstream := h.cluster.Bootstrap()
		if p.Build == "" { // it does not change the addresses in answers
			upstream = h.cluster.Nodes[0].RelayTarget()
		}
		r, err := p.Start(ctx, h.dir, portOf(upstream))
		if err != nil {
			return err
		}
		h.running[p.Name] = r
		b.groups[p.Name] = &javaGroup{via: r, member: java.Member{Bootstrap: r.Addr, Group: p.Name, Topic: frames.Topic}}
	}
	return nil
}

func (b *javaBacklog) close() {
	if b.members != nil {
		b.members.Close()
	}
	if b.producer != nil {
		b.producer.Close()
	}
}

// produce commits transactions until the topic has so many records. Their keys spread them over the partitions.
func (b *javaBacklog) produce(ctx context.Context, total int) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	value := make([]byte, 100)
	for ; b.produced < total; b.produced += transactionRecords {
		if err := b.producer.BeginTransaction(); err != nil {
			return err
		}
		var first kgo.FirstErrPromise
		for range transactionRecords {
			b.producer.Produce(ctx, &kgo.Record{Key: fmt.Append(nil, rand.Int32()), Value: value}, first.Promise())
		}
		if err := errors.Join(b.producer.Flush(ctx), first.Err(), b.producer.EndTransaction(ctx, kgo.TryCommit)); err != nil {
			return err
		}
	}
	return nil
}

// consume is one turn of a member. It checks that the contender has written its audit lines and dead letters.
func (b *javaBacklog) consume(ctx context.Context, g *javaGroup) (map[report.Metric]float64, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	events, auditErr := awaitAudit(ctx, g.via, 0)
	letters, lettersErr := deadLetters(ctx, g.via)
	cpuBefore, cpuErr := proc.CPU(g.via.PID)
	if err := errors.Join(auditErr, lettersErr, cpuErr); err != nil {
		return nil, err
	}
	begin := time.Now()
	got, err := b.members.Consume(ctx, g.member, javaTurn)
	if err != nil {
		return nil, err
	}
	g.consumed += got.Records
	records, polls := float64(got.Records), float64(got.Polls)
	figures := map[report.Metric]float64{report.Records: records / time.Since(begin).Seconds(), report.PerFetch: records / polls}
	auditErr = addAudit(ctx, g.via, events, polls, figures) // each poll has at least the line of its acknowledgement
	lettersErr = checkLetters(ctx, g.via, letters+float64(got.Rejects))
	cpuAfter, cpuErr := proc.CPU(g.via.PID) // includes the lines that a sink has sent after the work
	kib, memoryErr := proc.RSS(g.via.PID)
	figures[report.CPURequest] = (cpuAfter - cpuBefore).Seconds() * 1e6 / polls
	figures[report.RSS] = kib / 1024
	return figures, errors.Join(auditErr, lettersErr, cpuErr, memoryErr)
}
