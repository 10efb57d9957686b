package verify

import (
	"cmp"
	"encoding/json"
	"path"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/auditformat/auditdigest"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// addControlEvent records what a control event says about the log.
func (v *Verifier) addControlEvent(l *line) {
	if l.damage == "" && string(l.ControlKind()) != event.KindDigest {
		v.applyStartStopOrGap(l)
	}
	if auditdigest.HasDigest(l.text) {
		v.addDigest(l)
	}
}

func (v *Verifier) applyStartStopOrGap(l *line) {
	r := l.run
	e, err := event.Parse(l.text)
	if err != nil || e.Control == nil {
		// Programs that embed the proxy write control events of their own kinds, with any fields.
		kinds := []string{"", event.KindStart, event.KindStop, event.KindGap, event.KindMissed}
		if slices.Contains(kinds, string(l.ControlKind())) {
			v.reportProblem(Changed, r, l.toRef(), "was changed: it is a control event that cannot be read")
		}
		return
	}

	switch e.Control.Kind {
	case event.KindStart:
		var more struct {
			Control struct {
				Sinks      []string
				Every      *int64 `json:"digest_every_ms"`
				UnknownEnd string `json:"unknown_end"`
			}
		}

		if json.Unmarshal(l.text, &more) != nil {
			v.reportProblem(Changed, r, l.toRef(), "was changed: it is a start event that cannot be read")
			return
		}

		r.start = l.toRef()
		r.sinks = more.Control.Sinks
		r.announcesDigests = more.Control.Every != nil
		r.previous = e.Control.Previous
		r.unknownEnd = more.Control.UnknownEnd
	case event.KindStop:
		r.stop = l.toRef()
	case event.KindGap, event.KindMissed:
		r.writtenGaps = append(r.writtenGaps, v.addGap(r, l.toRef(), e))
	}
}

// matchesSinkName reports whether the name of a sink fits a log. Files may have moved to another directory, and a topic
// may be a mirror.
func (l *Log) matchesSinkName(name string) bool {
	if l.Topic {
		return strings.HasPrefix(name, "kafka:")
	}
	file, ok := strings.CutPrefix(name, "file:")
	return ok && path.Base(strings.ReplaceAll(file, `\`, "/")) == l.Name
}

// listsThisLogAsSink reports whether the run's start event says that it has written this very log.
func (r *proxyRun) listsThisLogAsSink() bool {
	return r.lineCount > 0 && slices.ContainsFunc(r.sinks, r.containingLog().matchesSinkName)
}

// mayBeStdoutCapture reports whether this log can be the run's standard output. Nobody can read that back, so the next
// run writes again what was on its way when the process ended.
func (r *proxyRun) mayBeStdoutCapture() bool {
	return !r.listsThisLogAsSink() && slices.ContainsFunc(r.sinks, func(sink string) bool {
		return !strings.Contains(sink, ":")
	})
}

// reportedPredecessorEnd returns what a run says about the end of the run before it. isThisLog is true if the statement
// is about the log under verification. A new file and a dump of standard output have no entry of their own in the start
// event. Then the other sinks or a digest name the run.
func (r *proxyRun) reportedPredecessorEnd() (end event.Previous, isThisLog bool) {
	var owns, others []event.Previous
	torn := false
	for _, p := range r.previous {
		isOwn := r.containingLog().matchesSinkName(p.Sink)
		mayBeThisLog := isOwn || !r.listsThisLogAsSink()
		torn = torn || (p.Torn && mayBeThisLog)
		switch {
		case p.Stream == "":
		case isOwn:
			owns = append(owns, p)
		case !r.containingLog().Topic:
			others = append(others, p)
		}
	}

	entries := owns
	if len(owns) == 0 {
		entries = others
	}
	if len(entries) > 0 {
		end = slices.MinFunc(entries, func(a, b event.Previous) int { return cmp.Compare(a.Seq, b.Seq) })
	}
	if slices.ContainsFunc(entries, func(p event.Previous) bool { return p.Stream != end.Stream }) {
		end = event.Previous{}
	}
	if end.Stream == "" && len(r.recoveredBlocks) > 0 && !r.containingLog().Topic {
		b := r.recoveredBlocks[len(r.recoveredBlocks)-1]
		end = event.Previous{Stream: b.coveredRun.id, Seq: b.covers.last, Ended: event.CutOff}
	}

	end.Torn = torn
	return end, len(owns) == 1
}

// linkToPredecessor connects a run with the one that its start event names.
func (v *Verifier) linkToPredecessor(r *proxyRun) {
	if r.start.seq == 0 {
		return
	}

	end, isThisLog := r.reportedPredecessorEnd()
	if end.Stream == "" || end.Stream == r.id {
		return
	}

	before := v.getOrAddRun(end.Stream)
	r.predecessor = before
	before.successor = r

	switch {
	case !isThisLog && len(r.sinks) > 1 && end.Ended != event.Stopped:
		// At a crash, each sink has reached a different line. What this sink is missing beyond the digests is written
		// again.
	case v.topic == nil:
		before.markWrittenUpTo(end.Seq, r.start)
	case r.sentTo > 0: // until then, the start event may have overtaken the earlier run's lines in other partitions
		before.markWrittenUpTo(end.Seq, r.start)
		before.sentTo = max(before.sentTo, end.Seq)
	}
}

// linkOlderRunsInFiles sets proxyRun.older. Rotation removes the oldest file first. So if a log has one writer at a
// time, and has lines of an older run, no line of a later run can have expired.
func (v *Verifier) linkOlderRunsInFiles() {
	for _, runs := range v.runsByWriter() {
		slices.SortStableFunc(runs, func(a, b *proxyRun) int {
			return cmp.Or(cmp.Compare(a.first.writtenAt, b.first.writtenAt),
				cmp.Compare(a.last.writtenAt, b.last.writtenAt))
		})

		shared := false
		for i := 1; i < len(runs); i++ {
			shared = shared || runs[i].first.writtenAt < runs[i-1].last.writtenAt
		}

		for i := 1; i < len(runs); i++ {
			runs[i].older = nil
			if older := runs[i-1]; !shared &&
				(older.listsThisLogAsSink() || older.instancePrefix() == runs[i].instancePrefix()) {
				runs[i].older = older
			}
		}
	}
}

// logWriter is a log, or the part of it that one instance has written.
type logWriter struct {
	log      *Log
	instance string
}

// runsByWriter groups the runs outside topics. A log collector mixes the standard output of many instances, so there
// each instance has a group of its own.
func (v *Verifier) runsByWriter() map[logWriter][]*proxyRun {
	runs := slices.DeleteFunc(slices.Clone(v.runs), func(r *proxyRun) bool {
		return r.lineCount == 0 || r.containingLog().Topic
	})
	hasStdout := map[*Log]bool{}
	isSink := map[*Log]bool{}

	for _, r := range runs {
		hasStdout[r.containingLog()] = hasStdout[r.containingLog()] || r.mayBeStdoutCapture()
		isSink[r.containingLog()] = isSink[r.containingLog()] || r.listsThisLogAsSink()
	}

	groups := map[logWriter][]*proxyRun{}
	for _, r := range runs {
		w := logWriter{log: r.containingLog()}
		if hasStdout[w.log] && !isSink[w.log] {
			w.instance = r.instancePrefix()
		}
		groups[w] = append(groups[w], r)
	}
	return groups
}
