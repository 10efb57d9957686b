package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/bench/internal/peer"
	"github.com/ackproxy/ackproxy/bench/internal/proc"
	"github.com/ackproxy/ackproxy/bench/internal/report"
)

const (
	sidecarName = "sidecar"
	// pollRecords is the largest number of records in one poll.
	pollRecords = 100
)

// realBroker replaces the stand-in by Kafka, and measures with real clients.
func (h *headline) realBroker(ctx context.Context, extend time.Duration) error {
	if h.skips("queue") && h.skips("kafka") && h.skips("sidecar") || ctx.Err() != nil {
		return nil
	}
	h.stop()
	h.running, h.broker = map[string]*peer.Running{}, nil
	sink, err := peer.Ackproxy("ackproxy", h.ackproxy, peer.Topic)
	if err != nil {
		return err
	}
	h.report.Peers = append(h.report.Peers, report.Peer{Name: sink.Name, Title: sink.Title, Version: sink.Version})
	h.peers = append(h.peers, sink)
	if !h.skips("kafka") && slices.ContainsFunc(h.peers, func(p *peer.Peer) bool { return p.Name == "haproxy" }) {
		own := &peer.Peer{Name: ownLetters, Title: "HAProxy, with an application that produces its own dead letters"}
		h.report.Peers = append(h.report.Peers, report.Peer{Name: own.Name, Title: own.Title})
		h.peers = append(h.peers, own)
	}
	if err := h.boot(ctx); err != nil {
		return err
	}
	if _, err := h.cluster.CreateTopic(ctx, lettersTopic, 3); err != nil {
		return errors.Join(err, h.cluster.Close())
	}
	err = errors.Join(h.steadyQueue(ctx), h.javaMember(ctx, extend))
	h.stop()
	h.running = nil
	return errors.Join(err, h.sidecar(ctx, sink), h.cluster.Close())
}

// sidecar measures a new proxy at 1,000 records/s. It first gets ten times as many, so that its buffer of recent
// events is full, as it is in a pod after some minutes.
func (h *headline) sidecar(ctx context.Context, sink *peer.Peer) error {
	if h.skips("sidecar") {
		return nil
	}
	h.say.now("measuring a sidecar")
	h.report.Workloads = append(h.report.Workloads, report.Workload{Name: sidecarName, Title: "Kafka " + kafkaVersion + ": a franz-go member at 1,000 records/s of 100 bytes",
		Show: []report.Metric{report.Records, report.PerFetch, report.CPUProxy, report.RSS}})
	h.budgets = append(h.budgets, report.Budget{What: "sidecar: MiB resident", Workload: sidecarName, Metric: report.RSS, Peer: sink.Name},
		report.Budget{What: "sidecar: % of a processor", Workload: sidecarName, Metric: report.CPUProxy, Peer: sink.Name})
	p, err := h.newPipeline(ctx, sink, sidecarName)
	if err != nil {
		return err
	}
	defer p.close()
	err = p.pace(ctx, 10*time.Millisecond, h.peerWarm)
	for round := 0; round < h.rounds && err == nil; round++ {
		err = p.measure(ctx, h.report.Cell(sink.Name, sidecarName), round, func() error { return p.pace(ctx, 100*time.Millisecond, 2500*time.Millisecond) })
	}
	return err
}

// pipeline is a topic with one partition, its producer, and one member that consumes through a contender.
type pipeline struct {
	via                         *peer.Running
	producer, member            *kgo.Client
	produced, consumed, fetches int
}

// newPipeline starts a contender, and returns when the member has its first records. The caller must call close.
func (h *headline) newPipeline(ctx context.Context, contender *peer.Peer, topic string) (*pipeline, error) {
	_, err := h.cluster.CreateTopic(ctx, topic, 1)
	if err := errors.Join(err, h.cluster.ShareGroup(ctx, topic, nil)); err != nil {
		return nil, err
	}
	p := &pipeline{}
	if p.via, err = contender.Start(ctx, h.dir, portOf(h.cluster.Bootstrap())); err != nil {
		return nil, err
	}
	p.producer, err = kgo.NewClient(kgo.SeedBrokers(h.cluster.Bootstrap()), kgo.DefaultProduceTopic(topic), kgo.ManualFlushing(),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err == nil {
		p.member, err = kgo.NewClient(kgo.SeedBrokers(p.via.Addr), kgo.ConsumeTopics(topic), kgo.ShareGroup(topic), kgo.ShareMaxRecords(pollRecords))
	}
	if err == nil {
		err = errors.Join(p.produce(ctx, 1), p.consume(ctx))
	}
	if err != nil {
		p.close()
		return nil, fmt.Errorf("%s: %w\n%s", contender.Name, err, p.via.Logs())
	}
	return p, nil
}

func (p *pipeline) close() {
	for _, c := range []*kgo.Client{p.member, p.producer} {
		if c != nil {
			c.Close()
		}
	}
	_ = p.via.Stop()
}

// produce writes batches of pollRecords, because a broker delivers whole batches.
func (p *pipeline) produce(ctx context.Context, batches int) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	value := make([]byte, 100)
	for range batches {
		var first kgo.FirstErrPromise
		for range pollRecords {
			p.producer.Produce(ctx, &kgo.Record{Value: value}, first.Promise())
		}
		if err := p.producer.Flush(ctx); err != nil {
			return err
		}
		if err := first.Err(); err != nil {
			return err
		}
		p.produced += pollRecords
	}
	return nil
}

// consume polls all records that were produced. Each poll accepts those of the previous one.
func (p *pipeline) consume(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for p.consumed < p.produced {
		fetches := p.member.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		p.consumed, p.fetches = p.consumed+fetches.NumRecords(), p.fetches+len(fetches)
	}
	return nil
}

// pace produces and consumes a batch at regular times.
func (p *pipeline) pace(ctx context.Context, every, total time.Duration) (err error) {
	tick := time.NewTicker(every)
	defer tick.Stop()
	for end := time.Now().Add(total); err == nil && time.Now().Before(end); <-tick.C {
		err = errors.Join(p.produce(ctx, 1), p.consume(ctx))
	}
	return err
}

// measure adds the figures of work to a cell.
func (p *pipeline) measure(ctx context.Context, cell *report.Cell, round int, work func() error) error {
	events, err1 := awaitAudit(ctx, p.via, 0)
	cpuBefore, err2 := proc.CPU(p.via.PID)
	before, begin := *p, time.Now()
	if err := errors.Join(err1, err2, work()); err != nil {
		return fmt.Errorf("%s: %w\n%s", p.via.Name, err, p.via.Logs())
	}
	seconds, records, fetches := time.Since(begin).Seconds(), float64(p.consumed-before.consumed), float64(p.fetches-before.fetches)
	figures := map[report.Metric]float64{report.Records: records / seconds, report.PerFetch: records / fetches}
	if err := addAudit(ctx, p.via, events, fetches, figures); err != nil { // each fetch has at least the line of its delivery
		return err
	}
	cpuAfter, err1 := proc.CPU(p.via.PID) // includes the lines that a sink has sent after the work
	kib, err2 := proc.RSS(p.via.PID)
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	cpu := (cpuAfter - cpuBefore).Seconds()
	figures[report.CPURequest], figures[report.CPUProxy], figures[report.RSS] = cpu*1e6/fetches, cpu/seconds*100, kib/1024
	cell.Add(round, figures)
	return nil
}
