package live

import (
	"cmp"
	"fmt"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
	"github.com/ackproxy/ackproxy/internal/util/micros"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// Limits of a model. If there are too many windows or members, the one without events for the longest time is removed.
const (
	maxWindows = 1 << 15
	maxMembers = 1 << 15
	maxGroups  = 1 << 9      // groups with their own rates
	maxSize    = 1 << 20     // events that the ranges of all windows remember
	maxOffset  = 1<<53 - 1   // largest exact number in JavaScript
	maxRange   = int64(most) // records; nobody receives more at once
)

// model is the state of all share partitions. It is not safe for concurrent use.
type model struct {
	windows *simplelru.LRU[windowKey, *window]
	members *simplelru.LRU[memberKey, *member]
	joined  int         // number of members so far
	size    int         // events that all windows retain
	end     micros.Time // time of the latest event, in microseconds
	rates   *rates
	groups  *simplelru.LRU[string, *rates] // rates of the latest groups
	notes   notes
	survey  survey

	ruleTexts *simplelru.LRU[ruleKey, ruleText]

	analysis    analysis
	longestLock micros.Duration // in microseconds; a record can be held so long without an event

	facts *simplelru.LRU[string, *groupFacts] // by group
	sink  string                              // see story.Log.Sink
	gaps  []coverage.Gap                      // that the log has reported
	lacks []coverage.Gap                      // reportedGaps, followed by Config.ExternalGaps
	chaos map[string]Note                     // armed scenarios by stream
	proxy string                              // the first member's proxy
	fleet bool                                // members have different proxies

	ended     *simplelru.LRU[string, struct{}]          // streams whose proxy has stopped or crashed
	proxyGone func(stream string, heard time.Time) bool // see Config.ProxyGone
	brokers   func() *sharelag.Snapshot                 // see Config.Brokers
}

// windowKey identifies a share partition. A re-created topic has a new id.
type windowKey struct {
	group, topicID string
	partition      int32
}

type memberKey struct{ group, id string }

// member is a member of a share group.
type member struct {
	n                 int // unique number, which decides the letter and the colour on the page
	group, id, client string
	proxy, stream     string
	// Events of several partitions come in any order, so their times decide whether the member has left.
	left, received micros.Time // when it last left, and last received records, in microseconds
	heard          micros.Time // time of its latest event, in microseconds
	rates          memberRates
	holding
}

// holding describes the records that a member holds, at the time of the last overview.
type holding struct {
	held  int64
	since micros.Time // when it received its oldest record; 0 if that is not known
	first micros.Time // when the first lock expires; 0 if the member holds nothing
	lock  int64       // duration of that lock, in milliseconds
	in    *window
	at    int64 // offset of a record with that lock
}

func newModel() *model {
	m := &model{notes: notes{}, chaos: map[string]Note{}, rates: newRates(), analysis: newAnalysis("")}
	m.groups, _ = simplelru.NewLRU[string, *rates](maxGroups, nil)
	m.windows, _ = simplelru.NewLRU(maxWindows, func(_ windowKey, w *window) { m.size -= w.size })
	m.facts, _ = simplelru.NewLRU[string, *groupFacts](maxWindows, nil)
	m.members, _ = simplelru.NewLRU[memberKey, *member](maxMembers, nil)
	m.ended, _ = simplelru.NewLRU[string, struct{}](maxStreams, nil)
	m.ruleTexts, _ = simplelru.NewLRU[ruleKey, ruleText](maxDescribedRules, nil)
	return m
}

// add applies an event.
func (m *model) add(e *story.Event) {
	m.analysis.analyzer.Add(e)
	m.end = max(m.end, micros.FromTime(e.At()))
	m.noteUnanswered(e)
	switch e.Type {
	case event.TypeControl:
		m.control(e)
	case event.TypeSession:
		if member, ok := m.members.Peek(memberKey{e.Target.Group, e.Actor.MemberID}); ok && e.Verdict.State == event.VerdictAccepted {
			member.left = max(member.left, closedAt(e))
		}
	case event.TypeAcquire, event.TypeAck, event.TypeLeaseLapsed, event.TypePresumedArchived, event.TypeDeadLetter:
		if w := m.window(e); w != nil {
			m.change(w, e)
		}
	}
}

// Beyond keptAnyway windows or members, those without an event for idleAfter are evicted. Short-lived groups would otherwise
// fill the limits of the model.
const (
	keptAnyway = 1024
	idleAfter  = FindingsWindow
)

// forgetIdle goes by the time of the log, so a page that is behind evicts no more than another.
func (m *model) forgetIdle() {
	before := m.end.Add(-max(micros.FromDuration(idleAfter), 2*m.longestLock))
	for m.windows.Len() > keptAnyway {
		if _, w, _ := m.windows.GetOldest(); w.heard >= before {
			break
		}
		m.windows.RemoveOldest()
	}
	for m.members.Len() > keptAnyway {
		if _, by, _ := m.members.GetOldest(); by.heard >= before {
			break
		}
		m.members.RemoveOldest()
	}
	if m.facts.Len() <= 2*m.windows.Len() {
		return
	}
	shown := map[string]bool{}
	for _, key := range m.windows.Keys() {
		shown[key.group] = true
	}
	for _, group := range m.facts.Keys() {
		if !shown[group] {
			m.facts.Remove(group)
		}
	}
}

// change applies an event to a window.
func (m *model) change(w *window, e *story.Event) {
	before := w.size
	by := m.member(e)
	w.heard = max(w.heard, micros.FromTime(e.At()))
	m.longestLock = max(m.longestLock, micros.FromMillis(e.Lease.LockTimeoutMs))
	w.learn(e)
	m.notes.deadLetters(e, w)
	switch e.Type {
	case event.TypeAcquire:
		m.acquire(w, e, by)
	case event.TypeAck:
		m.ack(w, e, by)
	case event.TypeDeadLetter:
		m.deadLetter(w, e, by)
	default:
		m.lapse(w, e, by)
	}
	w.trim(m.scope(w))
	for m.size += w.size - before; m.size > maxSize; {
		m.windows.RemoveOldest()
	}
}

// confirmed reports whether an event proves that the broker gives the member records of this partition. Unproven claims
// of clients create no window.
func confirmed(e *story.Event) bool {
	return e.Type != "share.ack" || len(e.Ack.Delivery) > 0 || e.Verdict.State == "accepted"
}

// window returns the window of an event, and creates it if necessary.
func (m *model) window(e *story.Event) *window {
	t := &e.Target
	key := windowKey{t.Group, t.TopicID, t.Partition}
	w, ok := m.windows.Peek(key)
	if !confirmed(e) && (!ok || e.Verdict.ErrorName != "INVALID_RECORD_STATE") { // the broker sends this error only to members that may read the topic
		return nil
	}
	if !ok {
		w = &window{group: t.Group, topicID: t.TopicID, partition: t.Partition}
		w.facts, w.streams = m.factsOf(t)
	}
	m.windows.Add(key, w) // marks it as the newest

	if topic := cmp.Or(t.Topic, t.TopicID); topic != w.topic && (t.Topic != "" || w.topic == "") { // the name of the topic may become known later
		w.topic = topic
		w.id = fmt.Sprintf("%s/%s/%d", w.group, topic, w.partition)
	}
	return w
}

// member returns the member of an event.
func (m *model) member(e *story.Event) *member {
	key := memberKey{e.Target.Group, e.Actor.MemberID}
	by, ok := m.members.Get(key)
	if !ok {
		by = &member{n: m.joined, group: key.group, id: key.id, client: e.Client()}
		if confirmed(e) && e.Type != event.TypeDeadLetter { // an unproven member must not replace another one
			m.joined++
			m.members.Add(key, by)
		}
	}
	if e.Type == event.TypeDeadLetter { // the member may have left long ago
		return by
	}
	by.proxy, m.proxy = e.Proxy.Instance, cmp.Or(m.proxy, e.Proxy.Instance)
	m.fleet = m.fleet || by.proxy != m.proxy
	by.stream = e.Origin()
	at := micros.FromTime(e.At())
	by.heard = max(by.heard, at)
	switch {
	case e.Type == event.TypeAcquire:
		by.received = max(by.received, at)
	case e.Request.ClosesSession:
		by.left = max(by.left, closedAt(e))
	case e.Lease.Reason == event.ReasonConnectionClosed || e.Lease.Reason == event.ReasonSessionClosed:
		by.left = max(by.left, at)
	}
	return by
}

// closedAt returns when a request had closed its session. A fetch may be answered until then.
func closedAt(e *story.Event) micros.Time {
	if e.Time.Reply != nil {
		return micros.FromTime(*e.Time.Reply)
	}
	return micros.FromTime(e.At())
}

// ranged reports whether the page can show a range.
func ranged(first, last int64) bool {
	return 0 <= first && first <= last && last <= maxOffset && last-first < maxRange
}

// count counts records of a window and a member.
func (m *model) count(w *window, e *story.Event, by *member, what int, records int64) {
	by.rates.add(e.At(), what, records)
	group, ok := m.groups.Get(w.group)
	if !ok {
		group = newRates()
		m.groups.Add(w.group, group)
	}
	m.rates.add(e, what, records)
	group.add(e, what, records)
}
