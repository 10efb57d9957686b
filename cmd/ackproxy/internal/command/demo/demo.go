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
	Proxies int   // up to Members; more than one write to a topic, and the page is that of the fleet
	Once    bool  // stop when every record is settled; otherwise produce at Rate until stopped
	Rate    int64 // records a second if Once is false
	Seed    uint64
	TLS     bool    // use TLS everywhere
	Screen  *Screen // where to draw the progress; may be nil
	Page    string  // address of the live page, for the screen; may be empty

	Admin net.Listener    // for the live page; may be nil
	Ports portrange.Range // of brokers, proxies and the page

	// Between, if set, wraps the writer that compares the audit log with the members. Tests use it to inject mistakes.
	Between func(comparison io.Writer) io.Writer
	started func(*stage) // called once brokers and proxies run; may be nil
	joined  func(*stage) // called once the members have joined; may be nil
}

// demo is one run of the demo.
type demo struct {
	Options
	began    time.Time
	stage    *stage
	tally    *tally
	notes    notes
	admin    *kadm.Client
	producer *producer
	members  []*member
	late     *latecomer
	mailbox  *mailbox
	work     sync.WaitGroup // the loops of the members
	leave    context.CancelFunc
	history  history // for the screen
}

// Run runs the demo until it is finished or stop is closed. After stop, it produces no more records and settles the
// existing ones. If ctx is cancelled, the members leave at once and release their records. If Report.Played is true,
// the Result is valid even if there is an error. The error says why the demo did not finish.
func Run(ctx context.Context, stop <-chan struct{}, o Options) (Result, Report, error) {
	d := &demo{Options: o, began: time.Now(), tally: newTally(), notes: notes{seen: map[string]bool{}}}
	if err := d.start(ctx, stop); err != nil {
		return Result{}, d.report(), errors.Join(err, d.end())
	}
	if o.joined != nil {
		o.joined(d.stage)
	}
	err := errors.Join(d.play(ctx, stop), d.end())
	r := d.tally.result()
	r.Records, r.Escapes = d.producer.produced.Load(), d.stage.lookout.escapes()
	r.judge()
	report := d.report()
	report.Played = true
	return r, report, err
}

// lines returns the writer for the audit log.
func (d *demo) lines() io.Writer {
	if d.Between != nil {
		return d.Between(d.tally)
	}
	return d.tally
}

// topics returns the topics. One has a partition on each broker, so that a member can have one for itself. The other
// has fewer partitions than there are members, if possible, so that members share them and a released record can go to
// another member.
func (d *demo) topics() []topic {
	return []topic{{"orders", int32(d.Brokers)}, {"refunds", int32(max(1, min(d.Brokers, d.Members-1)))}}
}

// start starts all parts and waits until all members have joined the group and have their partitions.
func (d *demo) start(ctx context.Context, stop <-chan struct{}) error {
	var err error
	if d.stage, err = newStage(d.Options, d.lines(), &d.notes); err != nil {
		return err
	}
	d.leave = func() {}
	if d.started != nil {
		d.started(d.stage)
	}
	cl, err := d.stage.client("demo-producer", kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return err
	}
	d.admin = kadm.NewClient(cl)
	d.producer = &producer{cl: cl, topics: d.topics(), limit: d.Records, ends: map[string]map[int32]int64{},
		settled: func() int64 { settled, _ := d.tally.finished(); return settled }}
	if !d.Once {
		d.producer.rate = d.Rate
	}
	if err := d.stage.createTopics(ctx, d.admin, append(d.topics(), topic{dlqTopic, 1})); err != nil {
		return err
	}
	if d.late, err = newLatecomer(d.stage, d.tally); err != nil {
		return err
	}
	if d.mailbox, err = newMailbox(d.stage, d.tally); err != nil {
		return err
	}
	running, leave := context.WithCancel(ctx)
	d.leave = leave
	d.work.Go(func() { d.mailbox.read(running, math.MaxInt64) })
	for i := range d.Members {
		var b behaviour
		if !d.Once {
			b.hurry = stop
			b.faulty = i > 0 && i == d.Members-1
		}
		m, err := newMember(d.stage, i+1, pattern{seed: d.Seed, calm: !d.Once}, b, d.late, d.notes.add)
		if err != nil {
			return err
		}
		d.members = append(d.members, m)
		d.work.Go(func() { m.run(running) })
	}
	if !d.Once {
		d.work.Go(func() { crashes(running, stop, d.stage, d.notes.add) })
	}
	return d.join(ctx)
}

// join waits until all members have the latest assignment, and gives their ids to the tally.
func (d *demo) join(ctx context.Context) error {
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
			d.tally.enrol(ids)
			return nil
		}
		if contexts.Sleep(ctx, 20*time.Millisecond) != nil {
			return fmt.Errorf("members did not join: %w", errors.Join(context.Cause(ctx), err, g.Err))
		}
	}
}

// end makes the members leave and closes everything else. After that, both sides of the tally are complete.
func (d *demo) end() error {
	if d.stage == nil {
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
	if d.late != nil {
		d.late.cl.Close()
	}
	if d.mailbox != nil {
		if letters := d.stage.cluster.PartitionInfo(dlqTopic, 0); letters != nil {
			d.mailbox.read(ctx, letters.HighWatermark)
		}
		d.mailbox.cl.Close()
	}
	if d.admin != nil {
		d.admin.Close() // also closes the client of the producer
	}
	return d.stage.close()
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
