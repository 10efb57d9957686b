package live

import (
	"cmp"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/internal/util/micros"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// maxFailedRecords is how many failed records a group keeps.
const maxFailedRecords = 20

// failedRecord is a record that its group will not receive again, although no member has accepted it. It outlives its
// range in the window.
type failedRecord struct {
	delivery
	window   windowKey
	offset   int64
	failedAt micros.Time

	cause           string // in words of ackproxy, never of an application
	deadLetterTopic string
	deadLetterState string
}

func isFailure(state story.State) bool {
	return state == story.Rejected || state == story.Archived || state == story.DeadLettered
}

func (w *partitionWindow) key() windowKey {
	return windowKey{group: w.group, topicID: w.topicID, partition: w.partition}
}

// updateFailedRecords applies an event to the failed records between two offsets. The window may have evicted them.
func (m *model) updateFailedRecords(w *partitionWindow, e *story.Event, next transition, first, last int64) {
	if first >= w.failedBelow {
		return
	}
	for i := range w.facts.failed {
		if f := &w.facts.failed[i]; first <= f.offset && f.offset <= last && f.window == w.key() {
			f.Latest = next(f.Latest, e, f.offset)
			f.addDetails(e)
		}
	}
}

// addFailedRecords lists the records of a range, if an event has left them failed.
func (m *model) addFailedRecords(w *partitionWindow, e *story.Event, r deliveryRange) {
	if e.Type == event.TypeAcquire || !isFailure(r.Result(m.storyScope(w)).State) {
		return
	}

	w.failedBelow = max(w.failedBelow, r.last+1)
	for offset := max(r.first, r.last-maxFailedRecords+1); offset <= r.last; offset++ {
		isListed := func(f failedRecord) bool { return f.offset == offset && f.window == w.key() }
		if slices.ContainsFunc(w.facts.failed, isListed) {
			continue
		}

		// Events of several proxies and partitions come in any order.
		added := failedRecord{delivery: r.delivery, window: w.key(), offset: offset, failedAt: r.Changed}
		place := 0
		for place < len(w.facts.failed) && w.facts.failed[place].failedAt > added.failedAt {
			place++
		}
		if place == maxFailedRecords {
			return
		}
		added.addDetails(e)
		older := w.facts.failed[:min(len(w.facts.failed), maxFailedRecords-1)]
		w.facts.failed = slices.Insert(older, place, added)
	}
}

// addDetails keeps what an event says about the cause and the dead letter. Its strings belong to the source.
func (f *failedRecord) addDetails(e *story.Event) {
	if f.cause == "" {
		f.cause = describeFailure(e, f.offset)
	}

	deadLetter := e.DeadLetter(f.offset)
	if deadLetter == nil {
		return
	}
	if isOutdated := deadLetter.State == event.LetterSpooled && f.deadLetterState != ""; !isOutdated {
		f.deadLetterTopic = strings.Clone(deadLetter.Topic)
		f.deadLetterState = strings.Clone(deadLetter.State)
	}
}

// describeFailure returns how an event has ended the last delivery of a record, or "" if it does not say.
func describeFailure(e *story.Event, offset int64) string {
	switch {
	case e.Type == event.TypeDeadLetter, e.Type == event.TypeAcquire:
		return ""
	case e.Lease.Reason == event.ReasonConnectionClosed, e.Lease.Reason == event.ReasonSessionClosed:
		return "member left at the delivery limit"
	case e.Type != event.TypeAck:
		return "lock expired at the delivery limit"
	}

	asked, sent := e.Ack.Types(offset)
	change := e.ChangeAt(offset)
	switch {
	case sent == "reject" && asked != sent && change != nil:
		if rule := story.RuleOf(change); rule != "" {
			return "rejected by " + english.Named("rule", rule)
		}
		return "rejected by " + english.Named("policy", change.Name)
	case sent == "reject":
		return "rejected"
	case sent == "release":
		return "released at the delivery limit"
	}
	return "lock expired at the delivery limit"
}

// failedView is a row in the list of a group's failed records.
type failedView struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
	At        int64  `json:"at"` // in milliseconds
	Cause     string `json:"cause"`
	Client    string `json:"client_id"`
	Proxy     string `json:"proxy,omitempty"`    // if there are several
	Attempts  int16  `json:"attempts,omitempty"` // 0 if that is not known

	DeadLetter string `json:"dead_letter"` // its place, or that the record is lost
	IsLost     bool   `json:"lost,omitempty"`
}

// failedViews returns the latest failed records of a group, the newest first.
func (m *model) failedViews(group string) []failedView {
	views := []failedView{}
	facts, ok := m.facts.Peek(group)
	if !ok {
		return views
	}

	for i := range facts.failed {
		f := &facts.failed[i]
		w, ok := m.windows.Peek(f.window)
		if !ok {
			continue
		}
		// a later delivery, or a higher delivery limit than was assumed, takes the failure back
		result := f.Result(m.storyScope(w))
		if !isFailure(result.State) {
			continue
		}

		v := failedView{
			Topic:     w.topic,
			Partition: w.partition,
			Offset:    f.offset,
			At:        f.failedAt.UnixMilli(),
			Cause:     cmp.Or(f.cause, "not logged"),
			Client:    f.holder.client,
			Proxy:     m.proxyNameIfSeveral(f.holder.proxy),
			Attempts:  f.Count,
		}
		v.DeadLetter, v.IsLost = f.describeDeadLetter(result)
		views = append(views, v)
	}
	return views
}

func (f *failedRecord) describeDeadLetter(result story.Result) (text string, isLost bool) {
	place := "written"
	if f.deadLetterTopic != "" {
		place = english.Named("topic", f.deadLetterTopic)
	}

	switch {
	case result.State != story.DeadLettered && result.AssumedLimit > 0:
		return "lost, unless the delivery limit is higher", true
	case result.State != story.DeadLettered, f.deadLetterState == event.LetterLost:
		return "lost", true
	case f.LacksPayload():
		return place + ", without its payload", true
	case f.deadLetterState == event.LetterSpooled:
		return "in the proxy's spool, for " + place, false
	}
	return place, false
}
