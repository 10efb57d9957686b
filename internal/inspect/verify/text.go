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

// nonEventLines are the lines between two readable audit events. They have no time of their own, so their neighbors decide whether they are in the period.
type texts struct {
	foreign, newer, unreadable counted
	torn                       []tornLine
}

type counted struct {
	count       int64
	first, last Place
}

func (c *counted) add(at Place) {
	if c.count == 0 {
		c.first = at
	}
	c.last = at
	c.count++
}

// positionRange returns the range from the first to the last Position.Number, each plus 1.
func (c *counted) places() span {
	if c.count == 0 {
		return span{}
	}
	return span{uint64(c.first.Number) + 1, uint64(c.last.Number) + 1}
}

// tornLine is the start of a line. A crash or a full disk can leave one, and so can a write that is still going on.
type tornLine struct {
	run *run // nil if the line ends before its number
	mark
	next neighbor
}

// isTorn reports whether a text is the start of an audit event, and has no other fault.
func isTorn(text []byte) bool {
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

// addText takes a text that is no readable audit event.
func (v *Verifier) addText(l *line) {
	t := &l.at.In.texts
	switch {
	case len(bytes.TrimSpace(l.text)) == 0 && v.topic == nil:
		return
	case v.topic == nil && v.addAbsence(l.text, l.at):
		return
	case isTorn(l.text) && len(v.torn)+len(t.torn) < maxTorn:
		torn := tornLine{mark: mark{seq: l.Seq, at: l.at, written: l.at.In.previous.written}}
		if l.Seq > 0 {
			torn.run = v.runOf(&l.Line)
		}
		t.torn = append(t.torn, torn)
	case !isTorn(l.text) && source.LooksLikeLine(l.text):
		t.unreadable.add(l.at)
	default:
		t.foreign.add(l.at)
	}
	v.list(l.at.In)
}

// addNewer takes a line of a later release.
func (v *Verifier) addNewer(l *line) {
	l.at.In.texts.newer.add(l.at)
	v.list(l.at.In)
	if l.Seq == 0 {
		return
	}
	if !l.readTimes() {
		l.written = l.at.In.previous.written
	}
	r := v.runOf(&l.Line)
	r.claim(l.Seq, l.mark())
	if r.newer.seq == 0 {
		r.newer = l.mark()
	}
}

func (v *Verifier) list(in *Input) {
	if !in.listed {
		in.listed = true
		v.inputs = append(v.inputs, in)
	}
}

// endInputs checks the texts at the ends of the inputs.
func (v *Verifier) endInputs() {
	for _, in := range v.inputs {
		v.endTexts(in, neighbor{mark: mark{written: latest}})
		slices.SortFunc(in.oddLines, func(a, b span) int { return cmp.Compare(a.first, b.first) })
	}
}

// isOddLine reports whether a text is in the period, and is an audit event that this release cannot read.
func (v *Verifier) isOddLine(text []byte, at Place) bool {
	place := uint64(at.Number) + 1
	odd := at.In.oddLines
	i := sort.Search(len(odd), func(i int) bool { return odd[i].last >= place })
	if i == len(odd) || !odd[i].has(place) {
		return false
	}
	_, kind := auditline.Read(text)
	return kind == auditline.Newer || !isTorn(text) && source.LooksLikeLine(text)
}

// endTexts checks the texts before a line, or before the end of an input.
func (v *Verifier) endTexts(in *Input, next neighbor) {
	t := in.texts
	previous := in.previous
	in.texts = texts{}
	in.previous = next
	if t.foreign.count+t.newer.count+t.unreadable.count == 0 && t.torn == nil {
		return
	}
	if previous.run == nil {
		previous.written = earliest
	}
	if !v.overlaps(min(previous.written, next.written), max(previous.written, next.written)) {
		return
	}
	v.counts.Foreign += t.foreign.count + t.unreadable.count
	v.counts.Newer += t.newer.count
	if odd := t.unreadable.places().hull(t.newer.places()); !odd.empty() {
		in.oddLines = append(in.oddLines, odd)
	}
	if t.unreadable.count > 0 {
		v.add(&finding{
			kind: Changed, run: previous.run, mark: mark{seq: previous.seq + 1, at: t.unreadable.first}, more: t.unreadable.count - 1,
			text: "this looks like an audit event, but cannot be read: it was changed",
		})
	}
	for _, torn := range t.torn {
		torn.next = next
		v.torn = append(v.torn, torn)
		if torn.run != nil {
			torn.run.claim(torn.seq-1, torn.mark)
			torn.run.firstTorn = lowest(torn.run.firstTorn, torn.seq)
		}
	}
	if t.foreign.count == 0 {
		return
	}
	v.counts.strays += t.foreign.count
	r := next.run
	isSameRun := r != nil && r == previous.run
	consecutive := in.Ordered && isSameRun && next.seq == previous.seq+1
	if consecutive && r.start.seq > 0 && !slices.Contains(r.sinks, "stdout") {
		v.problem(Inserted, r, mark{seq: next.seq, at: t.foreign.first}, "follows this text, which is not an audit event")
	}
}

// judgeTorn reports the torn lines that the log does not explain.
func (v *Verifier) judgeTorn() {
	for _, t := range v.torn {
		v.counts.Foreign++
		writtenAgain := t.run != nil && t.run.has(t.seq)
		counted := t.run != nil && slices.ContainsFunc(t.run.lost, func(s span) bool { return s.has(t.seq) })
		foundAtStart := false
		if next := t.next.run; next != nil && t.next.seq == next.start.seq {
			end, _ := next.previousEnd()
			foundAtStart = end.Torn
		}
		if !writtenAgain && !counted && !foundAtStart {
			v.doubt(Torn, t.run, t.mark, "the line at %s is cut off: it is being written, or a crash or an edit has torn it", t.at)
		}
	}
}
