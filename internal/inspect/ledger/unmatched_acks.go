package ledger

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"unique"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/inspect/timeline"
	"github.com/ackproxy/ackproxy/internal/util/micros"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// A member can fetch through one proxy, and acknowledge through another. One log then has deliveries that seem to
// expire, and the other has acknowledgements without deliveries: unmatched acks. A broker applies them if their member
// holds the records. So this file matches each one that the broker has accepted to its member's earliest open delivery,
// whichever event is read first.

// maxUnmatchedAcks limits the acknowledgements that wait for their delivery. Without the other log, they wait in vain.
const maxUnmatchedAcks = 1 << 18

// memberName is what a broker knows a member by.
type memberName struct{ group, id string }

type unmatchedAckKey struct {
	partitionKey
	memberID string
}

// unmatchedAck is a range of one acknowledgement.
type unmatchedAck struct {
	at          micros.Time
	first, last int64
	action      unique.Handle[ackAction]
}

// ackAction is what an unmatched ack does.
type ackAction struct {
	stream                 string // the stream that has the event
	ackType, forwardedType string
	policy, cause          string // who has changed the type, and why
	closesSession          bool
}

// unmatchedAckIndex has the acknowledgements that wait for their delivery, and the members that could have received it.
type unmatchedAckIndex struct {
	waiting   map[unmatchedAckKey][]unmatchedAck // by time
	count     int
	receivers map[memberName][]*Member
}

// addUnmatchedAcks takes the ranges of an accepted acknowledgement for which its proxy knew no delivery.
func (l *Ledger) addUnmatchedAcks(e *story.Event) {
	var rest []unmatchedAck
	for first, last := range e.AckedRanges() {
		_, named := event.Find(e.Ack.Delivery, first)
		action := ackAction{stream: e.Origin(), closesSession: e.Request.ClosesSession}
		action.ackType, action.forwardedType = e.Ack.Types(first)
		if named || action.forwardedType == "" {
			continue
		}
		if change := e.ChangeAt(first); change != nil {
			action.policy = change.Name
			action.cause, _ = change.Facts()
		}
		rest = append(rest, unmatchedAck{at: eventTime(e), first: first, last: last, action: unique.Make(action)})
	}

	key := unmatchedAckKey{partitionKey: partitionKeyOf(&e.Target), memberID: e.Actor.MemberID}
	if p := l.partitions[key.partitionKey]; p != nil {
		for _, m := range l.unmatchedAcks.receivers[memberName{group: key.group, id: key.memberID}] {
			rest = l.matchAcksToMember(m, p, rest)
		}
	}
	if len(rest) > 0 && l.unmatchedAcks.count >= maxUnmatchedAcks {
		l.Dropped.add(rest[0].at, &l.Dropped.Events, 1)
		return
	}

	for _, ack := range rest {
		l.unmatchedAcks.addWaiting(key, ack)
	}
}

// matchAcksToMember applies the unmatched acks of one event to the deliveries that have been read, and returns what is
// left of them.
func (l *Ledger) matchAcksToMember(m *Member, p *Partition, rest []unmatchedAck) []unmatchedAck {
	if len(rest) == 0 {
		return nil
	}

	bounds := rest[0]
	for _, ack := range rest {
		bounds.first = min(bounds.first, ack.first)
		bounds.last = max(bounds.last, ack.last)
	}

	if highest, received := m.highestOffsets[p.serial]; !received || bounds.first > highest {
		return rest // without the other log, this spares a search of all its batches
	}

	const renewals = 4 // a batch may be held for longer than one lock
	from, _ := m.findBatch(bounds.at.Add(-renewals * p.Topic.Lock))
	var changed []*Batch
	for _, b := range m.batches[from:] {
		if len(rest) == 0 || b.Acquired > bounds.at.Add(maxClockSkew) {
			break
		}
		if !b.hasUnackedRecordOf(p, bounds) {
			continue
		}

		var left []unmatchedAck
		for _, ack := range rest {
			left = append(left, l.matchAckToBatch(b, p, ack)...)
		}

		rest = left
		changed = append(changed, b)
	}

	for _, b := range changed {
		l.removeFinishedRanges(b)
	}
	return rest
}

// matchWaitingAcksToBatch applies the unmatched acks that were read before their delivery. maxUnmatchedAcks bounds the
// search.
func (l *Ledger) matchWaitingAcksToBatch(b *Batch, p *Partition) {
	if l.unmatchedAcks.count == 0 {
		return
	}

	key := unmatchedAckKey{
		partitionKey: partitionKey{group: p.Topic.Group.Name, topicID: p.Topic.ID, index: p.Index},
		memberID:     b.Member.ID,
	}

	all := l.unmatchedAcks.waiting[key]
	until := b.lastUnackedLockExpiry(p)
	for i := indexOfFirstAckFrom(all, b.Acquired.Add(-maxClockSkew)); i < len(all) && all[i].at <= until; {
		if !b.hasUnackedRecordOf(p, all[i]) {
			i++
			continue
		}

		rest := l.matchAckToBatch(b, p, all[i])
		l.unmatchedAcks.count += len(rest) - 1
		if len(rest) == 0 { // moving the few before it is cheaper than moving all after it
			copy(all[1:], all[:i])
			all = all[1:]
		} else {
			all = slices.Replace(all, i, i+1, rest...)
		}

		i += len(rest)
		until = b.lastUnackedLockExpiry(p)
	}

	if len(all) == 0 {
		delete(l.unmatchedAcks.waiting, key)
	} else {
		l.unmatchedAcks.waiting[key] = all
	}
}

func (m *Member) raiseHighestOffset(p *Partition, offset int64) {
	if m.highestOffsets == nil {
		m.highestOffsets = map[int]int64{}
	}
	m.highestOffsets[p.serial] = max(m.highestOffsets[p.serial], offset)
}

// hasUnackedRecordOf reports whether the batch has a record of an unmatched ack that has no acknowledgement yet.
func (b *Batch) hasUnackedRecordOf(p *Partition, ack unmatchedAck) bool {
	for i := range b.ranges {
		delivery := &b.ranges[i]
		overlaps := delivery.partition == p && delivery.first <= ack.last && ack.first <= delivery.last
		if overlaps && !delivery.hasAnyFlag(flagAcked|flagFinished) {
			return true
		}
	}
	return false
}

// lastUnackedLockExpiry returns the end of the last lock on a record that has no acknowledgement yet, or 0.
func (b *Batch) lastUnackedLockExpiry(p *Partition) (until micros.Time) {
	for i := range b.ranges {
		if delivery := &b.ranges[i]; delivery.partition == p && !delivery.hasAnyFlag(flagAcked|flagFinished) {
			until = max(until, delivery.lease.Status().Until)
		}
	}
	return until
}

// matchAckToBatch applies an unmatched ack to the ranges of a batch that their member held at its time, and returns
// what is left of it.
func (l *Ledger) matchAckToBatch(b *Batch, p *Partition, ack unmatchedAck) (rest []unmatchedAck) {
	if !b.hasUnackedRecordOf(p, ack) {
		return []unmatchedAck{ack}
	}

	for first := ack.first; first <= ack.last; {
		delivery, end := l.splitOutRange(b, p, first, ack.last)
		if delivery == nil || delivery.hasAnyFlag(flagAcked|flagFinished) ||
			!l.tryMatchAckToRange(b, delivery, ack) {
			rest = append(rest, unmatchedAck{at: ack.at, first: first, last: end, action: ack.action})
		}
		first = end + 1
	}
	return rest
}

// tryMatchAckToRange applies the acknowledgement if it belongs to the range, and reports whether it does.
func (l *Ledger) tryMatchAckToRange(b *Batch, delivery *deliveryRange, ack unmatchedAck) (wasApplied bool) {
	// Only another clock can put an acknowledgement before its delivery. A client repeats one on a new connection.
	action := ack.action.Value()
	if ack.at < b.Acquired && coverage.ProxyOf(action.stream) == b.Member.Client.Proxy {
		return false
	}

	// A Release comes before its redelivery, whatever the clocks of two proxies say.
	status := delivery.lease.Status()
	at := max(ack.at, b.Acquired)
	releasedElsewhere := action.forwardedType == event.AckRelease && action.stream != b.Member.Origin.ID
	if status.Moved && releasedElsewhere && at < status.Changed.Add(maxClockSkew) {
		at = min(at, status.Changed.Add(-1))
	}
	if at > status.Until {
		return false
	}
	if status.Ended && at >= status.Changed {
		// A broker that has not noticed the end of a connection applies an Accept that is sent on the next one. But it
		// also reports no error for a record that it has archived.
		mayBeHeld := !status.Moved && (!status.Last || delivery.cause == CauseBrokerClosed)
		if mayBeHeld && action.forwardedType == event.AckAccept {
			delivery.flags |= flagAcceptedAfterClose
		}
		return false
	}
	if action.forwardedType != event.AckRenew {
		l.uncountEndWithoutAck(b, delivery, &status)
	}

	l.applyAckToRange(ack.toAckEvent(b, delivery, &status, at), b, delivery)
	return true
}

// toAckEvent returns the event that the proxy of the delivery would have written.
func (ack unmatchedAck) toAckEvent(
	b *Batch,
	delivery *deliveryRange,
	status *story.LeaseStatus,
	at micros.Time,
) *story.Event {
	action := ack.action.Value()
	first := event.Offset(delivery.first)
	last := event.Offset(delivery.last)
	e := new(story.Event)
	e.Type = event.TypeAck
	e.Stream.ID = b.Member.Origin.ID
	e.Time.Request = TimeOf(at)
	e.Time.Reply = &e.Time.Request
	e.Actor.MemberID = b.Member.ID
	e.Request.ClosesSession = action.closesSession
	e.Verdict.State = event.VerdictAccepted
	e.Ack.Asked = []event.Range{{First: first, Last: last, Type: action.ackType}}
	e.Ack.Forwarded.Ranges = []event.Range{{First: first, Last: last, Type: action.forwardedType}}
	e.Ack.Delivery = []event.Delivery{
		{First: first, Last: last, Count: int(delivery.deliveryCount), Acquired: TimeOf(b.Acquired)},
	}
	e.Ack.LockTimeoutMs = int32(b.Lock.Milliseconds())
	e.Ack.DeliveryLimit = status.Limit

	if !status.LimitAssumed {
		e.Ack.LimitSource = event.LimitFromBroker
	}

	if action.policy != "" {
		e.Policy = []event.Action{
			{
				Name:   action.policy,
				Action: "change",
				Cause:  action.cause,
				Ranges: []event.EditRange{{First: first, Last: last}},
			},
		}
	}

	return e
}

// uncountEndWithoutAck takes back the end that the proxy of the delivery has inferred, if its event was read first.
func (l *Ledger) uncountEndWithoutAck(b *Batch, delivery *deliveryRange, status *story.LeaseStatus) {
	reason := lapseReasons[delivery.cause]
	switch {
	case delivery.hasAnyFlag(flagCountedExpiry):
		l.uncountExpiry(b, delivery, status)
	case status.Ended && reason != "":
		l.addToPodAndPartitionRows(timeline.Key{Measure: timeline.LockEnded, Detail: reason}, b.Member,
			delivery.partition, status.Changed, -delivery.size())
	}
	delivery.cause = ""
}

// lapseReasons inverts lapseCauses. An unmatched ack that the broker has accepted was not sent to a former leader.
var lapseReasons = map[Cause]string{
	CauseSessionClosed:    event.ReasonSessionClosed,
	CauseConnectionClosed: event.ReasonConnectionClosed,
	CauseBrokerClosed:     event.ReasonBrokerClosed,
	CauseProxyStopped:     event.ReasonProxyStopped,
	CauseLeaderChanged:    event.ReasonRedelivered,
}

func indexOfFirstAckFrom(all []unmatchedAck, at micros.Time) int {
	i, _ := slices.BinarySearchFunc(all, at, func(ack unmatchedAck, at micros.Time) int {
		return cmp.Compare(ack.at, at)
	})
	return i
}

// addWaiting lets an unmatched ack wait for its delivery.
func (all *unmatchedAckIndex) addWaiting(key unmatchedAckKey, ack unmatchedAck) {
	if all.waiting == nil {
		all.waiting = map[unmatchedAckKey][]unmatchedAck{}
	}
	key = unmatchedAckKey{partitionKey: partitionKey{
		group:   strings.Clone(key.group),
		topicID: strings.Clone(key.topicID),
		index:   key.index,
	}, memberID: strings.Clone(key.memberID)}
	list := all.waiting[key]
	all.waiting[key] = slices.Insert(list, indexOfFirstAckFrom(list, ack.at.Add(1)), ack)
	all.count++
}

func (all *unmatchedAckIndex) addReceiver(m *Member) {
	if all.receivers == nil {
		all.receivers = map[memberName][]*Member{}
	}
	name := memberName{group: m.Group, id: m.ID}
	all.receivers[name] = append(all.receivers[name], m)
}

func (all *unmatchedAckIndex) removeReceiver(m *Member) {
	name := memberName{group: m.Group, id: m.ID}
	all.receivers[name] = slices.DeleteFunc(all.receivers[name], func(other *Member) bool { return other == m })
	if len(all.receivers[name]) == 0 {
		delete(all.receivers, name)
	}
}

func (all *unmatchedAckIndex) evictBefore(at micros.Time) {
	for key, list := range all.waiting {
		old := indexOfFirstAckFrom(list, at)
		all.waiting[key] = list[old:]
		all.count -= old
	}
	maps.DeleteFunc(all.waiting, func(_ unmatchedAckKey, list []unmatchedAck) bool { return len(list) == 0 })
}
