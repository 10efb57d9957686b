package main

import (
	"context"
	cryptorand "crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/bench/internal/java"
	"github.com/ackproxy/ackproxy/bench/internal/peer"
	"github.com/ackproxy/ackproxy/bench/internal/proc"
	"github.com/ackproxy/ackproxy/bench/internal/report"
)

const (
	queueTopic      = "jobs"
	queuePartitions = 12
	// queueSeconds is the length of a round. It has a Reject at 20 records a second.
	queueSeconds = 5
)

// steadyQueue is a topic whose records arrive one by one, and a Java member that keeps up for each contender. All run at
// the same time, so a drift of the machine's speed hits all alike.
type steadyQueue struct {
	producer *kgo.Client
	process  *java.Members
	via      []*peer.Running
	members  []java.Member // in the order of via
}

// steadyQueue measures what one record costs at each rate.
func (h *headline) steadyQueue(ctx context.Context) error {
	if h.skips("queue") {
		return nil
	}
	q := new(steadyQueue)
	defer q.close()
	if err := h.openQueue(ctx, q); err != nil {
		return err
	}
	if err := h.measureWithoutClients(ctx, q); err != nil {
		return err
	}
	const warmRate = 500
	if _, err := q.run(ctx, warmRate, 1+int(warmRate*h.peerWarm.Seconds())); err != nil {
		return err
	}
	for _, rate := range h.rates {
		name := h.describeQueue(q, rate)
		for round := range h.rounds {
			h.say.now("%s, round %d", name, round+1)
			figures, err := q.measure(ctx, rate)
			if err != nil {
				return err
			}
			for i, r := range q.via {
				h.report.Cell(r.Name, name).Add(round, figures[i])
			}
		}
	}
	return nil
}

// describeQueue adds the workload and the results of a rate to the report, and returns its name.
func (h *headline) describeQueue(q *steadyQueue, rate int) string {
	name := fmt.Sprint("queue-", rate)
	h.report.Workloads = append(h.report.Workloads, report.Workload{Name: name,
		Title: fmt.Sprintf("Kafka %s: a Java member keeps up with %d records/s of 200 bytes on %d partitions, 1 %% rejected", kafkaVersion, rate, queuePartitions),
		Show:  []report.Metric{report.CPURecord, report.P50, report.LinesRecord, report.BytesRecord, report.RSS}})
	for _, r := range q.via {
		if !r.Audited {
			continue
		}
		cpu := report.Budget{What: name + ": CPU against HAProxy, " + r.Name, Workload: name, Metric: report.CPURecord, Peer: r.Name, Against: "haproxy"}
		h.budgets = append(h.budgets, cpu,
			report.Budget{What: name + ": added µs, " + r.Name, Workload: name, Metric: report.P50, Peer: r.Name, Against: peer.DirectName, Difference: true})
	}
	h.compareWithVariants(name, report.CPURecord)
	return name
}

func (h *headline) compareWithVariants(workload string, metric report.Metric) {
	for _, setup := range []peer.Setup{peer.Audit, peer.Fleet} {
		for _, variant := range h.builds(setup) {
			h.budgets = append(h.budgets, ratio(workload, metric, "ackproxy"+setup.Suffix(), variant))
		}
	}
}

// measureWithoutClients must run before the first member connects.
func (h *headline) measureWithoutClients(ctx context.Context, q *steadyQueue) error {
	const name = "no-clients"
	h.report.Workloads = append(h.report.Workloads, report.Workload{Name: name,
		Title: fmt.Sprintf("Kafka %s: no client is connected", kafkaVersion), Show: []report.Metric{report.CPUSecond}})
	h.compareWithVariants(name, report.CPUSecond)
	for round := range h.rounds {
		h.say.now("%s, round %d", name, round+1)
		before, beforeErr := q.cpuTimes()
		time.Sleep(queueSeconds * time.Second)
		after, afterErr := q.cpuTimes()
		if err := errors.Join(beforeErr, afterErr, ctx.Err()); err != nil {
			return err
		}
		for i, r := range q.via {
			if r.Audited {
				perSecond := (after[i] - before[i]) / queueSeconds
				h.report.Cell(r.Name, name).Add(round, map[report.Metric]float64{report.CPUSecond: float64(perSecond.Microseconds())})
			}
		}
	}
	return nil
}

func (h *headline) queueContenders() ([]*peer.Peer, error) {
	policy, err := h.writePolicy(h.cluster.Bootstrap())
	if err != nil {
		return nil, err
	}
	rows := []report.Budget{{Peer: audited, Against: "haproxy"}, {Peer: peer.DirectName}}
	for _, variant := range h.builds(peer.Audit) {
		rows = append(rows, report.Budget{Peer: variant})
	}
	contenders := h.needed(rows)
	for _, build := range append([][2]string{{"ackproxy", h.ackproxy}}, h.variants...) {
		p, err := peer.Ackproxy(build[0], build[1], peer.Fleet, "-c", policy)
		if err != nil {
			return nil, err
		}
		h.report.Peers = append(h.report.Peers, report.Peer{Name: p.Name, Title: p.Title, Version: p.Version})
		contenders = append(contenders, p)
	}
	return contenders, nil
}

func (h *headline) openQueue(ctx context.Context, q *steadyQueue) error {
	_, topicErr := h.cluster.CreateTopic(ctx, queueTopic, queuePartitions)
	contenders, err := h.queueContenders()
	if err := errors.Join(topicErr, err); err != nil {
		return err
	}
	for _, p := range contenders {
		group := "queue-" + p.Name
		if err := h.cluster.ShareGroup(ctx, group, nil); err != nil {
			return err
		}
		upstream := h.cluster.Bootstrap()
		if p.Name == "haproxy" { // it does not change the addresses in answers
			upstream = h.cluster.Nodes[0].RelayTarget()
		}
		r, err := p.Start(ctx, h.dir, portOf(upstream))
		if err != nil {
			return err
		}
		q.via = append(q.via, r)
		q.members = append(q.members, java.Member{Bootstrap: r.Addr, Group: group, Topic: queueTopic})
	}
	q.producer, err = kgo.NewClient(kgo.SeedBrokers(h.cluster.Bootstrap()), kgo.DefaultProduceTopic(queueTopic), kgo.ProducerLinger(0),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		return err
	}
	q.process, err = java.Start(ctx, h.dir, kafkaVersion)
	return err
}

func (q *steadyQueue) close() {
	if q.process != nil {
		q.process.Close()
	}
	if q.producer != nil {
		q.producer.Close()
	}
	for _, r := range q.via {
		_ = r.Stop() // it may have ended by itself
	}
}

// run produces records at random moments, and returns when all members have acknowledged them.
func (q *steadyQueue) run(ctx context.Context, rate, records int) ([]java.Consumed, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute+time.Duration(records/rate)*time.Second)
	defer cancel()
	produced := make(chan error, 1)
	go func() {
		var first kgo.FirstErrPromise
		due := time.Now()
		for i := 0; i < records && ctx.Err() == nil; i++ {
			due = due.Add(time.Duration(rand.ExpFloat64() * float64(time.Second) / float64(rate)))
			time.Sleep(time.Until(due))
			value := make([]byte, 200)
			cryptorand.Read(value)
			binary.BigEndian.PutUint64(value, uint64(time.Now().UnixMicro()))
			q.producer.Produce(ctx, &kgo.Record{Key: fmt.Append(nil, rand.Int32()), Value: value}, first.Promise())
		}
		produced <- first.Err()
	}()
	consumed, err := q.process.ConsumeTogether(ctx, q.members, records)
	return consumed, errors.Join(err, <-produced)
}

// queueTotals is what a contender has written so far.
type queueTotals struct {
	auditCounts
	letters, bytes float64
}

// totals waits until all lines are written.
func (q *steadyQueue) totals(ctx context.Context) ([]queueTotals, error) {
	all := make([]queueTotals, len(q.via))
	for i, r := range q.via {
		counts, auditErr := awaitAudit(ctx, r, 0)
		letters, lettersErr := deadLetters(ctx, r)
		bytes, sizeErr := q.logSize(ctx, r)
		if err := errors.Join(auditErr, lettersErr, sizeErr); err != nil {
			return nil, fmt.Errorf("%s: %w\n%s", r.Name, err, r.Logs())
		}
		all[i] = queueTotals{counts, letters, float64(bytes)}
	}
	return all, nil
}

func (q *steadyQueue) logSize(ctx context.Context, r *peer.Running) (size int64, err error) {
	switch r.Setup {
	case peer.Audit:
		info, err := os.Stat(r.Audit)
		if err != nil {
			return 0, err
		}
		return info.Size(), nil
	case peer.Fleet:
		brokers, err := kadm.NewClient(q.producer).DescribeAllLogDirs(ctx, nil)
		for _, dirs := range brokers {
			dirs.EachPartition(func(p kadm.DescribedLogDirPartition) {
				if strings.HasPrefix(p.Topic, r.AuditTopic()) {
					size += p.Size
				}
			})
		}
		return size, err
	}
	return 0, nil
}

func (q *steadyQueue) cpuTimes() (all []time.Duration, err error) {
	for _, r := range q.via {
		cpu, cpuErr := proc.CPU(r.PID)
		all = append(all, cpu)
		err = errors.Join(err, cpuErr)
	}
	return all, err
}

// measure is one round. The metrics are read outside the time whose CPU counts.
func (q *steadyQueue) measure(ctx context.Context, rate int) (all []map[report.Metric]float64, err error) {
	before, beforeErr := q.totals(ctx)
	cpuBefore, cpuBeforeErr := q.cpuTimes()
	consumed, runErr := q.run(ctx, rate, rate*queueSeconds)
	cpuAfter, cpuAfterErr := q.cpuTimes()
	after, afterErr := q.totals(ctx)
	if err := errors.Join(beforeErr, cpuBeforeErr, runErr, cpuAfterErr, afterErr); err != nil {
		return nil, err
	}
	for i, r := range q.via {
		records := float64(consumed[i].Records)
		figures := map[report.Metric]float64{report.P50: float64(consumed[i].LatencyMicros)}
		all = append(all, figures)
		if r.Name == peer.DirectName {
			continue
		}
		kib, err := proc.RSS(r.PID)
		if err := errors.Join(err, checkLetters(ctx, r, before[i].letters+float64(consumed[i].Rejects))); err != nil {
			return nil, fmt.Errorf("%s: %w", r.Name, err)
		}
		figures[report.RSS] = kib / 1024
		figures[report.CPURecord] = float64((cpuAfter[i] - cpuBefore[i]).Microseconds()) / records
		if r.Audited {
			figures[report.AuditLines] = after[i].written - before[i].written
			figures[report.AuditLost] = after[i].dropped - before[i].dropped
			figures[report.NoIntent] = after[i].failedIntents - before[i].failedIntents
			figures[report.LinesRecord] = figures[report.AuditLines] / records
			figures[report.BytesRecord] = (after[i].bytes - before[i].bytes) / records
		}
	}
	return all, nil
}
