package verify

import (
	"time"

	"github.com/ackproxy/ackproxy/internal/auditformat/auditline"
	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// skew is how much the times of neighboring lines may contradict their order: they come from the clocks of several
// brokers and of the proxy.
const skew = 5 * second

// topicState is what is known about a topic, beside its records.
type topicState struct {
	now           moment // when its end offsets were read, or the newest heartbeat if that is later
	indexed       bool   // its index was read
	indexDenied   bool   // it has one that the user may not read
	offline       string // names the partitions that could not be read
	readFromStart bool   // no older records were left unread
	expired       uint64 // how many records are gone from the starts of its partitions
	expiredAt     moment // none of them was stored later
}

// mayHaveExpired reports whether a line that was stored at this time or later can be among the expired records.
func (t *topicState) mayHaveExpired(stored moment) bool {
	return t.expired > 0 && stored <= t.expiredAt+skew
}

// expire records what has left the topic.
func (v *Verifier) expire(records int64, until time.Time) {
	v.topic.expired = uint64(records)
	v.topic.expiredAt = momentOf(until)
	for _, r := range v.runs { // there are runs only if records have expired while the topic was read
		r.expiredTo = r.last.seq
	}
}

// indexed is what the index says about a run. The index is not signed, so it can show that lines are missing, but it never
// makes a line count as verified.
type indexed struct {
	at          Place  // where the first entry that names the run is; its input is nil if there is none
	started     moment // 0 if the start is older than the index
	startStored moment // by the earlier of the proxy's and the broker's clock; 0 if the start is older than the index
	stopped     moment // 0 if there is no stop
	heard       moment // the latest sign of life
	heartbeat   moment
	replaced    bool // it has crashed, and the next run has sent its journal
}

// ranIn reports whether the index shows that the run was alive in the period.
func (x *indexed) ranIn(v *Verifier) bool {
	end := x.heard
	if x.stopped != 0 {
		end = x.stopped
	}
	return x.at.In != nil && v.overlaps(x.started, end)
}

// addEntry takes a heartbeat, or the copy of a control event.
func (v *Verifier) addEntry(e audittopic.Entry, at Place, stored time.Time) {
	r := v.run(e.Stream)
	x := &r.index
	if e.Kind == audittopic.KindHeartbeat {
		x.heartbeat = max(x.heartbeat, momentOf(stored))
		x.heard = max(x.heard, x.heartbeat)
		v.topic.now = max(v.topic.now, x.heartbeat)
		if e.Replaces != "" {
			v.run(e.Replaces).index.replaced = true
		}
	} else if !v.addCopy(r, e.Line, at, momentOf(stored)) {
		return
	}
	if x.at.In == nil {
		x.at = at
	}
}

// addCopy takes the copy of a control event. A proxy writes it once the topic has the line and all earlier ones.
func (v *Verifier) addCopy(r *run, text []byte, at Place, stored moment) (ok bool) {
	l := line{Line: auditline.Scan(text), at: at}
	e, err := event.Parse(text)
	isControlOfRun := err == nil && e.Control != nil && e.Stream.ID == r.id
	if !isControlOfRun || l.Seq == 0 || !l.readTimes() {
		return false
	}
	r.claim(l.Seq, l.mark())
	r.sentTo = max(r.sentTo, l.Seq)
	r.index.heard = max(r.index.heard, l.written)
	switch e.Control.Kind {
	case event.KindStart:
		r.index.started = l.happened
		r.index.startStored = min(l.happened, stored)
	case event.KindStop:
		r.index.stopped = l.written
	case event.KindGap, event.KindMissed:
		v.addGap(r, l.mark(), e).copied = true
	}
	return true
}

// judgeAbsentRun reports a run of which the log has no line, although the index names it. An export passes that on in a note.
func (v *Verifier) judgeAbsentRun(r *run) {
	at := mark{seq: 1, at: r.index.at}
	reason := ""
	switch {
	case len(r.absent) > 0:
		reason = r.absent[0].reason
		at.at = r.absent[0].at
	case v.topic == nil || !r.index.ranIn(v) || r.newer.seq > 0:
		return
	case !v.topic.mayHaveExpired(r.index.startStored) || r.reaches.seq > v.topic.expired && len(r.lost) == 0:
		reason = Missing
	case v.topic.mayHaveExpired(v.since):
		reason = Expired
	default:
		return
	}
	r.excused = append(r.excused, absence{numbers: span{1, max(r.reaches.seq, 1)}, reason: reason})
	if reason == Missing {
		v.add(&finding{kind: Missing, run: r, mark: at, text: "all lines of " + r.id + " are missing: the topic's index shows that this proxy ran, and they cannot have expired"})
	} else {
		v.doubt(Expired, r, at, "all lines of %s have expired, or were removed", r.id)
	}
}
