package verify

import (
	"time"

	"github.com/ackproxy/ackproxy/internal/auditformat/auditline"
	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// maxClockSkew is how much the times of neighboring lines may contradict their order: they come from the clocks of
// several brokers and of the proxy.
const maxClockSkew = 5 * second

// topicState is what is known about a topic, beside its records.
type topicState struct {
	now           unixMicros // when its end offsets were read, or the newest heartbeat if that is later
	indexed       bool       // its index was read
	indexDenied   bool       // it has one that the user may not read
	offline       string     // names the partitions that could not be read
	readFromStart bool       // no older records were left unread
	expired       uint64     // how many records are gone from the starts of its partitions
	expiredAt     unixMicros // none of them was stored later
}

// mayHaveExpired reports whether a line that was stored at this time or later can be among the expired records.
func (t *topicState) mayHaveExpired(stored unixMicros) bool {
	return t.expired > 0 && stored <= t.expiredAt+maxClockSkew
}

// recordTopicExpiry records what has left the topic.
func (v *Verifier) recordTopicExpiry(records int64, until time.Time) {
	v.topic.expired = uint64(records)
	v.topic.expiredAt = toUnixMicros(until)
	for _, r := range v.runs { // there are runs only if records have expired while the topic was read
		r.expiredTo = r.last.seq
	}
}

// indexFacts is what the index says about a run. The index is not signed, so it can show that lines are missing, but it
// never makes a line count as verified.
type indexFacts struct {
	at        Position   // where the first entry that names the run is; its input is nil if there is none
	startedAt unixMicros // 0 if the start is older than the index
	// by the earlier of the proxy's and the broker's clock; 0 if the start is older than the index
	startStoredAt   unixMicros
	stoppedAt       unixMicros // 0 if there is no stop
	lastSeenAt      unixMicros // the latest sign of life
	lastHeartbeatAt unixMicros
	replaced        bool // it has crashed, and the next run has sent its journal
}

// wasAliveInPeriod reports whether the index shows that the run was alive in the period.
func (facts *indexFacts) wasAliveInPeriod(v *Verifier) bool {
	end := facts.lastSeenAt
	if facts.stoppedAt != 0 {
		end = facts.stoppedAt
	}
	return facts.at.In != nil && v.overlapsPeriod(facts.startedAt, end)
}

// addIndexEntry takes a heartbeat, or the copy of a control event.
func (v *Verifier) addIndexEntry(e audittopic.Entry, at Position, stored time.Time) {
	r := v.getOrAddRun(e.Stream)
	facts := &r.index
	if e.Kind == audittopic.KindHeartbeat {
		facts.lastHeartbeatAt = max(facts.lastHeartbeatAt, toUnixMicros(stored))
		facts.lastSeenAt = max(facts.lastSeenAt, facts.lastHeartbeatAt)
		v.topic.now = max(v.topic.now, facts.lastHeartbeatAt)
		if e.Replaces != "" {
			v.getOrAddRun(e.Replaces).index.replaced = true
		}
	} else if !v.addIndexedControlEvent(r, e.Line, at, toUnixMicros(stored)) {
		return
	}

	if facts.at.In == nil {
		facts.at = at
	}
}

// addIndexedControlEvent takes the copy of a control event. A proxy writes it once the topic has the line and all
// earlier ones.
func (v *Verifier) addIndexedControlEvent(r *proxyRun, text []byte, at Position, stored unixMicros) (ok bool) {
	l := line{Line: auditline.Scan(text), at: at}
	e, err := event.Parse(text)
	isControlOfRun := err == nil && e.Control != nil && e.Stream.ID == r.id
	if !isControlOfRun || l.Seq == 0 || !l.parseTimes() {
		return false
	}

	r.markWrittenUpTo(l.Seq, l.toRef())
	r.sentTo = max(r.sentTo, l.Seq)
	r.index.lastSeenAt = max(r.index.lastSeenAt, l.writtenAt)

	switch e.Control.Kind {
	case event.KindStart:
		r.index.startedAt = l.happenedAt
		r.index.startStoredAt = min(l.happenedAt, stored)
	case event.KindStop:
		r.index.stoppedAt = l.writtenAt
	case event.KindGap, event.KindMissed:
		v.addGap(r, l.toRef(), e).fromIndex = true
	}
	return true
}

// reportRunWithoutLines reports a run of which the log has no line, although the index names it. An export passes that
// on in a note.
func (v *Verifier) reportRunWithoutLines(r *proxyRun) {
	at := lineRef{seq: 1, at: r.index.at}
	reason := ""
	switch {
	case len(r.absenceNotes) > 0:
		reason = r.absenceNotes[0].reason
		at.at = r.absenceNotes[0].at
	case v.topic == nil || !r.index.wasAliveInPeriod(v) || r.newerVersionLine.seq > 0:
		return
	case !v.topic.mayHaveExpired(r.index.startStoredAt) ||
		(r.highestAssigned.seq > v.topic.expired && len(r.lost) == 0):
		reason = Missing
	case v.topic.mayHaveExpired(v.since):
		reason = Expired
	default:
		return
	}

	r.notesToExport = append(r.notesToExport, missingLinesNote{
		seqs:   seqRange{first: 1, last: max(r.highestAssigned.seq, 1)},
		reason: reason,
	})

	if reason == Missing {
		v.addFinding(&finding{
			kind:    Missing,
			run:     r,
			lineRef: at,
			text: "all lines of " + r.id +
				" are missing: the topic's index shows that this proxy ran, and they cannot have expired",
		})
	} else {
		v.reportDoubt(Expired, r, at, "all lines of %s have expired, or were removed", r.id)
	}
}
