package story

import (
	"slices"
	"unique"
)

// leaseHistory sorts the facts of a record into deliveries, and applies them.
type leaseHistory struct {
	leases         []*lease
	byHolder       map[unique.Handle[Holder]][]*lease // nil while there are few leases
	deadLetter     *offsetEvent                       // the latest fact that names a dead letter, or a complete one
	orderedByClock bool                               // clocks of different proxies decided the order of deliveries
}

// maxUnindexedLeases is the number of leases up to which a search needs no index.
const maxUnindexedLeases = 32

// maxLookBackLeases is how many earlier deliveries a search considers, so that a story takes linear time. A record has
// at most 25 deliveries until its group is reset, and no event or response is that many deliveries late.
const maxLookBackLeases = 64

// mostRecentLeases returns the leases that a search considers.
func mostRecentLeases(leases []*lease) []*lease {
	return leases[max(0, len(leases)-maxLookBackLeases):]
}

// applyEvents applies facts, which may be in any order, and puts the leases in the order of their delivery. visit, if
// it is not nil, is called with the lease of each fact that belongs to the story.
func (history *leaseHistory) applyEvents(
	facts []*offsetEvent,
	visit func(f *offsetEvent, l *lease, ackedAfterLeaseEnd bool),
) {
	slices.SortFunc(facts, compareOffsetEvents)
	for i, f := range facts {
		if f.hasAny(flagRecovered) && isDuplicateOffsetEvent(f, facts[:i]) {
			continue
		}

		l := history.findOrCreateLease(f)
		if l == nil {
			continue
		}

		// A share.dead_letter event may say that the dead letter is lost. One complete dead letter is enough.
		isPreserved := history.deadLetter != nil && history.deadLetter.hasAny(flagPreserved)
		namesDeadLetter := f.hasAny(flagDeadLetter) || f.kind == kindDeadLetter
		if f.hasAny(flagPreserved) || (namesDeadLetter && !isPreserved) {
			history.deadLetter = f
		}
		if ackedAfterLeaseEnd := l.applyEvent(f); visit != nil {
			visit(f, l, ackedAfterLeaseEnd)
		}
	}

	history.orderedByClock = sortIntoDeliveryOrder(history.leases)
	markOvertakenLeases(history.leases)
}

// isDuplicateOffsetEvent reports whether a fact that was recovered from the journal repeats one of the sorted facts
// before it.
func isDuplicateOffsetEvent(f *offsetEvent, before []*offsetEvent) bool {
	for _, other := range slices.Backward(before[max(0, len(before)-maxUnindexedLeases):]) {
		if other.at != f.at {
			break
		}
		isSameKind := other.kind == f.kind || (other.kind.isAck() && f.kind.isAck())
		if other.holder == f.holder && isSameKind {
			return true
		}
	}
	return false
}

// findOrCreateLease returns the delivery that a fact is about. If the log lacks it, it is created from the fact. A
// claim of somebody who never had the record has none.
func (history *leaseHistory) findOrCreateLease(f *offsetEvent) *lease {
	if l := history.findLeaseForUnmatchedAck(f); l != nil {
		return l
	}
	if l := history.findLease(f); l != nil || f.isUnconfirmedClaim() {
		return l
	}
	if l := history.findLeaseInOtherPluginRun(f); l != nil {
		return l
	}

	l := newLease(f)
	history.leases = append(history.leases, l)
	switch {
	case history.byHolder != nil:
		history.byHolder[l.holder] = append(history.byHolder[l.holder], l)
	case len(history.leases) > maxUnindexedLeases:
		history.byHolder = map[unique.Handle[Holder]][]*lease{}
		for _, l := range history.leases {
			history.byHolder[l.holder] = append(history.byHolder[l.holder], l)
		}
	}

	return l
}

// findLease returns the known delivery that a fact is about, or nil. Counts can repeat, so the time of the delivery
// decides if the fact has it.
func (history *leaseHistory) findLease(f *offsetEvent) *lease {
	if f.kind == kindDeadLetter {
		return history.findLeaseForDeadLetter(f)
	}

	candidates := history.leases
	if history.byHolder != nil {
		candidates = history.byHolder[f.holder]
	}

	mayBeEffectiveAck := !f.hasAny(flagNotHeld) && f.hasAny(flagNoError|flagMayBeApplied)
	for _, l := range slices.Backward(mostRecentLeases(candidates)) {
		switch {
		case l.holder != f.holder:
		case f.deliveryCount == 0 && l.state == Released && mayBeEffectiveAck:
			return nil // the member must have received the record again
		case f.deliveryCount == 0,
			f.deliveryCount == l.deliveryCount && (f.acquiredAt == 0 || f.acquiredAt == l.acquiredAt):
			return l
		case l.deliveryCount == 0 && f.acquiredAt <= l.startedAt && f.kind != kindAcquire:
			// an earlier event did not name this delivery
			l.deliveryCount = f.deliveryCount
			l.acquiredAt = f.acquiredAt
			return l
		}
	}

	return nil
}

// findLeaseForUnmatchedAck returns the delivery for an accepted acknowledgement that has passed another proxy than the
// delivery has, or nil. The broker applies it if its member holds the record.
func (history *leaseHistory) findLeaseForUnmatchedAck(f *offsetEvent) *lease {
	if !f.hasAny(flagNotHeld) || !f.hasAny(flagNoError) {
		return nil
	}
	for _, l := range mostRecentLeases(history.leases) {
		isStillHeld := l.deliveryCount > 0 && !l.ended && f.at <= l.lockEnd
		if l.holder.Value().Member == f.holder.Value().Member && isStillHeld {
			return l
		}
	}
	return nil
}

// findLeaseForDeadLetter returns the delivery that caused a dead letter, or else the latest. A later process may report
// it.
func (history *leaseHistory) findLeaseForDeadLetter(f *offsetEvent) (latest *lease) {
	for _, l := range slices.Backward(mostRecentLeases(history.leases)) {
		if l.holder.Value().Member == f.holder.Value().Member &&
			(f.deliveryCount == 0 || f.deliveryCount == l.deliveryCount) {
			return l
		}
		if latest == nil {
			latest = l
		}
	}
	return latest
}

// stateDecidingLease returns the delivery that decides the state, or nil. hasUnmatchedAck says that the broker later
// reported no error to a member that did not hold the record.
func (history *leaseHistory) stateDecidingLease() (standing *lease, hasUnmatchedAck bool) {
	for _, l := range history.leases {
		isReplaceable := standing == nil || (standing.hasAny(flagNotHeld) && !standing.state.Settled())
		switch {
		case l.state == "":
		case isReplaceable || !l.hasAny(flagNotHeld):
			standing = l
			hasUnmatchedAck = false
		default:
			hasUnmatchedAck = hasUnmatchedAck || l.startedAt > standing.changedAt
		}
	}

	return standing, hasUnmatchedAck
}

// countReleasesSinceSettled returns how often the record was released since it was last settled.
func (history *leaseHistory) countReleasesSinceSettled() (n int16) {
	for _, l := range history.leases {
		if l.state.Settled() {
			n = 0
		} else if l.state == Released && !l.hasAny(flagNotHeld) {
			n++
		}
	}
	return n
}
