package verify

import (
	"math"
	"sort"
	"strings"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// seqRange is an inclusive range of sequence numbers. The zero value is empty, because they begin with 1.
type span struct{ first, last uint64 }

func (s span) empty() bool          { return s.first == 0 || s.first > s.last }
func (s span) size() uint64         { return s.last - s.first + 1 }
func (s span) has(seq uint64) bool  { return !s.empty() && s.first <= seq && seq <= s.last }
func (s span) overlaps(o span) bool { return !s.within(o).empty() }

// within returns the numbers that are in both ranges.
func (s span) within(o span) span {
	if s.empty() || o.empty() {
		return span{}
	}
	return span{max(s.first, o.first), min(s.last, o.last)}
}

// hull returns the smallest range that has both.
func (s span) hull(o span) span {
	switch {
	case s.empty():
		return o
	case o.empty():
		return s
	}
	return span{min(s.first, o.first), max(s.last, o.last)}
}

// spans are in order, and do not overlap.
type spans []span

// overlappingRanges returns the ranges that overlap s, without trimming them.
func (all spans) in(s span) spans {
	if s.empty() {
		return nil
	}
	from := sort.Search(len(all), func(i int) bool { return all[i].last >= s.first })
	to := sort.Search(len(all), func(i int) bool { return all[i].first > s.last })
	return all[from:to]
}

// lineRef identifies a line by its sequence number and position. seq is 0 if there is no such line.
type mark struct {
	seq     uint64
	at      Place
	written moment
}

// neighbor is the audit event before or after other texts.
type neighbor struct {
	run *run // nil at the ends of an input
	mark
}

// run is what is known about one process of a proxy, from the lines of its stream and from other evidence.
type run struct {
	id string
	numbers

	// Set by updateRunBounds, for each line.
	first, last mark
	newest      mark   // the line that was read last
	follows     *run   // the run of the line before first, in an ordered input
	before      uint64 // the highest line that was written before the period
	during      span   // the lines that happened or were written in the period
	after       uint64 // the lowest line that was written after the period
	wellAfter   uint64 // the lowest line that was written at least maxWriteDelay after it
	longestWait moment // between an event and its line, up to maxWriteDelay
	stored      moment // when Kafka stored the latest line
	expiredTo   uint64 // the highest line that is as old as records that have expired

	// Set by its own control events.
	start, stop mark
	sinks       []string
	previous    []event.Previous
	unknownEnd  string // the run before it, if its journal cannot vouch for how that ended
	announced   bool   // the start event says that there are digests
	gaps        []*gap // the gap events in its stream

	// Set by digests.
	blocks     []*block // the digests that cover its lines
	recovered  []*block // the digests that it has written for a run that crashed
	digested   bool     // it has written a digest, or one covers its lines
	digestedTo uint64
	sealed     bool
	newer      mark // a line or a digest of a later release
	keyID      string
	rivals     map[uint64]pendingLine // lines that reuse a sequence number, until a digest shows which is right

	// Set by other evidence.
	gapsAbout []*gap // the gap events that count its lost events
	index     indexed
	reaches   mark      // the highest sequence number that the run is known to have assigned, and the line that says so
	writtenTo uint64    // the highest sequence number that other evidence than a gap event shows
	sentTo    uint64    // all lines up to this one were sent to the topic
	firstTorn uint64    // the lowest number of a line that is cut off
	absent    []absence // read from an export

	// Set by computeHolesAndScopes.
	predecessor, successor *run // by the start event of the later one
	older                  *run // the run before it in a file that has one writer at a time
	holes                  spans
	core, scope            span // see the diagram in scope.go

	// Set while it is checked.
	afterNamesake bool      // a run of the same instance has ended before its first line
	lost          []span    // the numbers that gap events account for
	excused       []absence // the holes that a copy of the lines could not explain by itself
	open          bool      // nothing shows that it wrote no more lines in the period
	cutOff        bool      // it has ended without a stop, and may have done so in the period
	problems      []*finding
}

func (r *run) instance() string { return r.id[:strings.LastIndexByte(r.id, '/')+1] }

// log returns the log that has the run's first line.
func (r *run) log() *Log { return r.first.at.In.Log }

// claim records that the run has written all sequence numbers up to seq. by is the line that says so.
func (r *run) claim(seq uint64, by mark) {
	r.writtenTo = max(r.writtenTo, seq)
	r.reach(seq, by)
}

// reach records that the run has assigned all sequence numbers up to seq. Their lines may never have left its memory.
func (r *run) reach(seq uint64, by mark) {
	seq = min(seq, math.MaxInt64) // no line has a higher one
	if seq > r.reaches.seq || seq == r.reaches.seq && by.written < r.reaches.written {
		r.reaches = mark{seq: seq, at: by.at, written: by.written}
	}
}

// note records where a new line stands, among the lines of its run and in time.
func (v *Verifier) note(l *line, follows *run) {
	r := l.run
	if r.lines == 0 || l.Seq < r.first.seq {
		r.first = l.mark()
		r.follows = nil
		if l.at.In.Ordered {
			r.follows = follows
		}
	}
	if l.Seq > r.last.seq {
		r.last = l.mark()
	}
	switch {
	case v.overlaps(l.happened, l.happened), v.overlaps(l.written, l.written):
		r.during = r.during.hull(span{l.Seq, l.Seq})
	case l.written < v.since:
		r.before = max(r.before, l.Seq)
	}
	if wait := l.written - l.happened; wait <= lateness {
		r.longestWait = max(r.longestWait, wait)
	}
	if l.written >= v.until {
		r.after = lowest(r.after, l.Seq)
	}
	if l.written-lateness >= v.until {
		r.wellAfter = lowest(r.wellAfter, l.Seq)
	}
	if v.topic != nil {
		r.stored = max(r.stored, l.stored)
		if v.topic.mayHaveExpired(min(l.stored, l.written)) {
			r.expiredTo = max(r.expiredTo, l.Seq)
		}
	}
}

// lowest returns the lower of two numbers, of which the first is 0 if there is none yet.
func lowest(soFar, seq uint64) uint64 {
	if soFar == 0 {
		return seq
	}
	return min(soFar, seq)
}
