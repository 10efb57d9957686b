// Package incidents stages each kind of finding of "ackproxy report", and healthy twins that look like it. All run at
// once, each in a group of its own, through six proxies. The judge compares the report with the ledgers of the consumers.
package incidents

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/attack"
	"github.com/ackproxy/ackproxy/e2e/deadletter"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

const (
	window        = 200 // offsets that a partition has in flight
	deliveryLimit = 5
	auditTopic    = "ackproxy.audit"
	letterTopic   = "dlq.all"
)

// Options configure a run.
type Options struct {
	Cluster *kafka.Cluster // one broker that no earlier run has used; nil: the embedded broker
	Dir     string         // for the files of the proxies; the caller keeps it
	Seed    uint64
	Lock    time.Duration // all times of the scenarios are multiples of it
}

// Result is the verdict of a run.
type Result struct {
	Lock                         time.Duration
	Scenarios, Findings, Records int
	Misses, FalseAlarms          []string
	Wrong                        []string // lists and counts that differ from the ledgers
	// Disturbed has the scenarios that a busy machine kept from going as planned. They are not judged.
	Disturbed []string
}

// OK reports whether all scenarios were judged, and the report was right.
func (r *Result) OK() bool { return len(r.Problems())+len(r.Disturbed) == 0 }

// Problems returns all that the report got wrong.
func (r *Result) Problems() (all []string) {
	return append(append(append(all, r.Misses...), r.FalseAlarms...), r.Wrong...)
}

// String returns the line of results.
func (r *Result) String() string {
	return fmt.Sprintf("lock=%s scenarios=%d findings=%d records=%d misses=%d false_alarms=%d wrong=%d disturbed=%d",
		r.Lock, r.Scenarios, r.Findings, r.Records, len(r.Misses), len(r.FalseAlarms), len(r.Wrong), len(r.Disturbed))
}

// run is one run of all scenarios.
type run struct {
	Options
	program   string
	bootstrap string
	fake      *kfake.Cluster
	client    *kgo.Client
	pods      map[string]*gateway.Gateway
	stages    []*stage
}

// stage is a scenario that is being played.
type stage struct {
	*scenario
	topicID [16]byte
	ledger  ledger
	// lastMarker is when the members may leave a topic whose marker they have received for the last time.
	lastMarker time.Time
	lock       time.Duration
}

// done reports whether the members can leave.
func (s *stage) done() (done bool) {
	s.ledger.with(func() {
		if s.ledger.disturbed != "" {
			done = true
			return
		}
		done = !s.endless && s.ledger.settled()
		if !done || !s.transactions {
			return
		}
		// A broker that delivers the marker does so once for each lock, and then archives it.
		if s.lastMarker.IsZero() {
			s.lastMarker = time.Now().Add((deliveryLimit + 2) * s.lock)
		}
		done = time.Now().After(s.lastMarker)
	})
	return done
}

// Run plays all scenarios and judges the report.
func Run(ctx context.Context, o Options) (result *Result, err error) {
	r := &run{Options: o, pods: map[string]*gateway.Gateway{}}
	defer func() { err = errors.Join(err, r.close()) }()
	if r.program, err = gateway.PlainProgram(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute+60*o.Lock)
	defer cancel()
	if err := r.prepare(ctx); err != nil {
		return nil, err
	}

	playing, stop := context.WithCancelCause(ctx)
	var finite, endless sync.WaitGroup
	defer endless.Wait()
	defer stop(nil)
	endless.Go(func() {
		if err := r.sendHeartbeats(playing); err != nil {
			stop(err)
		}
	})
	for i, s := range r.stages {
		group := &finite
		if s.endless {
			group = &endless
		}
		start := func(do func(context.Context) error) {
			group.Go(func() {
				if err := do(playing); err != nil {
					stop(fmt.Errorf("%s: %w", s.name, err))
				}
			})
		}
		start(func(ctx context.Context) error { return r.produce(ctx, s) })
		for j, role := range s.members {
			m := &member{role: role, run: r, stage: s, rng: rand.New(rand.NewPCG(o.Seed, uint64(100*(i+1)+j)))}
			start(m.play)
		}
	}
	finite.Wait()
	if playing.Err() == nil {
		result, err = r.judge(playing)
	}
	if playing.Err() != nil {
		return nil, context.Cause(playing)
	}
	return result, err
}

func (r *run) prepare(ctx context.Context) (err error) {
	lock := strconv.FormatInt(r.Lock.Milliseconds(), 10)
	if r.Cluster != nil {
		r.bootstrap = r.Cluster.Bootstrap()
	} else {
		r.fake, err = testkit.NewBroker(kfake.BrokerConfigs(map[string]string{
			"group.share.record.lock.duration.ms":    lock,
			"share.record.lock.sweep.interval.ms":    "50",
			"group.share.partition.max.record.locks": strconv.Itoa(window),
		}))
		if err != nil {
			return err
		}
		r.bootstrap = r.fake.ListenAddrs()[0]
	}
	if r.client, err = r.newProducer(); err != nil {
		return err
	}
	if _, err := r.createTopic(ctx, letterTopic, 1); err != nil {
		return err
	}
	for _, one := range scenarios(r.Seed) {
		s := &stage{scenario: one, lock: r.Lock, ledger: ledger{produced: map[place]bool{}}}
		r.stages = append(r.stages, s)
		if s.topicID, err = r.createTopic(ctx, s.name, s.partitions); err != nil {
			return err
		}
		if r.fake != nil {
			r.fake.SetGroupConfigs(s.name, map[string]string{"share.auto.offset.reset": "earliest"})
			continue
		}
		settings := map[string]string{"share.record.lock.duration.ms": lock, "share.partition.max.record.locks": strconv.Itoa(window)}
		if err := r.Cluster.ShareGroup(ctx, s.name, settings); err != nil {
			return err
		}
	}
	for _, name := range pods {
		if err := r.startPod(ctx, name); err != nil {
			return err
		}
	}
	return r.createGroups(ctx)
}

func (r *run) newProducer(options ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append(options, kgo.SeedBrokers(r.bootstrap), kgo.ProducerLinger(0), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
}

func (r *run) createTopic(ctx context.Context, name string, partitions int32) ([16]byte, error) {
	if r.Cluster != nil {
		return r.Cluster.CreateTopic(ctx, name, partitions)
	}
	made, err := kadm.NewClient(r.client).CreateTopic(ctx, partitions, 1, nil, name)
	return made.ID, err
}

// createGroups waits until the broker has the state of each group, so that the first fetch finds it.
func (r *run) createGroups(ctx context.Context) error {
	conn, err := attack.Dial(r.bootstrap, "")
	if err != nil {
		return err
	}
	defer conn.Close()
	admin := kadm.NewClient(r.client)
	for _, s := range r.stages {
		err := testkit.Until(ctx, "the group "+s.name, func(ctx context.Context) bool {
			admin.FindGroupCoordinators(ctx, s.name) // makes the broker create its internal topic
			return conn.Join(attack.Member{Group: s.name, ID: listedMemberID}, s.name) == nil
		})
		if err != nil {
			return err
		}
	}
	for _, s := range r.stages {
		err := testkit.Until(ctx, "the partitions of "+s.name, func(ctx context.Context) bool {
			if r.fake != nil {
				return true
			}
			described, err := admin.DescribeShareGroupOffsets(ctx, s.name)
			return err == nil && len(described[s.name].Offsets[s.name]) == int(s.partitions)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *run) startPod(ctx context.Context, name string) (err error) {
	o := gateway.Options{Upstream: r.bootstrap, Brokers: 1, Dir: filepath.Join(r.Dir, name), Program: r.program, Env: []string{"ACKPROXY_AUDIT_INSTANCE=" + name}}
	if err := os.MkdirAll(o.Dir, 0o755); err != nil {
		return err
	}
	if name != podBare {
		if o.Args, err = deadletter.Configure(o.Dir, r.bootstrap, "", map[string]any{"topic": letterTopic}); err != nil {
			return err
		}
	}
	o.Args = append(o.Args, "--audit", "kafka:"+auditTopic)
	pod, err := gateway.Start(ctx, o)
	if err == nil {
		r.pods[name] = pod
	}
	return err
}

func (r *run) produce(ctx context.Context, s *stage) (err error) {
	client := r.client
	if s.transactions {
		if client, err = r.newProducer(kgo.TransactionalID(s.name)); err != nil {
			return err
		}
		defer client.Close()
		if err := client.BeginTransaction(); err != nil {
			return err
		}
	}
	// A member can receive a record before the producer has its answer, so the ledger is told first.
	next := make([]int64, s.partitions)
	began, length := time.Now(), r.locks(s.over)
	for sent := 0; sent < s.records; {
		due := s.records
		if elapsed := time.Since(began); elapsed < length {
			due = 1 + int(float64(s.records)*float64(elapsed)/float64(length))
		}
		var records []*kgo.Record
		for ; sent < due; sent++ {
			p := int32(sent) % s.partitions
			records = append(records, &kgo.Record{Topic: s.name, Partition: p, Value: []byte(strconv.Itoa(sent))})
			s.ledger.with(func() { s.ledger.produced[place{p, next[p]}] = true })
			next[p]++
		}
		err := client.ProduceSync(ctx, records...).FirstErr()
		if kafka.Sleep(ctx, r.locks(0.03)) != nil {
			return nil
		}
		if err != nil {
			return err
		}
	}
	if s.transactions {
		err = client.EndTransaction(ctx, kgo.TryCommit)
	}
	s.ledger.with(func() { s.ledger.complete = true })
	return err
}

func (r *run) close() error {
	var errs []error
	for _, pod := range r.pods {
		if pod.Running() {
			errs = append(errs, pod.Stop())
		}
	}
	if r.client != nil {
		r.client.Close()
	}
	if r.fake != nil {
		r.fake.Close()
	}
	return errors.Join(errs...)
}

// RunPatiently runs the scenarios with a lock of two seconds. If the machine is too busy for that, it tries longer locks, each
// with a new broker from boot, which returns nil for the embedded one. A wrong report ends it at once.
func RunPatiently(ctx context.Context, dir string, seed uint64, boot func() (*kafka.Cluster, error)) (result *Result, err error) {
	for _, lock := range []time.Duration{2 * time.Second, 5 * time.Second, 12 * time.Second} {
		o := Options{Dir: filepath.Join(dir, lock.String()), Seed: seed, Lock: lock}
		if o.Cluster, err = boot(); err != nil {
			return nil, err
		}
		result, err = Run(ctx, o)
		if o.Cluster != nil {
			err = errors.Join(err, o.Cluster.Close())
		}
		if err != nil || len(result.Disturbed) == 0 || len(result.Problems()) > 0 {
			break
		}
	}
	return result, err
}
