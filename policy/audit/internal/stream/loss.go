package stream

import (
	"errors"
	"fmt"
	"time"

	"github.com/ackproxy/ackproxy/policy/audit/internal/journal"
	"github.com/ackproxy/ackproxy/policy/audit/internal/record"
	"github.com/ackproxy/ackproxy/policy/audit/internal/tally"
)

const (
	// gapEvery is the shortest time between two gap lines of a sink, so that a flood does not become one of gap lines.
	gapEvery = time.Second
	// gapWithin is how long a gap line waits for a sink that takes lines but stays nearly full.
	gapWithin = 10 * time.Second
	// stalledAfter is how long a sink on this machine may take no line until that is reported.
	stalledAfter = 5 * time.Second
	// reportEvery is the shortest time between two reports about a sink.
	reportEvery = 10 * time.Second
)

var errSlow = errors.New("the sink is blocked or too slow")

// loss is what a sink has lost since its last gap line.
type loss struct {
	tally      tally.Tally
	detail     string
	pending    bool // a gap line is owed
	since      time.Time
	progressed bool      // the sink has taken lines since then
	reported   time.Time // when the last gap line was written

	// journalEntry is the loss record: a gap record in the journal, for the tally and the counted lines. It becomes an event only after a crash.
	note    *journal.Entry
	changed bool // journalEntry is out of date
}

// health is the state of a sink.
type health struct {
	err      error     // error of the last write; nil if it worked
	failure  error     // the latest write error since the sink last caught up
	progress time.Time // when the sink last took lines, or had none to take
	reported time.Time
	troubled bool   // a failure was reported, and the recovery was not
	lost     uint64 // events in the whole run
}

func (h *health) succeeded() {
	h.err = nil
	h.progress = time.Now()
}

// cause returns why lines wait.
func (h *health) cause() error {
	if h.failure == nil {
		return errSlow
	}
	return h.failure
}

// noRoom returns why lines were not admitted. The caller holds c.mu.
func (c *Cursor) noRoom() error {
	if c.intake.roomy() {
		return fmt.Errorf("a connection has used up its share of the room: %w", c.health.cause())
	}
	return fmt.Errorf("no room for more lines: %w", c.health.cause())
}

// lose adds to the loss. The caller holds c.mu, and calls saveNote.
func (c *Cursor) lose(events *tally.Tally, why error) {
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
	l.detail = why.Error()
	l.changed = true
	c.report(why)
}

// atRisk returns what the sink would lose without a trace in the backlog if the process ended. The caller holds c.mu.
func (c *Cursor) atRisk() (t tally.Tally) {
	t.Merge(&c.loss.tally)
	for _, each := range c.memory {
		if each.counted {
			each.addTo(&t)
		}
	}
	return t
}

// saveNote brings the loss record in the journal up to date. The caller holds c.mu.
func (c *Cursor) saveNote() {
	l := &c.loss
	if !l.changed {
		return
	}
	l.changed = false
	for _, each := range c.memory {
		if each.counted {
			each.hold(c.stream.cfg.Journal)
		}
	}
	gap := tally.Gap{Tally: c.atRisk(), Reason: tally.SinkError, Sink: c.cfg.Name, Detail: l.detail}
	if !l.pending {
		gap.Detail = fmt.Sprintf("the run ended while the lines waited in memory: %v", c.health.cause())
	}
	var encoded []byte
	if l.pending || gap.Events() > 0 {
		encoded = record.AppendGap(nil, &gap, c.stream.cfg.Now())
	}
	l.note = c.stream.cfg.Journal.Hold(encoded, l.note)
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
	hasRoom := c.intake.roomy() || time.Since(l.since) >= gapWithin && c.intake.ledger.Used() < c.room()
	isDue := l.progressed && hasRoom && time.Since(l.reported) >= gapEvery
	if !ending && !isDue {
		return nil
	}
	gap := tally.Gap{Tally: l.tally, Reason: tally.SinkError, Sink: c.cfg.Name, Detail: l.detail}
	e := c.stream.cfg.Journal.Hold(record.AppendGap(nil, &gap, c.stream.cfg.Now()), l.note)
	*l = loss{reported: time.Now(), changed: true}
	c.saveNote()
	return e
}

// watch reports a sink that blocks, since that gives no error. The caller holds c.mu.
func (c *Cursor) watch(now time.Time) {
	if !c.cfg.Remote && c.health.err == nil && now.Sub(c.health.progress) >= stalledAfter {
		c.report(errSlow)
	}
}

// report reports a failure, unless another was reported recently. The caller holds c.mu.
func (c *Cursor) report(err error) {
	h := &c.health
	if h.reported.IsZero() || time.Since(h.reported) >= reportEvery {
		h.reported = time.Now()
		h.troubled = true
		c.cfg.Report(fmt.Errorf("%w (%d bytes wait, %d events lost in this run)", err, c.waiting, h.lost))
	}
}

// reportRecovery follows a reported failure, once the sink has caught up. The caller holds c.mu.
func (c *Cursor) reportRecovery() {
	if h := &c.health; h.troubled && c.waiting == 0 && c.cfg.Recovered != nil {
		h.troubled = false
		c.cfg.Recovered(fmt.Errorf("it works again, and its backlog is empty (%d events lost in this run)", h.lost))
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

// blocked reports whether the sink's lines are piling up where they are not safe. An outage of a remote sink does not count: its lines beyond the backlog are dropped. The caller holds c.mu.
func (c *Cursor) blocked(now time.Time) bool {
	if c.cfg.Backlog == nil {
		return false
	}
	onlyInMemory := len(c.memory) > 0 && c.memory[0].counted
	if c.cfg.Remote {
		return onlyInMemory && c.health.err != nil && !errors.Is(c.backlogErr, journal.ErrFull)
	}
	stalled := c.health.err == nil && now.Sub(c.health.progress) >= secureAfter
	slow := c.health.err == nil && c.waiting >= c.room()/8
	stalledWithBacklog := stalled && c.waiting >= c.cfg.Backlog.Limit()/8
	return onlyInMemory || slow || stalledWithBacklog
}
