package demo

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/app/portrange"
	"github.com/ackproxy/ackproxy/internal/util/contexts"
	auditevent "github.com/ackproxy/ackproxy/policy/audit/event"
)

// Limits of Options.
const (
	MaxMembers = 32
	MaxBrokers = 16
)

// Options configure the demo.
type Options struct {
	Records int64 // records to produce; 0 means no limit, and needs Once to be false
	Members int   // 1 to MaxMembers
	Brokers int   // 1 to MaxBrokers
	Proxies int   // up to Members; more than one write to a topic, and the page is for the fleet
	Once    bool  // stop when every record is settled; otherwise produce at Rate until stopped
	Rate    int64 // records a second if Once is false
	Seed    uint64
	TLS     bool    // use TLS everywhere
	Screen  *Screen // where to draw the progress; may be nil
	Page    string  // address of the web UI, for the screen; may be empty

	Admin net.Listener    // for the web UI; may be nil
	Ports portrange.Range // the ports for brokers, proxies and the pages

	letterPage *letterPage // may be nil

	// Between, if set, wraps the writer that compares the audit log with the members. Tests use it to inject mistakes.
	Between   func(comparison io.Writer) io.Writer
	onStarted func(*environment) // called once brokers and proxies run; may be nil
	onJoined  func(*environment) // called once the members have joined; may be nil
}

// demo is one run of the demo.
type demo struct {
	Options
	startedAt time.Time
	env       *environment
	tally     *tally
	notes     notes
	admin     *kadm.Client
	producer  *producer
	members   []*member
	latecomer *nonHolderClient
	dlqReader *dlqReader
	work      sync.WaitGroup // the loops of the members
	leave     context.CancelFunc
	history   ackRateHistory // for the screen
}

// Run runs the demo until it is finished or stop is closed. After stop, it produces no more records and settles the
// existing ones. If ctx is cancelled, the members leave at once and release their records. If Report.Played is true,
// the Result is valid even if there is an error. The error says why the demo did not finish.
func Run(ctx context.Context, stop <-chan struct{}, o Options) (Result, Report, error) {
	d := &demo{Options: o, startedAt: time.Now(), tally: newTally(), notes: notes{seen: map[string]bool{}}}
	if err := d.start(ctx, stop); err != nil {
		return Result{}, d.buildReport(), errors.Join(err, d.shutDown())
	}
	if o.onJoined != nil {
		o.onJoined(d.env)
	}

	err := errors.Join(d.produceUntilSettled(ctx, stop), d.shutDown())
	r := d.tally.buildResult()
	r.Records, r.Escapes = d.producer.produced.Load(), d.env.leakDetector.leakCount()
	r.setWhetherAuditLogMatches()
	report := d.buildReport()
	report.Played = true
	return r, report, err
}

// auditWriter returns the writer for the audit log.
func (d *demo) auditWriter() io.Writer {
	if d.Between != nil {
		return d.Between(d.tally)
	}
	return d.tally
}

// sourceTopics returns the topics. One has a partition on each broker, so that a member can have one for itself. The
// other has fewer partitions than there are members, if possible, so that members share them and a released record can
// go to another member.
func (d *demo) sourceTopics() []topic {
	return []topic{{"orders", int32(d.Brokers)}, {"refunds", int32(max(1, min(d.Brokers, d.Members-1)))}}
}

// start starts all parts and waits until all members have joined the group and have their partitions.
func (d *demo) start(ctx context.Context, stop <-chan struct{}) error {
	var err error
	if d.env, err = startEnvironment(d.Options, d.auditWriter(), &d.notes); err != nil {
		return err
	}

	d.leave = func() {}
	if d.onStarted != nil {
		d.onStarted(d.env)
	}

	cl, err := d.env.newClient("demo-producer", kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return err
	}

	d.admin = kadm.NewClient(cl)
	d.producer = &producer{
		cl:      cl,
		topics:  d.sourceTopics(),
		limit:   d.Records,
		ends:    map[string]map[int32]int64{},
		settled: func() int64 { settled, _ := d.tally.progressCounts(); return settled },
	}

	if !d.Once {
		d.producer.rate = d.Rate
	}
	if err := d.env.createTopics(ctx, d.admin,
		append(d.sourceTopics(), topic{name: dlqTopic, partitions: 1})); err != nil {
		return err
	}
	if d.latecomer, err = newNonHolderClient(d.env, d.tally); err != nil {
		return err
	}
	if d.dlqReader, err = newDLQReader(d.env, d.tally); err != nil {
		return err
	}

	running, leave := context.WithCancel(ctx)
	d.leave = leave
	d.work.Go(func() { d.dlqReader.readUntilOffset(running, math.MaxInt64) })
	if d.letterPage != nil {
		d.work.Go(func() { d.serveLetterPage(running, stop) })
	}

	for i := range d.Members {
		var b behaviour
		if !d.Once {
			b.slowUntil = stop
			b.faulty = i > 0 && i == d.Members-1
		}
		m, err := newMember(d.env, i+1, ackPattern{seed: d.Seed, calm: !d.Once}, b, d.latecomer, d.notes.add)
		if err != nil {
			return err
		}
		d.members = append(d.members, m)
		d.work.Go(func() { m.run(running) })
	}

	if !d.Once {
		d.work.Go(func() { runCrashingConsumers(running, stop, d.env, d.notes.add) })
	}
	return d.waitForMembers(ctx)
}

// waitForMembers waits until all members have the latest assignment, and gives their ids to the tally.
func (d *demo) waitForMembers(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()

	for {
		described, err := d.admin.DescribeShareGroups(ctx, group)
		g := described[group]
		ids := map[string]string{}
		for _, m := range g.Members {
			if m.MemberEpoch == g.GroupEpoch {
				ids[m.MemberID] = m.ClientID
			}
		}

		if len(ids) == len(d.members) {
			d.tally.setMemberNames(ids)
			return nil
		}
		if contexts.Sleep(ctx, 20*time.Millisecond) != nil {
			return fmt.Errorf("members did not join: %w", errors.Join(context.Cause(ctx), err, g.Err))
		}
	}
}

// shutDown makes the members leave and closes everything else. After that, both sides of the tally are complete.
func (d *demo) shutDown() error {
	if d.env == nil {
		return nil
	}

	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()

	d.leave()
	d.work.Wait()
	var closing sync.WaitGroup
	for _, m := range d.members {
		closing.Go(func() { m.close(ctx) })
	}

	closing.Wait()
	if d.latecomer != nil {
		d.latecomer.cl.Close()
	}
	if d.dlqReader != nil {
		if letters := d.env.cluster.PartitionInfo(dlqTopic, 0); letters != nil {
			d.dlqReader.readUntilOffset(ctx, letters.HighWatermark)
		}
		d.dlqReader.cl.Close()
	}

	if d.admin != nil {
		d.admin.Close() // also closes the client of the producer
	}
	return d.env.close()
}

// notes collects problems, each one once. It also receives the log of the proxy.
type notes struct {
	mu   sync.Mutex
	list []string
	seen map[string]bool
}

// maxNotes limits the number of notes.
const maxNotes = 20

func (n *notes) add(s string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.list) < maxNotes && !n.seen[s] {
		n.seen[s] = true
		n.list = append(n.list, s)
	}
}

// Write adds a line of the proxy's log, unless it only says that a rule of the user acts.
func (n *notes) Write(line []byte) (int, error) {
	var entry struct{ Reason string }
	if json.Unmarshal(line, &entry) != nil || entry.Reason != auditevent.ReasonRule {
		n.add("proxy: " + strings.TrimSpace(string(line)))
	}
	return len(line), nil
}
