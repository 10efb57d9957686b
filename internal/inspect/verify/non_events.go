package verify

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"sort"

	"github.com/ackproxy/ackproxy/internal/auditformat/auditline"
	"github.com/ackproxy/ackproxy/internal/inspect/source"
)

// maxTorn limits the torn lines that are remembered. Later ones count as other text, which is a doubt.
const maxTorn = 100_000

// nonEventLines are the lines between two readable audit events. They have no time of their own, so their neighbors
// decide whether they are in the period.
type nonEventLines struct {
	foreign, newer, unreadable lineTally
	torn                       []tornLine
}

type lineTally struct {
	count       int64
	first, last Position
}

func (t *lineTally) add(at Position) {
	if t.count == 0 {
		t.first = at
	}
	t.last = at
	t.count++
}

// positionRange returns the range from the first to the last Position.Number, each plus 1.
func (t *lineTally) positionRange() seqRange {
	if t.count == 0 {
		return seqRange{}
	}
	return seqRange{first: uint64(t.first.Number) + 1, last: uint64(t.last.Number) + 1}
}

// tornLine is the start of a line. A crash or a full disk can leave one, and so can a write that is still going on.
type tornLine struct {
	run *proxyRun // nil if the line ends before its number
	lineRef
	next neighbor
}

// isTruncatedEvent reports whether a text is the start of an audit event, and has no other fault.
func isTruncatedEvent(text []byte) bool {
	begin := bytes.IndexByte(text, '{')
	if begin < 0 {
		return false
	}
	text = text[begin:]
	common := min(len(text), len(auditline.Start))
	if string(text[:common]) != auditline.Start[:common] {
		return false
	}
	err := json.NewDecoder(bytes.NewReader(text)).Decode(new(json.RawMessage))
	return errors.Is(err, io.ErrUnexpectedEOF)
}

// addNonEventLine takes a text that is no readable audit event.
func (v *Verifier) addNonEventLine(l *line) {
	t := &l.at.In.nonEvents
	switch {
	case len(bytes.TrimSpace(l.text)) == 0 && v.topic == nil:
		return
	case v.topic == nil && v.tryAddMissingLinesNote(l.text, l.at):
		return
	case isTruncatedEvent(l.text) && len(v.torn)+len(t.torn) < maxTorn:
		torn := tornLine{lineRef: lineRef{seq: l.Seq, at: l.at, writtenAt: l.at.In.previous.writtenAt}}
		if l.Seq > 0 {
			torn.run = v.getOrAddRunForLine(&l.Line)
		}
		t.torn = append(t.torn, torn)
	case !isTruncatedEvent(l.text) && source.LooksLikeEvent(l.text):
		t.unreadable.add(l.at)
	default:
		t.foreign.add(l.at)
	}

	v.registerInput(l.at.In)
}

// addNewerVersionLine takes a line of a later release.
func (v *Verifier) addNewerVersionLine(l *line) {
	l.at.In.nonEvents.newer.add(l.at)
	v.registerInput(l.at.In)
	if l.Seq == 0 {
		return
	}
	if !l.parseTimes() {
		l.writtenAt = l.at.In.previous.writtenAt
	}

	r := v.getOrAddRunForLine(&l.Line)
	r.markWrittenUpTo(l.Seq, l.toRef())
	if r.newerVersionLine.seq == 0 {
		r.newerVersionLine = l.toRef()
	}
}

func (v *Verifier) registerInput(in *Input) {
	if !in.isRegistered {
		in.isRegistered = true
		v.inputs = append(v.inputs, in)
	}
}

// checkTrailingNonEventLines checks the texts at the ends of the inputs.
func (v *Verifier) checkTrailingNonEventLines() {
	for _, in := range v.inputs {
		v.checkNonEventLinesBefore(in, neighbor{lineRef: lineRef{writtenAt: latest}})
		slices.SortFunc(in.unreadableRanges, func(a, b seqRange) int { return cmp.Compare(a.first, b.first) })
	}
}

// isUnreadableEventInPeriod reports whether a text is in the period, and is an audit event that this release cannot
// read.
func (v *Verifier) isUnreadableEventInPeriod(text []byte, at Position) bool {
	place := uint64(at.Number) + 1
	odd := at.In.unreadableRanges
	i := sort.Search(len(odd), func(i int) bool { return odd[i].last >= place })
	if i == len(odd) || !odd[i].contains(place) {
		return false
	}
	_, kind := auditline.Read(text)
	return kind == auditline.Newer || (!isTruncatedEvent(text) && source.LooksLikeEvent(text))
}

// checkNonEventLinesBefore checks the texts before a line, or before the end of an input.
func (v *Verifier) checkNonEventLinesBefore(in *Input, next neighbor) {
	t := in.nonEvents
	previous := in.previous
	in.nonEvents = nonEventLines{}
	in.previous = next

	if t.foreign.count+t.newer.count+t.unreadable.count == 0 && t.torn == nil {
		return
	}
	if previous.run == nil {
		previous.writtenAt = earliest
	}
	if !v.overlapsPeriod(min(previous.writtenAt, next.writtenAt), max(previous.writtenAt, next.writtenAt)) {
		return
	}

	v.counts.Foreign += t.foreign.count + t.unreadable.count
	v.counts.Newer += t.newer.count
	if odd := t.unreadable.positionRange().extendToCover(t.newer.positionRange()); !odd.isEmpty() {
		in.unreadableRanges = append(in.unreadableRanges, odd)
	}

	if t.unreadable.count > 0 {
		v.addFinding(&finding{
			kind:       Changed,
			run:        previous.run,
			lineRef:    lineRef{seq: previous.seq + 1, at: t.unreadable.first},
			extraCount: t.unreadable.count - 1,
			text:       "this looks like an audit event, but cannot be read: it was changed",
		})
	}

	for _, torn := range t.torn {
		torn.next = next
		v.torn = append(v.torn, torn)
		if torn.run != nil {
			torn.run.markWrittenUpTo(torn.seq-1, torn.lineRef)
			torn.run.firstTorn = minIgnoringUnset(torn.run.firstTorn, torn.seq)
		}
	}

	if t.foreign.count == 0 {
		return
	}

	v.counts.nonEventLines += t.foreign.count
	r := next.run
	isSameRun := r != nil && r == previous.run

	consecutive := in.Ordered && isSameRun && next.seq == previous.seq+1
	if consecutive && r.start.seq > 0 && !slices.Contains(r.sinks, "stdout") {
		v.reportProblem(Inserted, r, lineRef{seq: next.seq, at: t.foreign.first},
			"follows this text, which is not an audit event")
	}
}

// reportUnexplainedTornLines reports the torn lines that the log does not explain.
func (v *Verifier) reportUnexplainedTornLines() {
	for _, t := range v.torn {
		v.counts.Foreign++
		writtenAgain := t.run != nil && t.run.hasSeq(t.seq)
		counted := t.run != nil && slices.ContainsFunc(t.run.lost, func(s seqRange) bool { return s.contains(t.seq) })

		foundAtStart := false
		if next := t.next.run; next != nil && t.next.seq == next.start.seq {
			end, _ := next.reportedPredecessorEnd()
			foundAtStart = end.Torn
		}
		if !writtenAgain && !counted && !foundAtStart {
			v.reportDoubt(Torn, t.run, t.lineRef,
				"the line at %s is cut off: it is being written, or a crash or an edit has torn it", t.at)
		}
	}
}
