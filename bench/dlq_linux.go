package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/bench/internal/peer"
	"github.com/ackproxy/ackproxy/bench/internal/proc"
	"github.com/ackproxy/ackproxy/e2e/kafka"
)

const dlqUsage = `Have a share group on a real broker reject large records while the dead-letter cluster does not answer, and watch the
resident memory of ackproxy. Needs Java 25, and Maven the first time.

  go run ./bench dlq -time 20s`

const (
	outageTopic   = "outage"
	outageBytes   = 64 << 10 // size of a record; what ten members poll needs more memory than the policy has
	outageRecords = 16_000
	outageMembers = 16 // and as many partitions
)

const outageConfiguration = `protocol: {keep_records: 16MiB, max_buffered: 32MiB, max_frame: 32MiB}
policies:
- name: dlq
  builtin: dlq
  config: {cluster: {bootstrap: [%q]}, source: {bootstrap: [%q]}, topic: "dlq.{group}", memory: 16MiB, max_record: 8MiB}
`

// outage is the state of dlqCommand.
type outage struct {
	bench
	rejected atomic.Int64
}

func dlqCommand(ctx context.Context, args []string) (err error) {
	o := &outage{}
	f := newFlags(dlqUsage)
	f.DurationVar(&o.window, "time", 20*time.Second, "how long the members reject")
	o.reportFlags(f)
	if err := parse(f, args, 0); err != nil {
		return err
	}
	o.say = newProgress()
	o.dir, err = os.MkdirTemp("", "ackproxy-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(o.dir)
	o.report = o.newReport("dlq", append([]string{"dlq"}, args...))
	if err := o.build(ctx); err != nil {
		return err
	}
	if err := o.boot(ctx); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, o.cluster.Close()) }()
	if err := o.measure(ctx); err != nil {
		return fmt.Errorf("%w\n%s", err, o.cluster.Logs(10))
	}
	return o.finish()
}

// measure reports the peak of the resident memory. The dead-letter cluster accepts connections but never answers.
func (o *outage) measure(ctx context.Context) error {
	if err := errors.Join(o.fill(ctx), o.cluster.ShareGroup(ctx, outageTopic, nil)); err != nil {
		return err
	}
	silent, err := net.Listen("tcp", "127.0.0.1:0") // the kernel accepts the connections
	if err != nil {
		return err
	}
	defer silent.Close()
	r, err := o.startProxy(ctx, silent.Addr().String())
	if err != nil {
		return err
	}
	defer r.Stop()
	o.say.now("rejecting")
	polling, stop := context.WithTimeout(ctx, o.window)
	defer stop()
	errs := make([]error, outageMembers)
	var members sync.WaitGroup
	for i := range errs {
		members.Go(func() { errs[i] = o.reject(polling, r.Addr) })
	}
	peak, err := peakMemory(polling, r.PID)
	members.Wait()
	if o.rejected.Load() == 0 {
		errs = append(errs, errors.New("no record was rejected"))
	}
	o.report.Findings = append(o.report.Findings, fmt.Sprintf("%d Rejects of %d KiB, at most %.0f MiB resident", o.rejected.Load(), outageBytes>>10, peak))
	return errors.Join(append(errs, err)...)
}

func (o *outage) startProxy(ctx context.Context, letters string) (*peer.Running, error) {
	file := filepath.Join(o.dir, "policy.yaml")
	if err := os.WriteFile(file, fmt.Appendf(nil, outageConfiguration, letters, o.cluster.Bootstrap()), 0o600); err != nil {
		return nil, err
	}
	p, err := peer.Ackproxy("ackproxy", o.ackproxy, peer.Nothing, "--config", file)
	if err != nil {
		return nil, err
	}
	return p.Start(ctx, o.dir, portOf(o.cluster.Bootstrap()))
}

// fill creates the topic with its records.
func (o *outage) fill(ctx context.Context) error {
	o.say.now("writing %d records of %d bytes", outageRecords, outageBytes)
	if _, err := o.cluster.CreateTopic(ctx, outageTopic, outageMembers); err != nil {
		return err
	}
	cl, err := kgo.NewClient(kgo.SeedBrokers(o.cluster.Bootstrap()), kgo.DefaultProduceTopic(outageTopic), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ProducerBatchMaxBytes(900_000), kgo.ProducerLinger(50*time.Millisecond), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()),
		kgo.MaxBufferedBytes(64<<20))
	if err != nil {
		return err
	}
	defer cl.Close()
	value := make([]byte, outageBytes)
	_, _ = rand.NewChaCha8([32]byte{3}).Read(value)
	failed := kgo.AbortingFirstErrPromise(cl)
	for range outageRecords {
		cl.Produce(ctx, &kgo.Record{Value: value}, failed.Promise())
	}
	return errors.Join(cl.Flush(ctx), failed.Err())
}

// reject is a member that rejects all records until ctx ends.
func (o *outage) reject(ctx context.Context, proxy string) error {
	cl, err := kgo.NewClient(kgo.SeedBrokers(proxy), kgo.ConsumeTopics(outageTopic), kgo.ShareGroup(outageTopic), kgo.ShareMaxRecords(pollRecords))
	if err != nil {
		return err
	}
	defer cl.Close()
	for {
		fetches := cl.PollFetches(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if err := fetches.Err(); err != nil {
			return err
		}
		for r := range fetches.RecordsAll() {
			r.Ack(kgo.AckReject)
			o.rejected.Add(1)
		}
	}
}

// peakMemory returns the highest resident memory of a process until ctx ends, in MiB.
func peakMemory(ctx context.Context, pid int) (peak float64, err error) {
	for kafka.Sleep(ctx, 50*time.Millisecond) == nil {
		kib, err := proc.RSS(pid)
		if err != nil {
			return 0, err
		}
		peak = max(peak, kib/1024)
	}
	return peak, nil
}
