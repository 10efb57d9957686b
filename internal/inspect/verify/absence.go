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

// missingLinesNote is a note in an export that says why the original log had no lines in a range of sequence numbers. A
// file cannot show that partitions have expired, or which sink it is a copy of. The note is not signed. So it can add a
// loss, or turn a problem into a doubt, but it never makes a result ok.
type missingLinesNote struct {
	seqs   seqRange
	reason string // Expired, Unsent or Missing; with a gap, Lost or Elsewhere
	gap    *Gap
	at     Position // where the note is, if it was read from an export
}

// missingLinesNoteJSON is the JSON form of an absence.
type missingLinesNoteJSON struct {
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

// addExportNoteForGap adds a note for a gap that an export would lack, or would seem to have for the wrong sink.
func (v *Verifier) addExportNoteForGap(g *gapEvent) {
	if !v.overlapsPeriod(g.from, g.to) && !g.writer.scope.contains(g.line.seq) &&
		!g.seqs.overlaps(g.affectedRun.scope) {
		return
	}

	lineIsGone := !g.writer.hasSeq(g.line.seq)
	guess := g.guessAffectedSink()
	if g.writer.start.seq == 0 || !g.writer.scope.contains(g.writer.start.seq) { // the export will not know the sinks
		guess = (&gapEvent{writer: noRun, Gap: g.Gap}).guessAffectedSink()
	}

	lacksLines := g.seqs.isEmpty() || !g.affectedRun.hasSeq(g.seqs.last) || len(g.affectedRun.missingSeqsIn(g.seqs)) > 0
	wouldBlameOtherSink := guess == probablyOtherSink && !g.affectedRun.hasExportedLineAfter(g.seqs)
	wouldMiss := g.Kind == Lost && (lineIsGone || wouldBlameOtherSink)
	wouldMistake := g.Kind == Elsewhere && !lineIsGone && lacksLines
	if wouldMiss || wouldMistake {
		g.affectedRun.notesToExport = append(g.affectedRun.notesToExport,
			missingLinesNote{seqs: g.seqs, reason: g.Kind, gap: &g.Gap})
	}
}

// hasExportedLineAfter reports whether a line of the export follows the sequence numbers, so that their holes show
// without the gap event.
func (r *proxyRun) hasExportedLineAfter(s seqRange) bool {
	return s.last < min(r.last.seq, r.scope.last)
}

// applyExportNotesToGaps sets gapEvent.notedKind.
func (v *Verifier) applyExportNotesToGaps() {
	for _, g := range v.gaps {
		if kind, ok := v.gapNotes[gapKey{run: g.affectedRun, sink: g.Sink, seqs: g.seqs}]; ok && g.notedKind == "" {
			g.notedKind = kind
		}
	}
}

// gapKey connects a note with its gap event.
type gapKey struct {
	run  *proxyRun
	sink string
	seqs seqRange
}

// missingStartNeedsExportNote reports whether an export would seem to lack the beginning of a run. Usually a file may
// begin late.
func (v *Verifier) missingStartNeedsExportNote(r *proxyRun) bool {
	digestsGone := !r.hasDigests && (v.topic != nil || len(r.absenceNotes) > 0)
	return digestsGone || v.mayAllDigestsHaveExpired(r) || (r.followsSameInstance && !r.beginsAtDigest())
}

// markRunsWithEarlierRunOfSameInstance sets proxyRun.followsSameInstance. An export has all runs in one file, where the
// runs of one instance look like one log.
func (v *Verifier) markRunsWithEarlierRunOfSameInstance() {
	firstEnd := map[string]*proxyRun{}
	for _, r := range v.runs {
		if other := firstEnd[r.instancePrefix()]; !r.scope.isEmpty() &&
			(other == nil || r.last.writtenAt < other.last.writtenAt) {
			firstEnd[r.instancePrefix()] = r
		}
	}
	for _, r := range v.runs {
		other := firstEnd[r.instancePrefix()]
		r.followsSameInstance = other != nil && other != r && other.last.writtenAt <= r.first.writtenAt
	}
}

// appendOrMergeMissingLinesNote joins a hole with the previous one if they have the same reason.
func appendOrMergeMissingLinesNote(all []missingLinesNote, a missingLinesNote) []missingLinesNote {
	if n := len(all); n > 0 && all[n-1].reason == a.reason {
		all[n-1].seqs.last = a.seqs.last
		return all
	}
	return append(all, a)
}

// encodeAsControlEvent returns the note about a run.
func (m missingLinesNote) encodeAsControlEvent(r *proxyRun) []byte {
	n := missingLinesNoteJSON{Kind: "absent", Reason: m.reason, Of: r.id, First: m.seqs.first, Last: m.seqs.last}
	if g := m.gap; g != nil {
		n.Sink = g.Sink
		n.Events = g.Events
		n.From = g.From
		n.To = g.To
	}
	control, _ := json.Marshal(n) // the times were read from JSON
	return fmt.Appendf(nil, `%s"type":%q,"control":%s}`, event.Prefix, event.TypeControl, control)
}

// tryAddMissingLinesNote reports whether text is the note of an export, and records it if so.
func (v *Verifier) tryAddMissingLinesNote(text []byte, at Position) (wasNote bool) {
	var line struct{ Control missingLinesNoteJSON }
	if !bytes.HasPrefix(text, []byte(absencePrefix)) || json.Unmarshal(text, &line) != nil {
		return false
	}

	n := line.Control
	r := v.getOrAddRun(n.Of)
	seqs := seqRange{first: n.First, last: n.Last}
	switch n.Reason {
	case Expired, Unsent, Missing:
		if len(r.absenceNotes) < maxAbsences {
			r.absenceNotes = append(r.absenceNotes, missingLinesNote{seqs: seqs, reason: n.Reason, at: at})
		}
	case Lost:
		c := &event.Control{
			Reason:   "sink_error",
			Sink:     n.Sink,
			FirstSeq: n.First,
			LastSeq:  n.Last,
			Outcomes: n.Events,
			From:     n.From,
			To:       n.To,
		}
		v.addGap(r, lineRef{at: at, writtenAt: latest}, &event.Event{Control: c}).notedKind = Lost
		v.gapNotes[gapKey{run: r, sink: n.Sink, seqs: seqs}] = Lost
	case Elsewhere:
		v.gapNotes[gapKey{run: r, sink: n.Sink, seqs: seqs}] = Elsewhere
	default:
		return false
	}

	return true
}
