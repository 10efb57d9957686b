package stream

import (
	"errors"
	"fmt"
	"time"

	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/audit/internal/journal"
	"github.com/ackproxy/ackproxy/policy/audit/internal/record"
	"github.com/ackproxy/ackproxy/policy/audit/internal/tally"
)

const (
	// minGapInterval is the shortest time between two gap events of a sink, so that a flood does not become one of gap
	// lines.
	minGapInterval = time.Second
	// maxGapDelay is how long a gap event waits for a sink that takes lines but stays nearly full.
	maxGapDelay = 10 * time.Second
	// stalledAfter is how long a sink on this machine may take no line until that is reported.
	stalledAfter = 5 * time.Second
	// minReportInterval is the shortest time between two reports about a sink.
	minReportInterval = 10 * time.Second
)

var errSinkSlow = errors.New("the sink is blocked or too slow")

// sinkLoss is what a sink has lost since its last gap event.
type sinkLoss struct {
	tally      tally.Tally
	detail     string
	pending    bool // a gap event is owed
	since      time.Time
	progressed bool      // the sink has taken lines since then
	reportedAt time.Time // when the last gap event was written

	// journalEntry is the loss record: a gap record in the journal, for the tally and the counted lines. It becomes an
	// event only after a crash.
	journalEntry *journal.Entry
	changed      bool // journalEntry is out of date
}

// sinkHealth is the state of a sink.
type sinkHealth struct {
	err             error     // error of the last write; nil if it worked
	failure         error     // the latest write error since the sink last caught up
	lastProgressAt  time.Time // when the sink last took lines, or had none to take
	reportedAt      time.Time
	failureReported bool   // a failure was reported, and the recovery was not
	lost            uint64 // events in the whole run
}

func (h *sinkHealth) recordSuccess() {
	h.err = nil
	h.lastProgressAt = time.Now()
}

// stallCause returns why lines wait.
func (h *sinkHealth) stallCause() error {
	if h.failure == nil {
		return errSinkSlow
	}
	return h.failure
}

// noCapacityError returns why lines were not admitted. The caller holds c.mu.
func (c *Cursor) noCapacityError() error {
	if c.intake.hasQuarterFree() {
		return fmt.Errorf("a connection has used up its share of the room: %w", c.health.stallCause())
	}
	return fmt.Errorf("no room for more lines: %w", c.health.stallCause())
}

// recordLoss adds to the loss. The caller holds c.mu, and calls saveLossRecord.
func (c *Cursor) recordLoss(events *tally.Tally, cause error) {
	l := &c.loss
	if !l.pending {
		l.pending = true
		l.since = time.Now()
		l.progressed = false
	}

	l.tally.Merge(events)
	c.health.lost += events.Events()
	if l.tally.From.IsZero() { // the lines are unknown, so they can be from any time before
		l.tally.From = time.Unix(0, 0)
		l.tally.To = c.stream.cfg.Now()
		l.tally.MoreGroups = true
	}

	l.detail = cause.Error()
	l.changed = true
	c.reportFailureThrottled(cause)
}

// tallyLostOnCrash returns what the sink would lose without a trace in the backlog if the process ended. The caller
// holds c.mu.
func (c *Cursor) tallyLostOnCrash() (t tally.Tally) {
	t.Merge(&c.loss.tally)
	for _, each := range c.memory {
		if each.inLossRecord {
			each.addToLossTally(&t)
		}
	}
	return t
}

// saveLossRecord brings the loss record in the journal up to date. The caller holds c.mu.
func (c *Cursor) saveLossRecord() {
	l := &c.loss
	if !l.changed {
		return
	}

	l.changed = false
	for _, each := range c.memory {
		if each.inLossRecord {
			each.saveRecoveredGaps(c.stream.cfg.Journal)
		}
	}

	gap := tally.Gap{Tally: c.tallyLostOnCrash(), Reason: tally.SinkError, Sink: c.cfg.Name, Detail: l.detail}
	if !l.pending {
		gap.Detail = fmt.Sprintf("the run ended while the lines waited in memory: %v", c.health.stallCause())
	}

	var encoded []byte
	if l.pending || gap.Events() > 0 {
		encoded = record.AppendGap(nil, &gap, c.stream.cfg.Now())
	}
	l.journalEntry = c.stream.cfg.Journal.SaveUnqueued(encoded, l.journalEntry)
}

// TakeGap returns a gap record for the sink's loss, or nil. It waits until the sink works again, unless the run ends.
// Only the sequencer calls it, right after Stream.Flush, and gives the record its line.
func (c *Cursor) TakeGap(ending bool) *journal.Entry {
	c.mu.Lock()
	defer c.mu.Unlock()

	l := &c.loss
	if !l.pending {
		return nil
	}

	hasCapacity := c.intake.hasQuarterFree() ||
		(time.Since(l.since) >= maxGapDelay && c.intake.quota.Used() < c.capacityBytes())
	isDue := l.progressed && hasCapacity && time.Since(l.reportedAt) >= minGapInterval
	if !ending && !isDue {
		return nil
	}

	gap := tally.Gap{Tally: l.tally, Reason: tally.SinkError, Sink: c.cfg.Name, Detail: l.detail}
	e := c.stream.cfg.Journal.SaveUnqueued(record.AppendGap(nil, &gap, c.stream.cfg.Now()), l.journalEntry)
	*l = sinkLoss{reportedAt: time.Now(), changed: true}
	c.saveLossRecord()
	return e
}

// reportIfStalled reports a sink that blocks, since that gives no error. The caller holds c.mu.
func (c *Cursor) reportIfStalled(now time.Time) {
	if !c.cfg.Remote && c.health.err == nil && now.Sub(c.health.lastProgressAt) >= stalledAfter {
		c.reportFailureThrottled(errSinkSlow)
	}
}

// reportFailureThrottled reports a failure, unless another was reported recently. The caller holds c.mu.
func (c *Cursor) reportFailureThrottled(err error) {
	h := &c.health
	if h.reportedAt.IsZero() || time.Since(h.reportedAt) >= minReportInterval {
		h.reportedAt = time.Now()
		h.failureReported = true
		c.cfg.Report(fmt.Errorf("%w (%d bytes wait, %d events lost in this run)", err, c.waitingBytes, h.lost))
	}
}

// reportRecovery follows a reported failure, once the sink has caught up. The caller holds c.mu.
func (c *Cursor) reportRecovery() {
	if h := &c.health; h.failureReported && c.waitingBytes == 0 && c.cfg.Recovered != nil {
		h.failureReported = false
		c.cfg.Recovered(fmt.Errorf("it works again, and its backlog is empty (%s lost in this run)",
			english.Count(h.lost, "event")))
	}
}

// Blocked reports whether no sink could keep further lines for the next run. Then the journal is as good as full. Only
// the sequencer calls it.
func (s *Stream) Blocked() bool {
	for _, c := range s.cursors {
		if !c.intake.blocked {
			return false
		}
	}
	return len(s.cursors) > 0
}

// isBlocked reports whether the sink's lines are piling up where they are not safe. An outage of a remote sink does not
// count: its lines beyond the backlog are dropped. The caller holds c.mu.
func (c *Cursor) isBlocked(now time.Time) bool {
	if c.cfg.Backlog == nil {
		return false
	}
	onlyInMemory := len(c.memory) > 0 && c.memory[0].inLossRecord
	if c.cfg.Remote {
		return onlyInMemory && c.health.err != nil && !errors.Is(c.backlogErr, journal.ErrFull)
	}
	stalled := c.health.err == nil && now.Sub(c.health.lastProgressAt) >= persistAfter
	slow := c.health.err == nil && c.waitingBytes >= c.capacityBytes()/8
	stalledWithBacklog := stalled && c.waitingBytes >= c.cfg.Backlog.Limit()/8
	return onlyInMemory || slow || stalledWithBacklog
}
