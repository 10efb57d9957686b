package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/bench/internal/peer"
	"github.com/ackproxy/ackproxy/bench/internal/proc"
	"github.com/ackproxy/ackproxy/bench/internal/report"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

const dlqUsage = `Have a share group on a real broker work off a backlog of 1 KiB records, and reject some of them: through ackproxy without a
policy, and through one whose policy writes dead letters to the same broker. Then flood the policy with large rejects while the dead-letter cluster does
not answer, and watch the resident memory. Needs Java 17, and Maven the first time.

  go run ./bench dlq -rounds 5`

// dlqRun is the state of dlqCommand.
type dlqRun struct {
	bench
	seconds                         float64
	warmRounds, partitions, rejects int
	members, backlog                int
	work                            time.Duration
	flood                           float64 // in seconds
}

const (
	recordBytes = 1 << 10
	crewWarm    = 2 * time.Second
	rejectsName = "rejects"
	dlqTopic    = "backlog"
	dlqOff      = "ackproxy"
	dlqOn       = "ackproxy-dlq"
	dlqFlooded  = "ackproxy-flooded"
)

func (d *dlqRun) parse(args []string) error {
	f := newFlags(dlqUsage)
	f.Float64Var(&d.seconds, "seconds", 5, "of each measurement of a round")
	f.IntVar(&d.rounds, "rounds", 5, "how often everything is measured")
	f.IntVar(&d.warmRounds, "warm", 3, "rounds before those, which do not count: Java compiles what it has done often, for a minute or more")
	f.IntVar(&d.partitions, "partitions", 16, "of the topic")
	f.IntVar(&d.members, "members", 16, "of the share group")
	f.DurationVar(&d.work, "work", 0, "what a member takes for the records of a poll; with 0 broker, members and proxy are out of CPU time")
	f.IntVar(&d.backlog, "backlog", 1_500_000, "records of 1 KiB that wait")
	f.Float64Var(&d.flood, "flood", 20, "seconds of the flood; 0 leaves it out")
	f.IntVar(&d.rejects, "rejects", 1, "percentage of the records that are rejected")
	d.reportFlags(f)
	if err := parse(f, args, 0); err != nil {
		return err
	}
	if d.seconds <= 0 || d.rounds < 0 || d.warmRounds < 0 || d.work < 0 || d.partitions < 1 || d.members < 1 || d.backlog < 1000 || d.rejects < 0 || d.rejects > 100 {
		return misuse{errors.New("a number is out of range: see -h")}
	}
	return nil
}

func dlqCommand(ctx context.Context, args []string) (err error) {
	d := &dlqRun{}
	if err := d.parse(args); err != nil {
		return err
	}
	d.running, d.say, d.random = map[string]*peer.Running{}, newProgress(), rand.New(rand.NewPCG(1, 0))
	if d.dir, err = os.MkdirTemp("", "ackproxy-bench-"); err != nil {
		return err
	}
	defer os.RemoveAll(d.dir)
	d.report = d.newReport("dlq", append([]string{"dlq"}, args...))
	if err := d.build(ctx); err != nil {
		return err
	}
	if err := d.boot(ctx); err != nil {
		return err
	}
	defer func() {
		d.stop()
		err = errors.Join(err, d.cluster.Close())
	}()
	if err := d.measureAll(ctx); err != nil {
		return fmt.Errorf("%w\n%s", err, d.cluster.Logs(10))
	}
	return d.finish()
}

func (d *dlqRun) measureAll(ctx context.Context) error {
	if err := d.start(ctx); err != nil {
		return err
	}
	if d.rounds > 0 {
		d.budgets = append(d.budgets, ratio(rejectsName, report.Records, dlqOn, dlqOff))
	}
	for round := -d.warmRounds; d.rounds > 0 && round < d.rounds; round++ {
		if err := d.round(ctx, round); err != nil {
			return err
		}
	}
	if d.flood == 0 {
		return nil
	}
	if err := d.flooded(ctx); err != nil {
		return fmt.Errorf("flood: %w", err)
	}
	return nil
}

// start fills the backlog, and starts the proxies.
func (d *dlqRun) start(ctx context.Context) error {
	d.report.Workloads = append(d.report.Workloads, report.Workload{Name: rejectsName, Title: fmt.Sprintf(
		"Kafka %s, franz-go: %d members of a share group, %d records a poll, 1 KiB each, %d partitions; %d %% rejected", kafkaVersion, d.members,
		pollRecords, d.partitions, d.rejects), Show: []report.Metric{report.Records, report.CPURecord, report.BrokerRec, report.ClientRec, report.RSS}})
	if err := d.fill(ctx, dlqTopic, d.backlog, recordBytes); err != nil {
		return err
	}
	return errors.Join(d.proxy(ctx, dlqOff, "no policy", "", limits{}), d.proxy(ctx, dlqOn, "dead letters to the same broker", d.cluster.Bootstrap(), usual))
}

const dlqConfiguration = `protocol: {keep_records: %dMiB, max_buffered: %dMiB, max_frame: 32MiB}
policies:
- name: dlq
  builtin: dlq
  config: {cluster: {bootstrap: [%q]}, source: {bootstrap: [%q]}, topic: "dlq.{group}", memory: %dMiB, max_record: 8MiB}
`

// limits are the memory limits in the configuration, in MiB.
type limits struct{ keepRecords, maxBuffered, memory int }

var usual, small = limits{64, 256, 64}, limits{16, 32, 16} // usual has the defaults

// proxy starts a proxy with the dead-letter policy, or without it if letters is empty.
func (d *dlqRun) proxy(ctx context.Context, name, title, letters string, l limits) error {
	var flags []string
	if letters != "" {
		text := fmt.Sprintf(dlqConfiguration, l.keepRecords, l.maxBuffered, letters, d.cluster.Bootstrap(), l.memory)
		file := filepath.Join(d.dir, name+".yaml")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			return err
		}
		flags = []string{"--config", file}
	}
	p, err := peer.Ackproxy(name, d.ackproxy, peer.Nothing, flags...)
	if err != nil {
		return err
	}
	p.Title = title
	d.peers = append(d.peers, p)
	d.report.Peers = append(d.report.Peers, report.Peer{Name: p.Name, Title: p.Title, Version: p.Version})
	r, err := p.Start(ctx, d.dir, d.port())
	if err == nil {
		d.running[name] = r
	}
	return err
}

// fill creates a topic with n records of the given size.
func (d *dlqRun) fill(ctx context.Context, topic string, n, bytes int) error {
	d.say.now("writing %d records of %d bytes", n, bytes)
	if _, err := d.cluster.CreateTopic(ctx, topic, int32(d.partitions)); err != nil {
		return err
	}
	// Each batch has as many records as a poll returns, because brokers acquire whole batches.
	cl, err := kgo.NewClient(kgo.SeedBrokers(d.cluster.Bootstrap()), kgo.DefaultProduceTopic(topic), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ProducerBatchMaxBytes(int32(min(pollRecords*(bytes+16), 900_000))), kgo.ProducerLinger(50*time.Millisecond), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()),
		kgo.MaxBufferedBytes(64<<20))
	if err != nil {
		return err
	}
	defer cl.Close()
	value := make([]byte, bytes)
	_, _ = rand.NewChaCha8([32]byte{3}).Read(value)
	failed := kgo.AbortingFirstErrPromise(cl)
	for range n {
		cl.Produce(ctx, &kgo.Record{Value: value}, failed.Promise())
	}
	return errors.Join(cl.Flush(ctx), failed.Err())
}

// round measures both proxies, in random order. Negative rounds are for warming up.
func (d *dlqRun) round(ctx context.Context, round int) error {
	for _, at := range d.random.Perm(2) {
		r := d.running[[]string{dlqOff, dlqOn}[at]]
		d.say.now("round %d of %d: %s", round+1+d.warmRounds, d.rounds+d.warmRounds, r.Name)
		if err := d.measure(ctx, r, round); err != nil {
			return fmt.Errorf("%s: %w\n%s", r.Name, err, r.Logs())
		}
	}
	return nil
}

// measure adds one measurement with a new group, and checks that the dead letters were written.
func (d *dlqRun) measure(ctx context.Context, r *peer.Running, round int) error {
	group := fmt.Sprintf("%s-%d", r.Name, round)
	letters := "dlq." + group
	if err := d.cluster.ShareGroup(ctx, group, nil); err != nil {
		return err
	}
	if _, err := d.cluster.CreateTopic(ctx, letters, int32(d.partitions)); err != nil {
		return err
	}
	c := crew{seeds: r.Addr, topic: dlqTopic, group: group, members: d.members, rejects: d.rejects, backlog: d.backlog, work: d.work, warm: crewWarm,
		window: time.Duration(d.seconds * float64(time.Second)), pids: d.pids(r)}
	figures, err := c.run(ctx)
	if err != nil {
		return err
	}
	kib, err := proc.RSS(r.PID)
	if err != nil {
		return err
	}
	figures[report.RSS] = kib / 1024
	if round >= 0 {
		d.report.Cell(r.Name, rejectsName).Add(round, figures)
	}
	if r.Name == dlqOn {
		if err := d.complete(ctx, letters, c.rejected.Load()); err != nil {
			return err
		}
	}
	_, err = d.cluster.Admin().DeleteTopics(ctx, letters)
	return err
}

// pids returns the processes whose CPU time is measured, by metric.
func (d *dlqRun) pids(r *peer.Running) map[report.Metric]int {
	return map[report.Metric]int{report.CPURecord: r.PID, report.BrokerRec: d.cluster.Nodes[0].PID(), report.ClientRec: os.Getpid()}
}

// complete waits until a dead-letter topic has a dead letter for each Reject. Some of them may come from the spool.
func (d *dlqRun) complete(ctx context.Context, letters string, rejects int64) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	var n int64
	err := testkit.Until(ctx, "dead letters", func(ctx context.Context) bool {
		ends, err := d.cluster.Admin().ListEndOffsets(ctx, letters)
		n = 0
		ends.Each(func(o kadm.ListedOffset) { n += o.Offset })
		return err == nil && n >= rejects
	})
	if err != nil {
		return fmt.Errorf("%d of %d: %w", n, rejects, err)
	}
	return nil
}
