package story

import (
	"slices"
	"unique"
)

// replay sorts the facts of a record into deliveries, and applies them.
type replay struct {
	leases   []*lease
	byHolder map[unique.Handle[Holder]][]*lease // nil while there are few leases
	letter   *fact                              // the latest fact that names a dead letter
	byClock  bool                               // clocks of different proxies decided the order of deliveries
}

// fewLeases is the number of leases up to which a search needs no index.
const fewLeases = 32

// lookBack is how many earlier deliveries a search considers, so that a story takes linear time. A record has at most
// 25 deliveries until its group is reset, and no event or response is that many deliveries late.
const lookBack = 64

// recent returns the leases that a search considers.
func recent(leases []*lease) []*lease { return leases[max(0, len(leases)-lookBack):] }

// run applies facts, which may be in any order, and puts the leases in the order of their delivery. visit, if it is not nil, is called with the lease of each fact that belongs to the story.
func (r *replay) run(facts []*fact, visit func(f *fact, l *lease, late bool)) {
	slices.SortFunc(facts, compareFacts)
	for i, f := range facts {
		if f.is(recovered) && repeats(f, facts[:i]) {
			continue
		}
		l := r.leaseOf(f)
		if l == nil {
			continue
		}
		if f.is(hasLetter) || f.kind == kindLetter { // a share.dead_letter event may say that the dead letter is lost
			r.letter = f
		}
		if late := l.apply(f); visit != nil {
			visit(f, l, late)
		}
	}
	r.byClock = order(r.leases)
	markOvertaken(r.leases)
}

// isDuplicateFact reports whether a fact that was recovered from the journal repeats one of the sorted facts before it.
func repeats(f *fact, before []*fact) bool {
	for _, other := range slices.Backward(before[max(0, len(before)-fewLeases):]) {
		if other.at != f.at {
			break
		}
		isSameKind := other.kind == f.kind || other.kind.isAck() && f.kind.isAck()
		if other.holder == f.holder && isSameKind {
			return true
		}
	}
	return false
}

// leaseOf returns the delivery that a fact is about. If the log lacks it, it is created from the fact. A claim of
// somebody who never had the record has none.
func (r *replay) leaseOf(f *fact) *lease {
	if l := r.findForStray(f); l != nil {
		return l
	}
	if l := r.find(f); l != nil || f.unconfirmed() {
		return l
	}
	l := newLease(f)
	r.leases = append(r.leases, l)
	switch {
	case r.byHolder != nil:
		r.byHolder[l.holder] = append(r.byHolder[l.holder], l)
	case len(r.leases) > fewLeases:
		r.byHolder = map[unique.Handle[Holder]][]*lease{}
		for _, l := range r.leases {
			r.byHolder[l.holder] = append(r.byHolder[l.holder], l)
		}
	}
	return l
}

// find returns the known delivery that a fact is about, or nil. Counts can repeat, so the time of the delivery decides
// if the fact has it.
func (r *replay) find(f *fact) *lease {
	if f.kind == kindLetter {
		return r.findForLetter(f)
	}
	candidates := r.leases
	if r.byHolder != nil {
		candidates = r.byHolder[f.holder]
	}
	mayBeEffectiveAck := !f.is(notHeld) && f.is(noError|mayBeApplied)
	for _, l := range slices.Backward(recent(candidates)) {
		switch {
		case l.holder != f.holder:
		case f.count == 0 && l.state == Released && mayBeEffectiveAck:
			return nil // the member must have received the record again
		case f.count == 0, f.count == l.count && (f.acquired == 0 || f.acquired == l.acquired):
			return l
		case l.count == 0 && f.acquired <= l.began && f.kind != kindAcquire: // an earlier event did not name this delivery
			l.count = f.count
			l.acquired = f.acquired
			return l
		}
	}
	return nil
}

// findForStray returns the delivery for an accepted acknowledgement that has passed another proxy than the delivery has, or nil.
// The broker applies it if its member holds the record.
func (r *replay) findForStray(f *fact) *lease {
	if !f.is(notHeld) || !f.is(noError) {
		return nil
	}
	for _, l := range recent(r.leases) {
		isStillHeld := l.count > 0 && !l.ended && f.at <= l.until
		if l.holder.Value().Member == f.holder.Value().Member && isStillHeld {
			return l
		}
	}
	return nil
}

// findForLetter returns the delivery that caused a dead letter, or else the latest. A later process may report it.
func (r *replay) findForLetter(f *fact) (latest *lease) {
	for _, l := range slices.Backward(recent(r.leases)) {
		if l.holder.Value().Member == f.holder.Value().Member && (f.count == 0 || f.count == l.count) {
			return l
		}
		if latest == nil {
			latest = l
		}
	}
	return latest
}

// standing returns the delivery that decides the state, or nil. hasUnmatchedAck says that the broker later reported no error to a member that did not hold the record.
func (r *replay) standing() (standing *lease, stray bool) {
	for _, l := range r.leases {
		isReplaceable := standing == nil || standing.is(notHeld) && !standing.state.Settled()
		switch {
		case l.state == "":
		case isReplaceable || !l.is(notHeld):
			standing = l
			stray = false
		default:
			stray = stray || l.began > standing.changed
		}
	}
	return standing, stray
}

// releases returns how often the record was released since it was last settled.
func (r *replay) releases() (n int16) {
	for _, l := range r.leases {
		if l.state.Settled() {
			n = 0
		} else if l.state == Released && !l.is(notHeld) {
			n++
		}
	}
	return n
}
