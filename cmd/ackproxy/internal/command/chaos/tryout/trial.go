package tryout

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/app/portrange"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/util/contexts"
	"github.com/ackproxy/ackproxy/internal/util/times"
	"github.com/ackproxy/ackproxy/policy/chaos"
)

// Options configure a test. Commands may contain {bootstrap}, {topic}, {group}, {member} and {dir}.
type Options struct {
	Scenario        *chaos.Scenario
	Command         []string
	Members         int              // processes of the consumer, at least 1
	Records         []Record         // nil: generated ones
	OutputTopics    []string         // further topics to create
	EvidenceTopic   string           // has the keys of finished records; may be empty
	EvidenceCommand string           // for the shell; prints the keys of finished records; may be empty
	EvidencePattern *regexp.Regexp   // only lines and output records that match it are evidence; may be nil
	SetupCommand    string           // for the shell; runs before the consumer starts; may be empty
	Strict          bool             // what was not checked fails the test
	Upstream        *config.Upstream // Kafka brokers; nil means an embedded broker
	DeleteTopic     bool             // delete the topic that the test has created, so that another test can follow
	Output          io.Writer        // receives the output of the consumer; may be nil
	Warn            func(string)     // receives warnings about a new topic; may be nil
	Compression     string           // of the records: a key of Compressions; empty means none
	FixedLock       bool             // keep the lock of the scenario, even if the consumer is too slow for it
	Ports           portrange.Range
	Baselines       Baselines // shared by all tests of one consumer; may be nil
}

const (
	startTimeout = 3 * time.Minute // until a consumer's first fetch; some have to be compiled first
	joinTimeout  = time.Minute     // from its first heartbeat to its first record
	stopTimeout  = 10 * time.Second
	pollInterval = 100 * time.Millisecond
)

// trial is one test.
type trial struct {
	Options
	dir        string
	stage      *stage
	book       *book
	ids        idSet
	printed    *printedKeys
	faults     *chaos.Policy
	members    []*member
	clock      clock     // at the end of the test, before the consumer was stopped
	ended      string    // why the test ended before all records were settled
	crawled    bool      // it ended because the consumer had become much slower
	stopped    time.Time // when the consumer was told to stop at the end
	work       evidence
	unreadable error // why there is no evidence

	outputMu sync.Mutex
	output   tail

	mu         sync.Mutex // taken before book.mu
	schedule   schedule
	pace       pace
	direct     bool // no other program passes on the standard output of the consumer
	over       bool // no more process faults
	joined     time.Time
	otherGroup string // a group that the consumer has used, and that is not the scenario's
}

// Run tests a consumer and stops it. An error means that the test could not run.
func Run(ctx context.Context, o Options) (*Result, error) {
	t, err := play(ctx, o)
	if err != nil {
		return nil, err
	}
	t.examineEvidence(ctx)
	recovery := t.checkRecovery(ctx)
	if ctx.Err() != nil {
		return nil, fmt.Errorf("interrupted: %w", context.Cause(ctx))
	}
	return t.judge(recovery), nil
}

// play runs the consumer through a scenario, and collects the evidence. Nothing runs afterwards.
func play(ctx context.Context, o Options) (*trial, error) {
	records := traffic(o.Scenario.Traffic, o.Records)
	t := &trial{Options: o, stage: &stage{Traffic: o.Scenario.Traffic, warn: o.Warn}, book: newBook(o.Scenario.Traffic, records),
		ids: newIDSet(records, o.Records == nil), schedule: newSchedule(o.Scenario)}
	t.printed = newPrintedKeys(t.ids, o.EvidencePattern)
	err := t.prepare(ctx)
	if err == nil {
		err = t.consume(ctx)
	}
	if err == nil && ctx.Err() == nil {
		t.work, t.unreadable = t.collect(ctx)
	}
	for _, m := range t.members {
		err = errors.Join(err, m.close())
	}
	err = errors.Join(err, t.stage.close(o.DeleteTopic))
	_ = os.RemoveAll(t.dir) // files that the consumer has protected do not change the result
	if ctx.Err() != nil {
		return nil, fmt.Errorf("interrupted: %w", context.Cause(ctx))
	}
	return t, err
}

// prepare starts everything but the consumer.
func (t *trial) prepare(ctx context.Context) (err error) {
	if t.dir, err = os.MkdirTemp("", "ackproxy-chaos-"); err != nil {
		return err
	}
	if err := t.stage.open(ctx, &t.Options, len(t.book.entries)); err != nil {
		return err
	}
	if t.SetupCommand != "" {
		if err := t.runShell(ctx, t.SetupCommand, func([]byte) {}); err != nil {
			return fmt.Errorf("the setup command: %w", err)
		}
	}
	if t.EvidenceCommand != "" {
		if old, _ := t.collect(ctx); len(old.counts) > 0 { // it may fail until the consumer has created its tables
			return fmt.Errorf("the evidence command prints %d keys before the consumer has started, which would hide losses: remove them with --setup-command", len(old.counts))
		}
	}
	t.faults = chaos.New(t.Scenario, chaos.Options{TopicName: t.topicName, Fault: t.book.fault})
	for i := range t.Members {
		m := &member{Policy: t.faults, trial: t, number: i + 1, struck: make(chan *strike, 1), struckIDs: map[string]*strike{}}
		if err := m.serve(ctx); err != nil {
			return err
		}
		t.members = append(t.members, m)
	}
	return nil
}

func (t *trial) topicName(id codec.UUID) (string, bool) {
	for _, m := range t.members {
		if name, ok := m.app.Server().TopicName(id); ok {
			return name, true
		}
	}
	return "", false
}

// expand fills in the placeholders of a command.
func (t *trial) expand(text, bootstrap string, member int, quote func(string) string) string {
	return strings.NewReplacer("{bootstrap}", quote(bootstrap), "{topic}", quote(t.stage.Topic), "{group}", quote(t.stage.Group),
		"{member}", strconv.Itoa(member), "{dir}", quote(t.dir)).Replace(text)
}

// environment returns the variables for a command. Python would lose buffered keys when it is killed.
func environment(bootstrap string) []string {
	return []string{"KAFKA_BOOTSTRAP_SERVERS=" + bootstrap, "SPRING_KAFKA_BOOTSTRAP_SERVERS=" + bootstrap, "PYTHONUNBUFFERED=1"}
}

// consume runs the members until the test is decided, and stops them.
func (t *trial) consume(ctx context.Context) error {
	if t.Members == 1 {
		if err := t.stage.fill(ctx, t.book.entries); err != nil {
			return err
		}
	}
	var running sync.WaitGroup
	defer running.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	stopped := make(chan error, len(t.members))
	for _, m := range t.members {
		running.Go(func() {
			if err := m.run(ctx); err != nil {
				stopped <- err
			}
		})
	}
	err := t.watch(ctx, stopped)
	t.mu.Lock()
	t.over, t.clock = true, t.book.times()
	t.mu.Unlock()
	if c := &t.clock; t.ended != "" && !c.progress.IsZero() {
		c.stall = max(c.stall, time.Since(c.progress))
	}
	if err == nil && t.ended == "" {
		t.drain(ctx)
	}
	t.stopped = time.Now()
	return err
}

// watch waits until the consumer is done, has stopped, or takes too long.
func (t *trial) watch(ctx context.Context, stopped <-chan error) error {
	for t.ended == "" && contexts.Sleep(ctx, pollInterval) == nil {
		if err := t.fitPace(ctx); err != nil {
			return err
		}
		gone := len(stopped) > 0 // before the broker is asked, so that its last acknowledgements count
		settled := t.stage.settled(ctx, t.book)
		faulted, starting := t.memberStates()
		if faulted || starting > 0 {
			t.book.resetClock()
		}
		switch {
		case settled && (!faulted || gone):
			return nil
		case gone:
			t.ended = (<-stopped).Error()
		case t.stage.filled.IsZero() && starting == 0: // only now, or the first member could take all records
			if err := t.stage.fill(ctx, t.book.entries); err != nil {
				return err
			}
		default:
			t.ended = t.overdue(starting)
		}
	}
	return nil
}

// memberStates reports whether a process fault is under way, and for how long a member has been starting.
func (t *trial) memberStates() (faulted bool, starting time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, m := range t.members {
		faulted = faulted || m.fault != nil
		if m.current == nil {
			starting = max(starting, 1)
		} else if !m.current.fetching {
			starting = max(starting, time.Since(m.current.started))
		}
	}
	return faulted, starting
}

// overdue says what has taken too long, or returns "".
func (t *trial) overdue(starting time.Duration) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.book.times()
	waits := c.progress.IsZero() && !t.joined.IsZero() && !t.stage.filled.IsZero()
	switch expect := t.expect(c); {
	case starting > startTimeout, waits && min(time.Since(t.joined), time.Since(t.stage.filled)) > max(joinTimeout, expect.Recovered):
		why := fmt.Sprintf("the consumer fetched nothing; it must read the topic %s (--topic) in the group %s (--group) from $KAFKA_BOOTSTRAP_SERVERS or {bootstrap}", t.stage.Topic, t.stage.Group)
		if t.otherGroup != "" {
			why += ", but it has joined the group " + t.otherGroup
		}
		return why
	case c.progress.IsZero():
	case time.Since(c.progress) > expect.Stall+t.stage.addedLock():
		return fmt.Sprintf("the consumer settled nothing for %s", expect.Stall)
	case c.fault.IsZero():
	case time.Since(times.Later(c.fault, c.progress)) > expect.Recovered+t.stage.addedLock():
		return fmt.Sprintf("some records are not settled %s after the last fault", expect.Recovered)
	case t.crawls(c):
		t.crawled = true
		return "the consumer has become much slower than it was before the faults"
	}
	return ""
}

// expect returns the expectations. If the user's brokers lock records for longer than the scenario assumes, the
// consumer has to wait longer for them.
func (t *trial) expect(c clock) chaos.Expect {
	e := t.Scenario.Expect
	if t.stage.cluster == nil {
		longer := max(0, c.lock-t.stage.Lock)
		e.Stall += longer
		e.Recovered += longer
	}
	return e
}

// drain waits for the evidence of the last records, as long as more of it arrives.
func (t *trial) drain(ctx context.Context) {
	quiet := max(3*time.Second, 3*t.currentPace())
	for last, seen := time.Now(), 0; ; {
		work, err := t.collect(ctx)
		if len(work.counts) > seen {
			last = time.Now()
			seen = len(work.counts)
		}
		isDone := err != nil || work.source == "" || seen == len(t.ids.records)
		if isDone || time.Since(last) > quiet || contexts.Sleep(ctx, 3*pollInterval) != nil {
			return
		}
	}
}
