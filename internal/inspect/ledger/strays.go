package ledger

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"unique"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/inspect/timeline"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// A member can fetch through one proxy, and acknowledge through another. One log then has deliveries that seem to expire, and the other has acknowledgements without deliveries: unmatched acks. A broker applies them if their member holds the records. So this file matches each one that the broker has accepted to its member's earliest open delivery, whichever event is read first.

const (
	// maxStrays limits the acknowledgements that wait for their delivery. Without the other log, they wait in vain.
	maxStrays = 1 << 18
	skew      = int64(story.MaxSkew / 1000)
)

// memberName is what a broker knows a member by.
type memberName struct{ group, id string }

type strayKey struct {
	partitionKey
	memberID string
}

// stray is a range of one acknowledgement.
type stray struct {
	at, first, last int64
	what            unique.Handle[strayAction]
}

// strayAction is what an unmatched ack does.
type strayAction struct {
	stream        string // the stream that has the event
	asked, sent   string
	policy, cause string // who has changed the type, and why
	closesSession bool
}

// unmatchedAckIndex has the acknowledgements that wait for their delivery, and the members that could have received it.
type strays struct {
	waiting   map[strayKey][]stray // by time
	count     int
	receivers map[memberName][]*Member
}

// addStrays takes the ranges of an accepted acknowledgement for which its proxy knew no delivery.
func (a *Ledger) addStrays(e *story.Event) {
	var rest []stray
	for first, last := range e.AckedRanges() {
		_, named := event.Find(e.Ack.Delivery, first)
		what := strayAction{stream: e.Origin(), closesSession: e.Request.ClosesSession}
		what.asked, what.sent = e.Ack.Types(first)
		if named || what.sent == "" {
			continue
		}
		if change := e.ChangeAt(first); change != nil {
			what.policy = change.Name
			what.cause, _ = change.Facts()
		}
		rest = append(rest, stray{e.At().UnixMicro(), first, last, unique.Make(what)})
	}
	key := strayKey{keyOf(&e.Target), e.Actor.MemberID}
	if p := a.partitions[key.partitionKey]; p != nil {
		for _, m := range a.strays.receivers[memberName{key.group, key.memberID}] {
			rest = a.applyToMember(m, p, rest)
		}
	}
	if len(rest) > 0 && a.strays.count >= maxStrays {
		a.Dropped.add(rest[0].at, &a.Dropped.Lines, 1)
		return
	}
	for _, s := range rest {
		a.strays.keep(key, s)
	}
}

// applyToMember applies the unmatched acks of one event to the deliveries that have been read, and returns what is left of them.
func (a *Ledger) applyToMember(m *Member, p *Partition, rest []stray) []stray {
	if len(rest) == 0 {
		return nil
	}
	line := rest[0]
	for _, s := range rest {
		line.first = min(line.first, s.first)
		line.last = max(line.last, s.last)
	}
	if highest, received := m.highest[p.serial]; !received || line.first > highest {
		return rest // without the other log, this spares a search of all its batches
	}
	const renewals = 4 // a batch may be held for longer than one lock
	from, _ := m.findBatch(line.at - renewals*p.Topic.Lock)
	var changed []*Batch
	for _, b := range m.batches[from:] {
		if len(rest) == 0 || b.Acquired > line.at+skew {
			break
		}
		if !b.awaits(p, line) {
			continue
		}
		var left []stray
		for _, s := range rest {
			left = append(left, a.applyStray(b, p, s)...)
		}
		rest = left
		changed = append(changed, b)
	}
	for _, b := range changed {
		a.tidy(b)
	}
	return rest
}

// applyWaitingStrays applies the unmatched acks that were read before their delivery. maxStrays bounds the search.
func (a *Ledger) applyWaitingStrays(b *Batch, p *Partition) {
	if a.strays.count == 0 {
		return
	}
	key := strayKey{partitionKey{p.Topic.Group.Name, p.Topic.ID, p.Index}, b.Member.ID}
	all := a.strays.waiting[key]
	until := b.awaitsUntil(p)
	for i := firstStrayFrom(all, b.Acquired-skew); i < len(all) && all[i].at <= until; {
		if !b.awaits(p, all[i]) {
			i++
			continue
		}
		rest := a.applyStray(b, p, all[i])
		a.strays.count += len(rest) - 1
		if len(rest) == 0 { // moving the few before it is cheaper than moving all after it
			copy(all[1:], all[:i])
			all = all[1:]
		} else {
			all = slices.Replace(all, i, i+1, rest...)
		}
		i += len(rest)
		until = b.awaitsUntil(p)
	}
	if len(all) == 0 {
		delete(a.strays.waiting, key)
	} else {
		a.strays.waiting[key] = all
	}
}

func (m *Member) noteReceived(p *Partition, offset int64) {
	if m.highest == nil {
		m.highest = map[int]int64{}
	}
	m.highest[p.serial] = max(m.highest[p.serial], offset)
}

// awaits reports whether the batch has a record of an unmatched ack that has no acknowledgement yet.
func (b *Batch) awaits(p *Partition, s stray) bool {
	for i := range b.parts {
		d := &b.parts[i]
		overlaps := d.partition == p && d.first <= s.last && s.first <= d.last
		if overlaps && !d.is(acked|finished) {
			return true
		}
	}
	return false
}

// awaitsUntil returns the end of the last lock on a record that has no acknowledgement yet, or 0.
func (b *Batch) awaitsUntil(p *Partition) (until int64) {
	for i := range b.parts {
		if d := &b.parts[i]; d.partition == p && !d.is(acked|finished) {
			until = max(until, d.lease.Status().Until)
		}
	}
	return until
}

// applyStray applies an unmatched ack to the ranges of a batch that their member held at its time, and returns what is left of it.
func (a *Ledger) applyStray(b *Batch, p *Partition, s stray) (rest []stray) {
	if !b.awaits(p, s) {
		return []stray{s}
	}
	for first := s.first; first <= s.last; {
		d, end := a.cut(b, p, first, s.last)
		if d == nil || d.is(acked|finished) || !a.applyStrayToPart(b, d, s) {
			rest = append(rest, stray{s.at, first, end, s.what})
		}
		first = end + 1
	}
	return rest
}

// tryMatchAckToRange applies the acknowledgement if it belongs to the range, and reports whether it does.
func (a *Ledger) applyStrayToPart(b *Batch, d *part, s stray) bool {
	status := d.lease.Status()
	at := max(s.at, b.Acquired)
	// A Release comes before its redelivery, whatever the clocks of two proxies say.
	what := s.what.Value()
	releasedElsewhere := what.sent == event.AckRelease && what.stream != b.Member.Origin.ID
	if status.Moved && releasedElsewhere && at < status.Changed+skew {
		at = min(at, status.Changed-1)
	}
	if at > status.Until || status.Ended && at >= status.Changed {
		return false
	}
	if what.sent != event.AckRenew {
		a.uncountLapse(b, d, &status)
	}
	a.applyAck(s.event(b, d, &status, at), b, d)
	return true
}

// event returns the event that the proxy of the delivery would have written.
func (s stray) event(b *Batch, d *part, status *story.LeaseStatus, at int64) *story.Event {
	what := s.what.Value()
	first := event.Offset(d.first)
	last := event.Offset(d.last)
	e := new(story.Event)
	e.Type = event.TypeAck
	e.Stream.ID = b.Member.Origin.ID
	e.Time.Request = TimeOf(at)
	e.Time.Reply = &e.Time.Request
	e.Actor.MemberID = b.Member.ID
	e.Request.ClosesSession = what.closesSession
	e.Verdict.State = event.VerdictAccepted
	e.Ack.Asked = []event.Range{{First: first, Last: last, Type: what.asked}}
	e.Ack.Forwarded.Ranges = []event.Range{{First: first, Last: last, Type: what.sent}}
	e.Ack.Delivery = []event.Delivery{{First: first, Last: last, Count: int(d.count), Acquired: TimeOf(b.Acquired)}}
	e.Ack.LockTimeoutMs = int32(b.Lock / 1000)
	e.Ack.DeliveryLimit = status.Limit
	if !status.LimitAssumed {
		e.Ack.LimitSource = event.LimitFromBroker
	}
	if what.policy != "" {
		e.Policy = []event.Action{{Name: what.policy, Action: "change", Cause: what.cause, Ranges: []event.EditRange{{First: first, Last: last}}}}
	}
	return e
}

// uncountLapse takes back the end that the proxy of the delivery has inferred, if its event was read first.
func (a *Ledger) uncountLapse(b *Batch, d *part, status *story.LeaseStatus) {
	reason := lapseReasons[d.cause]
	switch {
	case d.is(countedExpiry):
		a.uncountExpiry(b, d, status)
	case status.Ended && reason != "":
		a.recordBoth(timeline.Key{Measure: timeline.LockEnded, Detail: reason}, b.Member, d.partition, status.Changed, -d.size())
	}
	d.cause = ""
}

// lapseReasons inverts lapseCauses. An unmatched ack that the broker has accepted was not sent to a former leader.
var lapseReasons = map[Cause]string{
	CauseSessionClosed:    event.ReasonSessionClosed,
	CauseConnectionClosed: event.ReasonConnectionClosed,
	CauseBrokerClosed:     event.ReasonBrokerClosed,
	CauseProxyStopped:     event.ReasonProxyStopped,
	CauseLeaderChanged:    event.ReasonRedelivered,
}

func firstStrayFrom(all []stray, at int64) int {
	i, _ := slices.BinarySearchFunc(all, at, func(s stray, at int64) int { return cmp.Compare(s.at, at) })
	return i
}

// keep lets an unmatched ack wait for its delivery.
func (all *strays) keep(key strayKey, s stray) {
	if all.waiting == nil {
		all.waiting = map[strayKey][]stray{}
	}
	key = strayKey{partitionKey{strings.Clone(key.group), strings.Clone(key.topicID), key.index}, strings.Clone(key.memberID)}
	list := all.waiting[key]
	all.waiting[key] = slices.Insert(list, firstStrayFrom(list, s.at+1), s)
	all.count++
}

func (all *strays) addReceiver(m *Member) {
	if all.receivers == nil {
		all.receivers = map[memberName][]*Member{}
	}
	name := memberName{m.Group, m.ID}
	all.receivers[name] = append(all.receivers[name], m)
}

func (all *strays) forgetReceiver(m *Member) {
	name := memberName{m.Group, m.ID}
	all.receivers[name] = slices.DeleteFunc(all.receivers[name], func(other *Member) bool { return other == m })
	if len(all.receivers[name]) == 0 {
		delete(all.receivers, name)
	}
}

func (all *strays) forgetBefore(at int64) {
	for key, list := range all.waiting {
		old := firstStrayFrom(list, at)
		all.waiting[key] = list[old:]
		all.count -= old
	}
	maps.DeleteFunc(all.waiting, func(_ strayKey, list []stray) bool { return len(list) == 0 })
}
