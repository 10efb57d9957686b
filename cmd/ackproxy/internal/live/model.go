package live

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/ackproxy/ackproxy/internal/story"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// Limits of a model. If there are too many windows or members, the one without events for the longest time is removed.
const (
	maxWindows = 1 << 15
	maxMembers = 1 << 15
	maxGroups  = 1 << 9      // groups with their own rates
	maxRuns    = 1 << 20     // in all windows
	maxOffset  = 1<<53 - 1   // largest exact number in JavaScript
	maxRange   = int64(most) // records; nobody receives more at once
)

// model is the state of all share partitions. It is not safe for concurrent use.
type model struct {
	windows *simplelru.LRU[windowKey, *window]
	members *simplelru.LRU[memberKey, *member]
	joined  int   // number of members so far
	runs    int   // in all windows
	end     int64 // time of the latest event, in microseconds
	rates   *rates
	groups  *simplelru.LRU[string, *rates] // rates of the latest groups
	notes   notes
	survey  survey
}

// windowKey identifies a share partition. A re-created topic has a new id.
type windowKey struct {
	group, topicID string
	partition      int32
}

type memberKey struct{ group, id string }

// member is a member of a share group.
type member struct {
	n             int // unique number, which decides the letter and the colour on the page
	group, client string
	gone          bool  // the member has left, and no event came since
	heard         int64 // time of its latest event, in microseconds
	holding
}

// holding describes the records that a member holds, at the time of the last survey.
type holding struct {
	held  int64
	first int64 // when the first lock expires, in microseconds; 0 if the member holds nothing
	lock  int64 // duration of that lock, in milliseconds
	in    *window
	at    int64 // offset of a record with that lock
}

func newModel() *model {
	m := &model{notes: notes{}, rates: newRates()}
	m.groups, _ = simplelru.NewLRU[string, *rates](maxGroups, nil)
	m.windows, _ = simplelru.NewLRU(maxWindows, func(_ windowKey, w *window) { m.runs -= len(w.runs) })
	m.members, _ = simplelru.NewLRU[memberKey, *member](maxMembers, nil)
	return m
}

// add applies an event.
func (m *model) add(e *story.Event) {
	m.end = max(m.end, e.At().UnixMicro())
	switch e.Type {
	case "audit.control":
		if c := e.Control; c != nil && c.Kind == "gap" {
			m.gap(c, e.At())
		}
	case "share.session":
		if member, ok := m.members.Peek(memberKey{e.Target.Group, e.Actor.MemberID}); ok {
			member.gone = true
		}
	case "share.acquire", "share.ack", "share.lease_lapsed", "share.presumed_archived":
		if w := m.window(e); w != nil {
			m.change(w, e)
		}
	}
}

// change applies an event to a window.
func (m *model) change(w *window, e *story.Event) {
	before := len(w.runs)
	by := m.member(e)
	switch e.Type {
	case "share.acquire":
		w.lock = cmp.Or(e.Lease.LockTimeoutMs, w.lock)
		m.acquire(w, e, by)
	case "share.ack":
		m.ack(w, e, by)
	default:
		m.lapse(w, e, by)
	}
	w.trim(m.end)
	for m.runs += len(w.runs) - before; m.runs > maxRuns; {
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
		w = &window{group: t.Group, partition: t.Partition}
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
		by = &member{n: m.joined, group: key.group, client: e.Client()}
		if confirmed(e) { // an unproven member must not replace another one
			m.joined++
			m.members.Add(key, by)
		}
	}
	by.heard = e.At().UnixMicro()
	by.gone = e.Request.ClosesSession || e.Type != "share.acquire" && by.gone || e.Lease.Reason == "connection_closed" || e.Lease.Reason == "session_closed"
	return by
}

// ranged reports whether the page can show a range.
func ranged(first, last int64) bool {
	return 0 <= first && first <= last && last <= maxOffset && last-first < maxRange
}

func (m *model) acquire(w *window, e *story.Event, by *member) {
	at := e.At().UnixMicro()
	for _, r := range e.Lease.Ranges {
		if !ranged(int64(r.First), int64(r.Last)) {
			continue
		}
		got := delivery{state: story.Acquired, count: int32(r.Count), to: by, at: at}
		if e.Lease.LockTimeoutMs > 0 {
			got.until = at + e.Lease.LockTimeoutMs*1000
		}
		w.edit(int64(r.First), int64(r.Last), func(old run) delivery {
			if old.at > at || old.at == at && old.to == by || old.over(at) { // an earlier event already has the result of this delivery
				return old.delivery
			}
			return got
		})
		if n := int64(r.Last-r.First) + 1; r.Count > 1 {
			w.recent.at(e.At()).Again += n
			m.count(w, e, again, n)
		}
	}
}

// about returns the delivery that an event refers to. latest says whether it is the latest delivery of the run, or a
// newer one that the log lacks.
func about(old *delivery, by *member, held event.Delivery, e *story.Event) (d delivery, latest bool) {
	if old.to == by && (held.Count == 0 || old.count == 0 || old.count == int32(held.Count)) {
		return *old, true
	}
	d = delivery{count: int32(held.Count), to: by}
	if held.Count > 0 {
		d.state, d.at = story.Acquired, held.Acquired.UnixMicro()
		if held.LockMs != nil {
			d.until = d.at + int64(*held.LockMs*1000)
		}
	}
	if old.state != "" && d.at <= old.at || old.over(cmp.Or(d.at, e.At().UnixMicro())) {
		return d, false
	}
	return d, true
}

func (m *model) lapse(w *window, e *story.Event, by *member) {
	for _, r := range e.Lease.Ranges {
		if !ranged(int64(r.First), int64(r.Last)) {
			continue
		}
		w.edit(int64(r.First), int64(r.Last), func(old run) delivery {
			d, latest := about(&old.delivery, by, r, e)
			if !latest {
				return old.delivery
			}
			d.state = d.state.Ended(e)
			d.spoken(e)
			return d
		})
		if e.Lease.Reason == "lock_timeout" {
			n := int64(r.Last-r.First) + 1
			w.recent.at(e.At()).Lapsed += n
			m.count(w, e, lapsed, n)
		}
	}
}

// count counts records of a window.
func (m *model) count(w *window, e *story.Event, what int, records int64) {
	group, ok := m.groups.Get(w.group)
	if !ok {
		group = newRates()
		m.groups.Add(w.group, group)
	}
	m.rates.add(e, what, records)
	group.add(e, what, records)
}

// gap handles events that the log has lost.
func (m *model) gap(c *event.Control, at time.Time) {
	lost := uint64(0)
	for _, n := range c.Lost {
		lost += n
	}
	groups := c.Groups
	if len(groups) == 0 || c.GroupsTruncated {
		groups = nil
	}
	if c.Sink != "" { // only one sink lost them
		m.notes.add(Note{Kind: "audit_gap", Lost: lost, Reason: cmp.Or(c.Reason, c.Sink)}, at)
		return
	}
	m.notes.add(Note{Kind: "audit_gap", Lost: lost, Reason: cmp.Or(c.Reason, "queue_full")}, at)
	m.miss(groups)
}

// miss handles missing events of some groups, or of all. After that, the state of unsettled records is uncertain.
func (m *model) miss(groups []string) {
	for _, w := range m.windows.Values() {
		if groups != nil && !slices.Contains(groups, w.group) {
			continue
		}
		for i := range w.runs {
			w.runs[i].doubt = true
		}
		w.changed++
	}
}
