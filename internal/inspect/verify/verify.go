// Package verify checks an audit log against one rule: every sequence number of every run is present, or is absent for a reason that the evidence shows. Start with Verifier.Add and Verifier.Finish.
//
// A run is one process of a proxy. A line is the exact bytes of one event, which a digest hashes; lines may come in any order. A hole is a range of absent sequence numbers. A gap is a control event in which a proxy admits a loss.
//
// While lines arrive, a Verifier only collects: the sequence numbers (seq_set.go), what digests say about them (digest.go), what control events and the index say (control.go, gaps.go, index.go), and lines that are not events (non_events.go). At the end it decides which sequence numbers the period needs (scope.go), and finds the reason for each hole (holes.go).
//
// A problem is a loss or an edit that the evidence shows. A doubt is what the evidence leaves open.
// The settings of a topic are no evidence, because they may have been different. So a partition that has expired to
// empty can have held any line.
package verify

import (
	"crypto/ed25519"
	"crypto/sha256"
	"fmt"
	"hash/maphash"
	"math"
	"time"

	fastjson "github.com/segmentio/encoding/json"

	"github.com/ackproxy/ackproxy/internal/auditformat/auditline"
)

// moment is a time in microseconds since 1970.
type moment int64

const (
	earliest moment = math.MinInt64
	latest   moment = math.MaxInt64
	second   moment = 1_000_000
)

func momentOf(t time.Time) moment { return moment(t.UnixMicro()) }

func (m moment) time() time.Time { return time.UnixMicro(int64(m)).UTC() }

// String returns the time as --since and --until read it.
func (m moment) String() string { return m.time().Format("2006-01-02T15:04:05.000Z") }

// Options say what to verify.
type Options struct {
	// Keys may be nil. Otherwise each digest must be signed by one of them.
	Keys []ed25519.PublicKey
	// The period has the events from Since on and before Until. A zero time is no limit.
	Since, Until time.Time
}

// Log is what one sink has written: a file with its rotated files, or a topic.
type Log struct {
	Name    string // the file's name, without directory
	Rotated bool   // there are rotated files
	Topic   bool
}

// Input is a file, standard input, or a partition. It belongs to one Verifier.
type Input struct {
	Log    *Log
	Prefix string // a position is this text followed by a number: "audit.jsonl:" or "ackproxy.audit/3/"
	// Ordered says that the lines of each run are in the order in which it wrote them, each once.
	Ordered bool

	previous neighbor // the latest audit event
	texts    texts    // the other texts since then
	oddLines []span   // the positions of unreadable and newer lines in the period, counted from 1
	position uint32   // in pendingLines.inputs, counted from 1
	listed   bool     // it is in Verifier.inputs
}

// Place is a line of a file, or an offset of a partition.
type Place struct {
	In     *Input
	Number int64
}

// String returns the position as people read it.
func (p Place) String() string {
	if p.In == nil {
		return ""
	}
	return fmt.Sprint(p.In.Prefix, p.Number)
}

// Verifier checks one log. It needs about 6 bytes for each line, and 50 for each that waits for its digest.
type Verifier struct {
	keys         []ed25519.PublicKey
	since, until moment
	seed         maphash.Seed

	runs      []*run // in the order in which they were first named
	byID      map[string]*run
	byWritten map[string]*run // by the id as a line has it
	inputs    []*Input        // the inputs that have had lines that are not events
	pending   pendingLines
	topic     *topicState // nil for files

	unconfirmed []*block // they wait until all lines are read

	gaps     []*gap
	gapNotes map[gapKey]string // by an export: Lost or Elsewhere
	torn     []tornLine
	findings []*finding
	counts   counts
}

// New returns a Verifier.
func New(o Options) *Verifier {
	v := &Verifier{
		keys: o.Keys, since: earliest, until: latest, seed: maphash.MakeSeed(),
		byID: map[string]*run{}, byWritten: map[string]*run{}, gapNotes: map[gapKey]string{},
	}
	if !o.Since.IsZero() {
		v.since = momentOf(o.Since)
	}
	if !o.Until.IsZero() {
		v.until = momentOf(o.Until)
	}
	return v
}

// overlaps reports whether any time from first to last is in the period.
func (v *Verifier) overlaps(first, last moment) bool { return last >= v.since && first < v.until }

// run returns the run with this id, which is new if no line has named it yet.
func (v *Verifier) run(id string) *run {
	r := v.byID[id]
	if r == nil {
		r = &run{id: id}
		v.byID[id] = r
		v.runs = append(v.runs, r)
	}
	return r
}

func (v *Verifier) runOf(l *auditline.Line) *run {
	r := v.byWritten[string(l.Stream)]
	if r == nil {
		r = v.run(l.StreamID())
		v.byWritten[string(l.Stream)] = r
	}
	return r
}

// line is an audit event that is being added.
type line struct {
	auditline.Line
	text   []byte
	run    *run
	at     Place
	hash   [sha256.Size]byte
	damage string // why it cannot be read; empty if it can

	happened moment // the time of its event
	written  moment // no line with a lower number has a later event
	stored   moment // by Kafka
}

// mark returns the position of the line.
func (l *line) mark() mark { return mark{seq: l.Seq, at: l.at, written: l.written} }

// readTimes reads the two times of a line. It reports whether at least one of them can be read.
func (l *line) readTimes() bool {
	event, hasEvent := l.Time()
	id, hasID := auditline.IDTime(l.ID)
	if !hasEvent {
		l.damage = "its time cannot be read"
		event = id
	}
	l.happened = momentOf(event)
	l.written = l.happened
	if hasID {
		const restOfMillisecond = 999
		l.written = max(l.written, momentOf(id)+restOfMillisecond)
	}
	return hasEvent || hasID
}

// Add takes a line without its line end, or any other text. stored is when Kafka stored it, or zero.
func (v *Verifier) Add(text []byte, at Place, stored time.Time) {
	l := line{text: text, at: at, stored: momentOf(stored)}
	var kind auditline.Kind
	l.Line, kind = auditline.Read(text)
	whole := kind == auditline.Current && fastjson.Valid(text)
	switch {
	case kind == auditline.Newer:
		v.addNewer(&l)
		return
	case !whole && (l.Seq == 0 || isTorn(text)), !l.readTimes():
		v.addText(&l)
		return
	case !whole:
		l.damage = "it is not a valid audit event"
	}
	l.run = v.runOf(&l.Line)
	l.hash = sha256.Sum256(text)

	known := l.run.fingerprint(l.Seq)
	if known != 0 && known != v.fingerprint(l.hash) {
		v.addRival(&l)
		return
	}
	before := at.In.previous
	v.endTexts(at.In, neighbor{l.run, l.mark()})
	v.checkOrder(&l, known != 0)
	if known != 0 {
		if v.overlaps(l.happened, l.happened) {
			v.counts.Repeated++
		}
		return
	}
	v.note(&l, before.run)
	if l.damage != "" {
		v.problem(Changed, l.run, l.mark(), "was changed: %s", l.damage)
	}
	v.addNumber(&l)
	if l.Control {
		v.addControl(&l)
	}
}

// fingerprint tells the copy of a line from another line with its number. It is never 0. It is short, so it is seeded:
// nobody can prepare two lines that have the same.
func (v *Verifier) fingerprint(hash [sha256.Size]byte) uint32 {
	return max(uint32(maphash.Comparable(v.seed, hash)), 1)
}

// checkOrder finds what a proxy cannot have written into a file.
func (v *Verifier) checkOrder(l *line, repeated bool) {
	previous := l.run.newest
	l.run.newest = l.mark()
	if !l.at.In.Ordered || previous.at.In != l.at.In || l.Seq > previous.seq {
		return
	}
	if repeated {
		if !l.run.mayRepeat() {
			v.problem(Inserted, l.run, l.mark(), "is a copy of an earlier line")
		}
		l.run.newest = previous
		return
	}
	v.problem(Moved, l.run, l.mark(), "stands after line %d", previous.seq)
}

// Finish returns the result. The Verifier takes no more lines after it.
func (v *Verifier) Finish() Report {
	v.endInputs()
	v.addUnconfirmed()
	for _, r := range v.runs {
		v.settleIncomplete(r)
	}
	v.plan()
	v.findNamesakes()
	v.judgeGaps()
	v.judgeTorn()
	for _, r := range v.runs {
		if r.lines == 0 {
			v.judgeAbsentRun(r)
			continue
		}
		v.judgeHoles(r)
		v.judgePrevious(r)
		v.judgeUnknownEnd(r)
		v.judgeEnd(r)
		v.judgeCoverage(r)
	}
	return v.report()
}
