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
	maxWindows        = 1 << 15
	maxMembers        = 1 << 15
	maxGroups         = 1 << 9                  // groups with their own rates
	maxRetainedEvents = 1 << 20                 // events that the ranges of all windows remember
	maxOffset         = 1<<53 - 1               // largest exact number in JavaScript
	maxRange          = int64(maxWindowRecords) // records; nobody receives more at once
)

// model is the state of all share partitions. It is not safe for concurrent use.
type model struct {
	windows     *simplelru.LRU[windowKey, *partitionWindow]
	members     *simplelru.LRU[memberKey, *member]
	joined      int         // number of members so far
	size        int         // events that all windows retain
	lastEventAt micros.Time // time of the latest event
	rates       *rates
	groupRates  *simplelru.LRU[string, *rates] // rates of the latest groups
	notes       noteSet
	overview    overview

	ruleTexts *simplelru.LRU[ruleKey, ruleText]

	analysis    analysis
	longestLock micros.Duration // a record can be held so long without an event

	facts             *simplelru.LRU[string, *groupFacts] // by group
	sink              string                              // see story.Log.Sink
	reportedGaps      []coverage.Gap                      // that the log has reported
	allGaps           []coverage.Gap                      // reportedGaps, followed by Config.ExternalGaps
	chaos             map[string]Note                     // armed scenarios by stream
	proxy             string                              // the first member's proxy
	hasSeveralProxies bool                                // members have different proxies

	endedStreams *simplelru.LRU[string, struct{}]          // streams whose proxy has stopped or crashed
	proxyGone    func(stream string, heard time.Time) bool // see Config.ProxyGone
	brokers      func() *sharelag.Snapshot                 // see Config.Brokers
}

// windowKey identifies a share partition. A re-created topic has a new id.
type windowKey struct {
	group, topicID string
	partition      int32
}

type memberKey struct{ group, id string }

// member is a member of a share group.
type member struct {
	number            int // unique number, which decides the letter and the colour on the page
	group, id, client string
	proxy, stream     string
	// Events of several partitions come in any order, so their times decide whether the member has left.
	leftAt, receivedAt micros.Time // when it last left, and last received records
	lastEventAt        micros.Time // time of its latest event
	rates              memberRates
	holding
}

// holding describes the records that a member holds, at the time of the last overview.
type holding struct {
	held            int64
	since           micros.Time // when it received its oldest record; 0 if that is not known
	firstLockExpiry micros.Time // when the first lock expires; 0 if the member holds nothing
	lockMs          int64       // duration of that lock, in milliseconds
	lockWindow      *partitionWindow
	lockOffset      int64 // offset of a record with that lock
}

func newModel() *model {
	m := &model{notes: noteSet{}, chaos: map[string]Note{}, rates: newRates(), analysis: newAnalysis("", nil)}
	m.groupRates, _ = simplelru.NewLRU[string, *rates](maxGroups, nil)
	m.windows, _ = simplelru.NewLRU(maxWindows, func(_ windowKey, w *partitionWindow) { m.size -= w.size })
	m.facts, _ = simplelru.NewLRU[string, *groupFacts](maxWindows, nil)
	m.members, _ = simplelru.NewLRU[memberKey, *member](maxMembers, nil)
	m.endedStreams, _ = simplelru.NewLRU[string, struct{}](maxStreams, nil)
	m.ruleTexts, _ = simplelru.NewLRU[ruleKey, ruleText](maxDescribedRules, nil)
	return m
}

// addEvent applies an event.
func (m *model) addEvent(e *story.Event) {
	m.analysis.analyzer.Add(e)
	m.analysis.analyzer.Guard(e.Target.Group, func() { m.applyEvent(e) })
}

func (m *model) applyEvent(e *story.Event) {
	m.lastEventAt = max(m.lastEventAt, micros.FromTime(e.At()))
	m.recordUnansweredFetches(e)

	switch e.Type {
	case event.TypeControl:
		m.applyControlEvent(e)
	case event.TypeSession:
		if member, ok := m.members.Peek(memberKey{group: e.Target.Group, id: e.Actor.MemberID}); ok &&
			e.Verdict.State == event.VerdictAccepted {
			member.leftAt = max(member.leftAt, sessionClosedAt(e))
		}
	case event.TypeAcquire, event.TypeAck, event.TypeLeaseLapsed, event.TypePresumedArchived, event.TypeDeadLetter:
		if w := m.getOrAddWindow(e); w != nil {
			m.applyToWindow(w, e)
		}
	}
}

// Beyond idleEvictionThreshold windows or members, those without an event for idleAfter are evicted. Short-lived groups
// would otherwise fill the limits of the model.
const (
	idleEvictionThreshold = 1024
	idleAfter             = FindingsWindow
)

// evictIdle goes by the time of the log, so a page that is behind evicts no more than another.
func (m *model) evictIdle() {
	before := m.lastEventAt.Add(-max(micros.FromDuration(idleAfter), 2*m.longestLock))
	for m.windows.Len() > idleEvictionThreshold {
		if _, w, _ := m.windows.GetOldest(); w.lastEventAt >= before {
			break
		}
		m.windows.RemoveOldest()
	}

	for m.members.Len() > idleEvictionThreshold {
		if _, actor, _ := m.members.GetOldest(); actor.lastEventAt >= before {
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

// applyToWindow applies an event to a window.
func (m *model) applyToWindow(w *partitionWindow, e *story.Event) {
	before := w.size
	actor := m.upsertMember(e)
	w.lastEventAt = max(w.lastEventAt, micros.FromTime(e.At()))
	m.longestLock = max(m.longestLock, micros.FromMillis(e.Lease.LockTimeoutMs))
	w.updateGroupFacts(e)
	m.notes.addMissingPayloads(e, w)

	switch e.Type {
	case event.TypeAcquire:
		m.applyAcquire(w, e, actor)
	case event.TypeAck:
		m.applyAck(w, e, actor)
	case event.TypeDeadLetter:
		m.applyDeadLetter(w, e, actor)
	default:
		m.applyEndWithoutAck(w, e, actor)
	}

	w.evictOldRecords(m.storyScope(w))
	for m.size += w.size - before; m.size > maxRetainedEvents; {
		m.windows.RemoveOldest()
	}
}

// isConfirmedByBroker reports whether an event proves that the broker gives the member records of this partition.
// Unproven claims of clients create no window.
func isConfirmedByBroker(e *story.Event) bool {
	return e.Type != "share.ack" || len(e.Ack.Delivery) > 0 || e.Verdict.State == "accepted"
}

// getOrAddWindow returns the window of an event, and creates it if necessary.
func (m *model) getOrAddWindow(e *story.Event) *partitionWindow {
	t := &e.Target
	key := windowKey{group: t.Group, topicID: t.TopicID, partition: t.Partition}
	w, ok := m.windows.Peek(key)
	// the broker sends this error only to members that may read the topic
	if !isConfirmedByBroker(e) && (!ok || e.Verdict.ErrorName != "INVALID_RECORD_STATE") {
		return nil
	}
	if !ok {
		w = &partitionWindow{group: t.Group, topicID: t.TopicID, partition: t.Partition}
		w.facts, w.streams = m.getOrAddGroupFacts(t)
	}

	m.windows.Add(key, w) // marks it as the newest

	// the name of the topic may become known later
	if topic := cmp.Or(t.Topic, t.TopicID); topic != w.topic && (t.Topic != "" || w.topic == "") {
		w.topic = topic
		w.id = fmt.Sprintf("%s/%s/%d", w.group, topic, w.partition)
	}
	return w
}

// upsertMember returns the member of an event.
func (m *model) upsertMember(e *story.Event) *member {
	key := memberKey{group: e.Target.Group, id: e.Actor.MemberID}
	actor, ok := m.members.Get(key)
	if !ok {
		actor = &member{number: m.joined, group: key.group, id: key.id, client: e.Client()}
		if isConfirmedByBroker(e) && e.Type != event.TypeDeadLetter { // an unproven member must not replace another one
			m.joined++
			m.members.Add(key, actor)
		}
	}

	if e.Type == event.TypeDeadLetter { // the member may have left long ago
		return actor
	}

	actor.proxy, m.proxy = e.Proxy.Instance, cmp.Or(m.proxy, e.Proxy.Instance)
	m.hasSeveralProxies = m.hasSeveralProxies || actor.proxy != m.proxy
	actor.stream = e.Origin()
	at := micros.FromTime(e.At())
	actor.lastEventAt = max(actor.lastEventAt, at)

	switch {
	case e.Type == event.TypeAcquire:
		actor.receivedAt = max(actor.receivedAt, at)
	case e.Request.ClosesSession:
		actor.leftAt = max(actor.leftAt, sessionClosedAt(e))
	case e.Lease.Reason == event.ReasonConnectionClosed || e.Lease.Reason == event.ReasonSessionClosed:
		actor.leftAt = max(actor.leftAt, at)
	}
	return actor
}

// sessionClosedAt returns when a request had closed its session. A fetch may be answered until then.
func sessionClosedAt(e *story.Event) micros.Time {
	if e.Time.Reply != nil {
		return micros.FromTime(*e.Time.Reply)
	}
	return micros.FromTime(e.At())
}

// isDisplayableRange reports whether the page can show a range.
func isDisplayableRange(first, last int64) bool {
	return 0 <= first && first <= last && last <= maxOffset && last-first < maxRange
}

// addToRates counts records of a window and a member.
func (m *model) addToRates(w *partitionWindow, e *story.Event, actor *member, counterIndex int, records int64) {
	actor.rates.addRecords(e.At(), counterIndex, records)
	group, ok := m.groupRates.Get(w.group)
	if !ok {
		group = newRates()
		m.groupRates.Add(w.group, group)
	}
	m.rates.addRecords(e, counterIndex, records)
	group.addRecords(e, counterIndex, records)
}
