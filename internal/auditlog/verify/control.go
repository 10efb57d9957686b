package verify

import (
	"cmp"
	"encoding/json"
	"path"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/auditdigest"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// addControl takes what a control line says about the log.
func (v *Verifier) addControl(l *line) {
	if l.damage == "" && string(l.ControlKind()) != event.KindDigest {
		v.readControl(l)
	}
	if auditdigest.In(l.text) {
		v.addDigest(l)
	}
}

func (v *Verifier) readControl(l *line) {
	r := l.run
	e, err := event.Parse(l.text)
	if err != nil || e.Control == nil {
		// Programs that embed the proxy write control lines of their own kinds, with any members.
		kinds := []string{"", event.KindStart, event.KindStop, event.KindGap, event.KindMissed}
		if slices.Contains(kinds, string(l.ControlKind())) {
			v.problem(Changed, r, l.mark(), "was changed: it is a control line that cannot be read")
		}
		return
	}
	switch e.Control.Kind {
	case event.KindStart:
		var more struct {
			Control struct {
				Sinks []string
				Every *int64 `json:"digest_every_ms"`
			}
		}
		if json.Unmarshal(l.text, &more) != nil {
			v.problem(Changed, r, l.mark(), "was changed: it is a start line that cannot be read")
			return
		}
		r.start = l.mark()
		r.sinks = more.Control.Sinks
		r.announced = more.Control.Every != nil
		r.previous = e.Control.Previous
	case event.KindStop:
		r.stop = l.mark()
	case event.KindGap, event.KindMissed:
		r.gaps = append(r.gaps, v.addGap(r, l.mark(), e))
	}
}

// gap is a gap line, or a missed line.
type gap struct {
	writer   *run
	line     mark
	of       *run // whose events are lost
	numbers  span // empty if the events never had numbers
	from, to moment
	copied   bool // it comes from the index
	Gap
}

func (v *Verifier) addGap(writer *run, at mark, e *event.Event) *gap {
	c := e.Control
	g := &gap{writer: writer, line: at, of: v.run(cmp.Or(e.RecoveredFrom, writer.id)), numbers: span{c.FirstSeq, c.LastSeq}}
	g.from = momentOf(c.From)
	g.to = momentOf(c.To)
	if c.To.IsZero() { // the events are from any time before the line
		g.from = earliest
		g.to = at.written
		if c.Kind == event.KindMissed {
			g.from = at.written - lateness
		}
	}
	g.Gap = Gap{Place: at.at.String(), Stream: g.of.id, Reason: cmp.Or(c.Reason, c.Kind), Sink: c.Sink, Events: c.Outcomes, From: c.From, To: c.To}
	for _, n := range c.Lost {
		g.Events += n
	}
	v.gaps = append(v.gaps, g)
	return g
}

// isSink reports whether the name of a sink fits a log. Files may have moved to another directory, and a topic may be a
// mirror.
func (l *Log) isSink(name string) bool {
	if l.Topic {
		return strings.HasPrefix(name, "kafka:")
	}
	file, ok := strings.CutPrefix(name, "file:")
	return ok && path.Base(strings.ReplaceAll(file, `\`, "/")) == l.Name
}

// native reports whether the run's start line says that it has written this very log.
func (r *run) native() bool { return r.lines > 0 && slices.ContainsFunc(r.sinks, r.log().isSink) }

// previousEnd returns what the start line says about the earlier run in this log. own is false if the line has no entry
// for this log, as in a dump of standard output. Then the entries count only if they name the same run.
func (r *run) previousEnd() (end event.Previous, own bool) {
	var entries []event.Previous
	for _, p := range r.previous {
		if r.log().isSink(p.Sink) {
			entries = append(entries, p)
		}
	}
	own = len(entries) == 1
	if len(entries) == 0 && !r.log().Topic {
		entries = r.previous
	}
	for i, p := range entries {
		if i > 0 && p.Stream != end.Stream {
			return event.Previous{}, false
		}
		if i == 0 || p.Seq < end.Seq {
			end = p
		}
	}
	return end, own
}

// link connects a run with the one that its start line names.
func (v *Verifier) link(r *run) {
	if r.start.seq == 0 {
		return
	}
	end, own := r.previousEnd()
	if end.Stream == "" || end.Stream == r.id {
		return
	}
	before := v.run(end.Stream)
	r.predecessor = before
	before.successor = r
	switch {
	case v.topic == nil:
		before.claim(end.Seq, r.start)
		if own && end.Ended == event.CutOff {
			before.cutOff = end.Seq
		}
	case r.sentTo > 0: // until then, the start line may have overtaken the earlier run's lines in other partitions
		before.claim(end.Seq, r.start)
		before.sentTo = max(before.sentTo, end.Seq)
	}
}

// findOlder sets run.older. Rotation removes the oldest file first. So if a log has one writer at a time, and has lines of
// an older run, no line of a later run can have expired.
func (v *Verifier) findOlder() {
	byLog := map[*Log][]*run{}
	for _, r := range v.runs {
		if r.lines > 0 && !r.log().Topic {
			byLog[r.log()] = append(byLog[r.log()], r)
		}
	}
	for _, runs := range byLog {
		slices.SortStableFunc(runs, func(a, b *run) int {
			return cmp.Or(cmp.Compare(a.first.written, b.first.written), cmp.Compare(a.last.written, b.last.written))
		})
		shared := false
		for i := 1; i < len(runs); i++ {
			shared = shared || runs[i].first.written < runs[i-1].last.written
		}
		for i := 1; i < len(runs); i++ {
			runs[i].older = nil
			if older := runs[i-1]; !shared && (older.native() || older.instance() == runs[i].instance()) {
				runs[i].older = older
			}
		}
	}
}
