package consumertest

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

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/app/portrange"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/util/contexts"
	"github.com/ackproxy/ackproxy/internal/util/english"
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
	Compression     string           // a key of Compressions; empty means none
	FixedLock       bool             // keep the lock of the scenario, even if the consumer is too slow for it
	Ports           portrange.Range
	Baselines       Baselines // shared by all tests of one consumer; may be nil
	// WatchBrokers extends the options of the test's own client of Upstream. It may be nil.
	WatchBrokers func([]kgo.Opt) []kgo.Opt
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
	dir            string
	cluster        *testCluster
	tracker        *recordTracker
	ids            idSet
	printed        *printedKeys
	faults         *chaos.Policy
	members        []*member
	timings        timings   // at the end of the test, before the consumer was stopped
	earlyEnd       earlyEnd  // why the test ended before all records were settled; 0 if it did not
	earlyEndReason string    // the same in words
	stoppedAt      time.Time // when the consumer was told to stop at the end
	work           evidence
	evidenceErr    error // why there is no evidence

	outputMu sync.Mutex
	output   outputTail
	// outputBeforeStop lacks what the consumer prints when the test stops it, such as the stack traces of a shutdown.
	outputBeforeStop string

	mu             sync.Mutex // taken before recordTracker.mu
	schedule       faultSchedule
	pace           pace
	printsDirectly bool // no other program passes on the standard output of the consumer
	faultsEnded    bool // no more process faults
	firstRequestAt time.Time
	otherGroup     string // a group that the consumer has used, and that is not the scenario's
}

// Run tests a consumer and stops it. An error means that the test could not run.
func Run(ctx context.Context, o Options) (*Result, error) {
	t, err := runTrial(ctx, o)
	if err != nil {
		return nil, err
	}
	t.assessEvidenceReliability(ctx)
	recovery := t.checkRecovery(ctx)
	if ctx.Err() != nil {
		return nil, fmt.Errorf("interrupted: %w", context.Cause(ctx))
	}
	return t.buildResult(recovery), nil
}

// runTrial runs the consumer through a scenario, and collects the evidence. Nothing runs afterwards.
func runTrial(ctx context.Context, o Options) (*trial, error) {
	records := buildRecords(o.Scenario.Traffic, o.Records)
	t := &trial{
		Options:  o,
		cluster:  &testCluster{Traffic: o.Scenario.Traffic, warn: o.Warn},
		tracker:  newRecordTracker(o.Scenario.Traffic, records),
		ids:      newIDSet(records, o.Records == nil),
		schedule: newFaultSchedule(o.Scenario),
	}

	t.printed = newPrintedKeys(t.ids, o.EvidencePattern)
	err := t.startBrokersAndProxies(ctx)
	if err == nil {
		err = t.runMembers(ctx)
	}
	if err == nil && ctx.Err() == nil {
		t.work, t.evidenceErr = t.collectEvidence(ctx)
	}

	for _, m := range t.members {
		err = errors.Join(err, m.close())
	}

	err = errors.Join(err, t.cluster.close(o.DeleteTopic))
	_ = os.RemoveAll(t.dir) // files that the consumer has protected do not change the result
	if ctx.Err() != nil {
		return nil, fmt.Errorf("interrupted: %w", context.Cause(ctx))
	}
	return t, err
}

// startBrokersAndProxies starts everything but the consumer.
func (t *trial) startBrokersAndProxies(ctx context.Context) (err error) {
	if t.dir, err = os.MkdirTemp("", "ackproxy-chaos-"); err != nil {
		return err
	}
	if err := t.cluster.setUpTopicsAndGroup(ctx, &t.Options, len(t.tracker.entries)); err != nil {
		return err
	}

	if t.SetupCommand != "" {
		if err := t.runShell(ctx, t.SetupCommand, func([]byte) {}); err != nil {
			return fmt.Errorf("the setup command: %w", err)
		}
	}

	if t.EvidenceCommand != "" {
		// it may fail until the consumer has created its tables
		if old, _ := t.collectEvidence(ctx); len(old.counts) > 0 {
			return fmt.Errorf("the evidence command prints %s before the consumer has started, which would hide losses: remove the old evidence with --setup-command",
				english.Count(len(old.counts), "key"))
		}
	}

	t.faults = chaos.New(t.Scenario, chaos.Options{TopicName: t.topicName, Fault: t.tracker.recordFault})
	for i := range t.Members {
		m := &member{
			Policy:           t.faults,
			trial:            t,
			number:           i + 1,
			injected:         make(chan *injectedFault, 1),
			faultsByMemberID: map[string]*injectedFault{},
		}
		if err := m.startProxy(ctx); err != nil {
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

// expandPlaceholders fills in the placeholders of a command.
func (t *trial) expandPlaceholders(text, bootstrap string, member int, quote func(string) string) string {
	return strings.NewReplacer("{bootstrap}", quote(bootstrap), "{topic}", quote(t.cluster.Topic), "{group}",
		quote(t.cluster.Group),
		"{member}", strconv.Itoa(member), "{dir}", quote(t.dir)).Replace(text)
}

// commandEnv returns the variables for a command. Python would lose buffered keys when it is killed.
func commandEnv(bootstrap string) []string {
	return []string{"KAFKA_BOOTSTRAP_SERVERS=" + bootstrap, "SPRING_KAFKA_BOOTSTRAP_SERVERS=" + bootstrap,
		"PYTHONUNBUFFERED=1"}
}

// runMembers runs the members until the test is decided, and stops them.
func (t *trial) runMembers(ctx context.Context) error {
	if t.Members == 1 {
		if err := t.cluster.produceRecords(ctx, t.tracker.entries); err != nil {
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
			if err := m.runConsumer(ctx); err != nil {
				stopped <- err
			}
		})
	}

	err := t.waitUntilSettledOrOverdue(ctx, stopped)
	t.mu.Lock()
	t.faultsEnded, t.timings = true, t.tracker.currentTimings()
	t.mu.Unlock()

	if c := &t.timings; t.earlyEndReason != "" && !c.lastProgressAt.IsZero() {
		c.maxStall = max(c.maxStall, time.Since(c.lastProgressAt))
	}
	if err == nil && t.earlyEndReason == "" {
		t.awaitRemainingEvidence(ctx)
	}

	t.stoppedAt = time.Now()
	t.outputMu.Lock()
	defer t.outputMu.Unlock()
	t.outputBeforeStop = t.output.String()
	return err
}

// waitUntilSettledOrOverdue waits until the consumer is done, has stopped, or takes too long.
func (t *trial) waitUntilSettledOrOverdue(ctx context.Context, stopped <-chan error) error {
	for t.earlyEndReason == "" && contexts.Sleep(ctx, pollInterval) == nil {
		if err := t.adaptBrokerToPace(ctx); err != nil {
			return err
		}

		gone := len(stopped) > 0 // before the broker is asked, so that its last acknowledgements count
		settled := t.cluster.pollAllSettled(ctx, t.tracker)
		faulted, starting := t.memberStates()
		if faulted || starting > 0 {
			t.tracker.restartStallTimer()
		}

		switch {
		case settled && (!faulted || gone):
			return nil
		case gone:
			t.earlyEnd, t.earlyEndReason = endedByExit, (<-stopped).Error()
		case t.cluster.producedAt.IsZero() && starting == 0: // only now, or the first member could take all records
			if err := t.cluster.produceRecords(ctx, t.tracker.entries); err != nil {
				return err
			}
		default:
			t.earlyEnd, t.earlyEndReason = t.timeoutReason(starting)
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
			starting = max(starting, time.Since(m.current.startedAt))
		}
	}
	return faulted, starting
}

// timeoutReason says what has taken too long, or returns 0 and "".
func (t *trial) timeoutReason(starting time.Duration) (earlyEnd, string) {
	t.mu.Lock()
	defer t.mu.Unlock()

	c := t.tracker.currentTimings()
	waits := c.lastProgressAt.IsZero() && !t.firstRequestAt.IsZero() && !t.cluster.producedAt.IsZero()
	switch expect := t.expectationsAdjustedForLock(c); {
	case starting > startTimeout, waits &&
		min(time.Since(t.firstRequestAt), time.Since(t.cluster.producedAt)) > max(joinTimeout, expect.Recovered):
		reason := fmt.Sprintf("the consumer fetched nothing; it must read the topic %s (--topic) in the group %s (--group) from $KAFKA_BOOTSTRAP_SERVERS or {bootstrap}",
			t.cluster.Topic, t.cluster.Group)
		if t.otherGroup != "" {
			reason += ", but it has joined the group " + t.otherGroup
		}
		return endedWithoutFetch, reason
	case c.lastProgressAt.IsZero():
	case time.Since(c.lastProgressAt) > expect.Stall+t.cluster.addedLockDuration():
		return endedByStall, fmt.Sprintf("the consumer settled nothing for %s", expect.Stall)
	case c.lastFaultAt.IsZero():
	case time.Since(times.Later(c.lastFaultAt, c.lastProgressAt)) > expect.Recovered+t.cluster.addedLockDuration():
		return endedByStall, fmt.Sprintf("some records are not settled %s after the last fault", expect.Recovered)
	case t.isTooSlowSinceFaults(c):
		return endedTooSlow, "the consumer has become much slower than it was before the faults"
	}

	return 0, ""
}

// expectationsAdjustedForLock returns the expectations. If the user's brokers lock records for longer than the scenario
// assumes, the consumer has to wait longer for them.
func (t *trial) expectationsAdjustedForLock(c timings) chaos.Expect {
	e := t.Scenario.Expect
	if t.cluster.embedded == nil {
		longer := max(0, c.lockDuration-t.cluster.Lock)
		e.Stall += longer
		e.Recovered += longer
	}
	return e
}

// awaitRemainingEvidence waits for the evidence of the last records, as long as more of it arrives.
func (t *trial) awaitRemainingEvidence(ctx context.Context) {
	quiet := max(3*time.Second, 3*t.currentTimePerRecord())
	for last, seen := time.Now(), 0; ; {
		work, err := t.collectEvidence(ctx)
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
