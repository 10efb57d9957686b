package verify

import (
	"bytes"
	"encoding/json"
	"fmt"
	"time"

	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// absencePrefix begins the only line that an export adds to a log. Like a skipped line, it has no stream and no number.
const absencePrefix = event.Prefix + `"type":"audit.control","control":{"kind":"absent",`

// maxAbsences limits the notes about the holes of one run. An export writes at most two.
const maxAbsences = 16

// absence is a note in an export that says why the original log had no lines in a range of sequence numbers. A file cannot show that partitions have expired, or which sink it is a copy of. The note is not signed. So it can add a loss, or turn a problem into a doubt, but it never makes a result ok.
type absence struct {
	numbers span
	reason  string // Expired, Unsent or Missing; with a gap, Lost or Elsewhere
	gap     *Gap
	at      Place // where the note is, if it was read from an export
}

// note is the JSON form of an absence.
type note struct {
	Kind   string    `json:"kind"`
	Reason string    `json:"reason"`
	Of     string    `json:"of"`
	First  uint64    `json:"first_seq"`
	Last   uint64    `json:"last_seq"`
	Sink   string    `json:"sink,omitempty"`
	Events uint64    `json:"events,omitempty"`
	From   time.Time `json:"from,omitzero"`
	To     time.Time `json:"to,omitzero"`
}

// noteForExport adds a note for a gap that an export would lack, or would seem to have for the wrong sink.
func (v *Verifier) noteForExport(g *gap) {
	if !v.overlaps(g.from, g.to) && !g.writer.scope.has(g.line.seq) && !g.numbers.overlaps(g.of.scope) {
		return
	}
	lineIsGone := !g.writer.has(g.line.seq)
	guess := g.guess()
	if g.writer.start.seq == 0 || !g.writer.scope.has(g.writer.start.seq) { // the export will not know the sinks
		guess = (&gap{writer: noRun, Gap: g.Gap}).guess()
	}
	lacksLines := g.numbers.empty() || !g.of.has(g.numbers.last) || len(g.of.holesIn(g.numbers)) > 0
	wouldBlameOtherSink := guess == probablyOtherSink && !g.of.enclosesHoles(g.numbers)
	wouldMiss := g.Kind == Lost && (lineIsGone || wouldBlameOtherSink)
	wouldMistake := g.Kind == Elsewhere && !lineIsGone && lacksLines
	if wouldMiss || wouldMistake {
		g.of.excused = append(g.of.excused, absence{numbers: g.numbers, reason: g.Kind, gap: &g.Gap})
	}
}

// enclosesHoles reports whether a line of the export follows the sequence numbers, so that their holes show without the gap event.
func (r *run) enclosesHoles(s span) bool { return s.last < min(r.last.seq, r.scope.last) }

// applyExportNotesToGaps sets gap.notedKind.
func (v *Verifier) applyNotes() {
	for _, g := range v.gaps {
		if kind, ok := v.gapNotes[gapKey{g.of, g.Sink, g.numbers}]; ok && g.noted == "" {
			g.noted = kind
		}
	}
}

// gapKey connects a note with its gap event.
type gapKey struct {
	of      *run
	sink    string
	numbers span
}

// beginningNeedsNote reports whether an export would seem to lack the beginning of a run. Usually a file may begin late.
func (v *Verifier) beginningNeedsNote(r *run) bool {
	digestsGone := !r.digested && (v.topic != nil || len(r.absent) > 0)
	return digestsGone || v.betweenDigests(r) || r.afterNamesake && !r.beginsAtDigest()
}

// findNamesakes sets run.afterNamesake. An export has all runs in one file, where the runs of one instance look like one log.
func (v *Verifier) findNamesakes() {
	firstEnd := map[string]*run{}
	for _, r := range v.runs {
		if other := firstEnd[r.instance()]; !r.scope.empty() && (other == nil || r.last.written < other.last.written) {
			firstEnd[r.instance()] = r
		}
	}
	for _, r := range v.runs {
		other := firstEnd[r.instance()]
		r.afterNamesake = other != nil && other != r && other.last.written <= r.first.written
	}
}

// appendAbsence joins a hole with the previous one if they have the same reason.
func appendAbsence(all []absence, a absence) []absence {
	if n := len(all); n > 0 && all[n-1].reason == a.reason {
		all[n-1].numbers.last = a.numbers.last
		return all
	}
	return append(all, a)
}

// line returns the note about a run.
func (a absence) line(r *run) []byte {
	n := note{Kind: "absent", Reason: a.reason, Of: r.id, First: a.numbers.first, Last: a.numbers.last}
	if g := a.gap; g != nil {
		n.Sink = g.Sink
		n.Events = g.Events
		n.From = g.From
		n.To = g.To
	}
	control, _ := json.Marshal(n) // the times were read from JSON
	return fmt.Appendf(nil, `%s"type":%q,"control":%s}`, event.Prefix, event.TypeControl, control)
}

// tryAddAbsenceNote reports whether text is the note of an export, and records it if so.
func (v *Verifier) addAbsence(text []byte, at Place) bool {
	var line struct{ Control note }
	if !bytes.HasPrefix(text, []byte(absencePrefix)) || json.Unmarshal(text, &line) != nil {
		return false
	}
	n := line.Control
	r := v.run(n.Of)
	numbers := span{n.First, n.Last}
	switch n.Reason {
	case Expired, Unsent, Missing:
		if len(r.absent) < maxAbsences {
			r.absent = append(r.absent, absence{numbers: numbers, reason: n.Reason, at: at})
		}
	case Lost:
		c := &event.Control{Reason: "sink_error", Sink: n.Sink, FirstSeq: n.First, LastSeq: n.Last, Outcomes: n.Events, From: n.From, To: n.To}
		v.addGap(r, mark{at: at, written: latest}, &event.Event{Control: c}).noted = Lost
		v.gapNotes[gapKey{r, n.Sink, numbers}] = Lost
	case Elsewhere:
		v.gapNotes[gapKey{r, n.Sink, numbers}] = Elsewhere
	default:
		return false
	}
	return true
}
