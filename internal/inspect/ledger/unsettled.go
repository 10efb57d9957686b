package ledger

import (
	"cmp"
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
	"github.com/ackproxy/ackproxy/internal/util/micros"
	"github.com/ackproxy/ackproxy/internal/util/ranges"
)

// This file follows the records that no acknowledgement has settled. Package story has the rules for their state.

// offsetState is the state of an unsettled record, judging by its own events.
type offsetState uint8

const (
	stateUnknown offsetState = iota
	stateInFlight
	stateAvailable   // it waits for its next delivery
	stateLeaderMoved // it waits, and the broker may have forgotten this delivery
	// the broker's connection or leadership ended during its last delivery, so it may come again or be archived
	stateBrokerClosed
	stateArchived         // that was its last delivery
	stateArchivedUnlogged // archived, and the event that would name its dead letter was not read
)

func (s offsetState) awaitsRedelivery() bool { return s == stateAvailable || s == stateLeaderMoved }

// unsettledDelivery is the latest delivery of records that no acknowledgement has settled.
type unsettledDelivery struct {
	member        *Member     // nil if no delivery is kept
	stampedAt     micros.Time // see stampOf
	endedAt       micros.Time
	deliveryCount uint8
	deliveryLimit uint8 // 0 if the events have no limit, or only assume one
	limitChecked  bool  // a broker has given the limit
	state         offsetState
	countRepeats  bool // the next delivery has the same count
	overdue       bool // no event has its end, although its lock is long over
	// isOrderUnknown says that an Accept may have come before this delivery or after it.
	isOrderUnknown bool
}

func (d *unsettledDelivery) stamp() deliveryStamp {
	return newDeliveryStamp(d.member, d.stampedAt, d.deliveryCount)
}

// replaces reports whether a delivery says more about its records than a known one.
func (d *unsettledDelivery) replaces(known *unsettledDelivery, h deliveryHistory) bool {
	if known.member == nil {
		return true
	}
	order := cmp.Or(h.compareDeliveries(d.stamp(), known.stamp()), cmp.Compare(d.deliveryCount, known.deliveryCount))
	if order == 0 && d.countRepeats != known.countRepeats {
		return known.countRepeats
	}
	return cmp.Or(order, cmp.Compare(d.stampedAt, known.stampedAt)) >= 0
}

// isFinal reports whether the broker will not deliver the records again, although no member has accepted them.
func (d *unsettledDelivery) isFinal(end recordEnding) bool {
	// a policy may know of a limit that the log does not
	letteredAtLimit := d.state == stateAvailable && end.inferredAtCount == d.deliveryCount
	return d.isArchived() || letteredAtLimit
}

func (d *unsettledDelivery) isArchived() bool {
	return d.state == stateArchived || d.state == stateArchivedUnlogged
}

func knownDeliveryLimit(status *story.LeaseStatus) uint8 {
	if status.LimitAssumed {
		return 0
	}
	return uint8(min(max(status.Limit, 0), maxDeliveryCount))
}

// addUnsettledRange adds the records of a range to the account, where this is their latest delivery.
func (v *View) addUnsettledRange(account *Account, b *Batch, delivery *deliveryRange) {
	if delivery.hasAnyFlag(flagFinished) {
		return
	}

	status := delivery.lease.Status()
	end, ended := v.deliveryEndTime(b, &status)
	latest := unsettledDelivery{
		member:        b.Member,
		stampedAt:     b.stampOf(delivery, &status).to,
		endedAt:       end,
		deliveryCount: delivery.deliveryCount,
		deliveryLimit: knownDeliveryLimit(&status),
		limitChecked:  status.LimitChecked,
		countRepeats:  status.Moved,
	}

	latest.overdue = status.Overdue(v.Now) && !delivery.hasAnyFlag(flagAcked) && delivery.cause == ""
	latest.state = v.unsettledStateOf(b, delivery, &status, ended)
	account.addUnsettled(delivery.first, delivery.last, latest)
}

// addUnsettled keeps a delivery for the records that no later delivery has had.
func (account *Account) addUnsettled(first, last int64, delivery unsettledDelivery) {
	challenger := contender{
		deliveryStamp:      delivery.stamp(),
		isFinal:            delivery.isArchived(),
		isFromFormerLeader: delivery.countRepeats,
	}

	for first <= last {
		r := account.precedenceAt(first, last, challenger)
		first = r.Last + 1
		if r.Value == settlementDecides {
			continue
		}

		kept := delivery
		if r.Value == neitherDecides {
			kept.state = stateUnknown
			kept.isOrderUnknown = true
		}
		h := account.History.At(r.First, r.First).Value
		for known := range account.unsettled.Within(r.First, r.Last) {
			if kept.replaces(&known.Value, h) {
				account.unsettled.Set(known.First, known.Last, kept)
			}
		}
		if kept.state == stateInFlight { // it may be from before the period
			account.Lowest.lowerTo(someOffset(r.First))
		}
	}
}

func (v *View) unsettledStateOf(b *Batch, delivery *deliveryRange, status *story.LeaseStatus, ended bool) offsetState {
	if status.State == story.Acquired && !ended && !v.hasEnded(b.Member.Origin) {
		return stateInFlight
	}

	result := v.leaseResultOf(delivery)
	isLastDelivery := delivery.lease.AtLimit() || status.Last
	switch {
	case delivery.isReleaseEventMissing():
		return stateArchivedUnlogged
	case delivery.hasAnyFlag(flagAcceptedAfterClose):
		return stateUnknown
	case result.Cause == story.BrokerGone, result.Cause == story.LeaderChanged:
		return stateBrokerClosed
	case result.State.Settled() && isLastDelivery && v.mayBeTransactionMarker(b, delivery):
		return stateUnknown
	case result.State.Settled() && isLastDelivery:
		return stateArchived
	case result.State == story.Acquired, result.State == story.Unknown:
		return stateUnknown
	case status.Moved, delivery.cause == CauseBrokerClosed:
		return stateLeaderMoved
	}

	return stateAvailable // classifyUnloggedLosses handles a lower limit that only the brokers know
}

// leaseResultOf returns the state of the records of a range, if it is their latest delivery and the log lacks nothing.
func (v *View) leaseResultOf(delivery *deliveryRange) story.Result {
	t := delivery.partition.Topic
	brokerLimit := v.GroupConfig(t).Number(sharelag.DeliveryLimit)
	return delivery.lease.Result(&story.Scope{
		Group:        t.Group.Name,
		HighestCount: t.Group.HighestCount,
		Limit:        int(brokerLimit),
	})
}

// cachedTopicScope returns what the logs and the brokers say about a topic, beyond the events of one record.
func (v *View) cachedTopicScope(t *Topic) *story.Scope {
	if scope := v.scopes[t]; scope != nil {
		return scope
	}

	scope := &story.Scope{Group: t.Group.Name, HighestCount: t.Group.HighestCount, Streams: map[string]bool{}}
	scope.Limit = int(v.GroupConfig(t).Number(sharelag.DeliveryLimit))
	scope.Unanswered = v.unanswered[t.Group.Name]

	for _, m := range v.ByGroup[t.Group.Name] {
		scope.Streams[m.Origin.ID] = true
	}

	// A gap before the period hides what became of a record, too. The run that it is about may have no member left.
	for _, gap := range v.gapsUntilEnd {
		isEarlier := !gap.To.IsZero() && micros.FromTime(gap.To) < v.From
		if gap.MayConcernGroup(scope.Group, scope.Streams) || (isEarlier && v.served[gap.Proxy][scope.Group]) {
			if isEarlier {
				gap.Groups = []string{scope.Group}
			}
			scope.Gaps = append(scope.Gaps, gap)
		}
	}

	v.scopes[t] = scope
	return scope
}

// causeOfUnknownState returns why other events than its own leave the state of a record unknown, or NoCause.
func (v *View) causeOfUnknownState(t *Topic, p *unsettledDelivery) story.Cause {
	open := story.UnsettledRecord{
		Stream:  p.member.Origin.ID,
		Changed: p.endedAt,
		Count:   int(p.deliveryCount),
		Limit:   int(p.deliveryLimit),
		Held:    p.state == stateInFlight,
	}
	if p.countRepeats {
		open.Count--
	}
	return open.UnknownCause(v.cachedTopicScope(t))
}

// mayBeArchivedUnseen reports whether the last delivery of a record may have ended without an event that could tell.
func (v *View) mayBeArchivedUnseen(t *Topic, p *unsettledDelivery) bool {
	return p.state == stateBrokerClosed ||
		(p.state.awaitsRedelivery() && v.causeOfUnknownState(t, p) == story.UnansweredFetch)
}

// latestPossibleStateChangeTime returns the latest time at which something may have happened to a record.
func (v *View) latestPossibleStateChangeTime(t *Topic, p *unsettledDelivery) micros.Time {
	if fetches := v.unanswered[t.Group.Name]; p.state.awaitsRedelivery() && v.mayBeArchivedUnseen(t, p) {
		return max(p.endedAt, micros.FromTime(fetches[len(fetches)-1].To))
	}
	return p.endedAt
}

// countUnknownFromBeforePeriod adds the records that were delivered before the period, and whose end has become unknown
// in it.
func (v *View) countUnknownFromBeforePeriod(account *Account) {
	for r := range account.unsettled.Within(0, account.lastOffsetBeforePeriod()) {
		if r.Value.member == nil {
			continue
		}
		if v.awaitedRedeliveryAtPeriodStart(account, r) {
			v.countDeletedOrPassedAsUnknown(account, r)
		}
		hasEndedInPeriod := r.Value.state.awaitsRedelivery() && r.Value.endedAt >= v.From
		if hasEndedInPeriod && v.classifyByDeliveryLimit(account.Topic, &r.Value) == classWaitingUnlessArchived {
			account.addMaybeArchived(r.First, r.Last)
		}

		undecided := v.mayBeArchivedUnseen(account.Topic, &r.Value)
		changedAt := v.latestPossibleStateChangeTime(account.Topic, &r.Value)
		if undecided { // a broker that has not noticed the end of the connection waits for the lock
			changedAt = changedAt.Add(account.Topic.Lock)
		}
		if (!undecided && r.Value.state != stateUnknown) || changedAt < v.From {
			continue
		}

		records := account.markUnknown(r.First, r.Last)
		account.Balance.Unknown += records
		if undecided {
			account.Undecided += records
		}
	}
}

// awaitedRedeliveryAtPeriodStart reports whether records from before the period still waited for their next delivery
// when it began.
func (v *View) awaitedRedeliveryAtPeriodStart(account *Account, r ranges.Run[unsettledDelivery]) bool {
	p := &r.Value
	atLimit := int64(p.deliveryCount) == v.GroupConfig(account.Topic).Number(sharelag.DeliveryLimit) ||
		p.isFinal(account.endings.At(r.First, r.Last).Value)
	passedBefore := account.advancedBeforePeriodAt > p.endedAt.Add(noticeDelay)
	expectedAgain := p.state.awaitsRedelivery() && !atLimit && !passedBefore
	return v.Since > 0 && expectedAgain && !v.mayBeArchivedUnseen(account.Topic, p)
}

func (v *View) countDeletedOrPassedAsUnknown(account *Account, r ranges.Run[unsettledDelivery]) {
	deleted := account.markUnknown(r.First, min(r.Last, account.logStartOffset()-1))
	account.DeletedWaiting += deleted
	account.Balance.Unknown += deleted
	if v.hasGroupMovedPast(account, r) {
		passed := account.markUnknown(max(r.First, account.logStartOffset()), r.Last)
		account.PassedWaiting += passed
		account.Balance.Unknown += passed
	}
}

// markUnknown marks and counts the offsets that have a record, and are neither settled nor known to be archived.
func (account *Account) markUnknown(first, last int64) (records int64) {
	for first <= last {
		settled := account.settlementAt(first, last)
		marker := account.markers.At(first, settled.Last)
		gone := account.Archived.At(first, marker.Last)
		if settled.Value == notSettled && !marker.Value && !gone.Value {
			account.unknown.Set(gone.First, gone.Last, true)
			records += gone.Size()
		}
		first = gone.Last + 1
	}
	return records
}

// recordUnansweredFetches keeps the unanswered fetches that an event reports.
func (l *Ledger) recordUnansweredFetches(e *story.Event) {
	f, ok := coverage.UnansweredFetches(&e.Event)
	if !ok || (l.Options.Group != "" && f.Group != l.Options.Group) {
		return
	}
	if l.unanswered[f.Group] == nil && len(l.unanswered) >= l.Limits.Members {
		l.Dropped.add(eventTime(e), &l.Dropped.Events, 1)
		return
	}
	all := l.unanswered[f.Group].With(f)
	l.unanswered[all[0].Group] = all
}

// hasGroupMovedPast reports whether the broker has gone on without records that were given back. It always delivers the
// lowest available offsets first, so they would have come again before any new record.
func (v *View) hasGroupMovedPast(account *Account, r ranges.Run[unsettledDelivery]) bool {
	due := r.Value.endedAt.Add(noticeDelay)
	return account.AdvancedAt > due || (v.QueriedAt > due && account.brokerReportsSettled(r.Last))
}

// wasFetchedInVain reports whether a member with the partition got no record, well after some were given back, and the
// brokers do not say that these still wait.
func (v *View) wasFetchedInVain(account *Account, r ranges.Run[unsettledDelivery]) bool {
	if len(account.bursts) == 0 || (account.firstSnapshot.HasLag() && !account.brokerReportsSettled(r.Last)) {
		return false
	}
	lastBurst := &account.bursts[len(account.bursts)-1]
	return v.hasEmptyFetchBetween(max(r.Value.endedAt.Add(noticeDelay), lastBurst.to), lastBurst, nil)
}

// isGoneByEmptyFetch is wasFetchedInVain, if the logs also cannot have missed a further delivery.
func (v *View) isGoneByEmptyFetch(account *Account, r ranges.Run[unsettledDelivery]) bool {
	t := account.Topic
	return v.wasFetchedInVain(account, r) && v.causeOfUnknownState(t, &r.Value) == story.NoCause &&
		!v.mayRunHaveDiedSince(t, r.Value.endedAt)
}

// isSettledWithoutEvent reports whether the brokers call records settled, and a further delivery of them would be in
// the logs.
func (v *View) isSettledWithoutEvent(account *Account, r ranges.Run[unsettledDelivery]) bool {
	noticed := noticeDelay
	due := v.latestPossibleStateChangeTime(account.Topic, &r.Value).Add(noticed)
	logged := (account.AdvancedAt > due && v.QueriedAt.Sub(v.End) < noticed) || v.logsWouldShowRecentDeliveries(account)
	settledAtBroker := v.QueriedAt > due && account.brokerReportsSettled(r.Last)
	return logged && settledAtBroker && v.causeOfUnknownState(account.Topic, &r.Value) != story.EventsMissing &&
		!v.mayRunHaveDiedSince(account.Topic, r.Value.endedAt)
}

// classifyUnloggedLosses returns the classifications for records that their proxy could not know to be lost. Their
// topic was deleted, the group's delivery limit is lower than the proxy assumed, or their last delivery has ended
// unseen.
func (v *View) classifyUnloggedLosses() (all []rangeOutcome) {
	for t, accounts := range v.Accounts {
		brokerLimit := v.GroupConfig(t).Number(sharelag.DeliveryLimit)
		allLogs := !v.OneProxy && !slices.ContainsFunc(accounts, func(account *Account) bool {
			return account.balanceOfUnloggedRanges().Unseen > 0
		})
		for _, account := range accounts {
			for r := range account.unsettled.All() {
				last := r.Value
				isOpen := last.state.awaitsRedelivery() || last.state == stateInFlight ||
					last.state == stateBrokerClosed
				isVerifiable := allLogs && r.First >= account.logStartOffset()

				at := v.latestPossibleStateChangeTime(t, &last)
				found := rangeOutcome{
					deliveryEnd: deliveryEnd{
						partition:     account.Partition,
						member:        last.member,
						first:         r.First,
						last:          r.Last,
						at:            at,
						deliveryCount: last.deliveryCount,
						kind:          0,
					},
					kind:  OutcomeArchived,
					cause: CauseDeliveryLimit,
				}

				switch {
				case at < v.From || !isOpen:
					continue
				case v.hasPluginOutageDuring("", last.endedAt, v.End): // it may hide a delivery or a dead letter
					continue
				case v.Deleted[t] && !v.hasGroupMovedPast(account, r):
					found.cause = CauseTopicDeleted
					all = appendRangesWithoutDeadLetterAsLost(all, found)
					continue
				case v.mayBeArchivedUnseen(t, &last) && isVerifiable && v.isSettledWithoutEvent(account, r):
				case last.state != stateAvailable:
					continue
				case int64(last.deliveryCount) == brokerLimit &&
					(v.Options.Window == 0 || v.End > last.endedAt.Add(noticeDelay)):
					// a dead letter may follow
				case v.isLikelyAtUnknownLimit(t, &last) && allLogs &&
					(v.hasGroupMovedPast(account, r) || v.isGoneByEmptyFetch(account, r)):
					// Without the brokers, the highest count is the limit only if no other log can have the next
					// delivery.
					found.assumedLimit = int(last.deliveryCount)
				default:
					continue
				}

				all = appendRangesWithoutDeadLetterAsLost(append(all, found), found)
			}
		}
	}

	return all
}

// logStartOffset returns the lowest offset that the partition is known to have kept.
func (account *Account) logStartOffset() int64 {
	return cmp.Or(cmp.Or(account.Broker, &sharelag.Partition{}).Log, &sharelag.Log{}).Start
}

// isTopicMissingFromGroup reports whether the brokers have described the group of a topic, and no longer have the topic
// in it. They cannot tell a deletion from a lack of rights, or from another cluster. Brokers without the group at all
// count only once its members have gone, because an audit topic is often on another cluster.
func (v *View) isTopicMissingFromGroup(t *Topic) bool {
	g := v.BrokerGroup(t)
	hasFreshSnapshot := g != nil && t.ID != "" && v.QueriedAt > t.LockAt
	if !hasFreshSnapshot || v.Brokers.Err != nil || v.Brokers.NoStateTopic != "" {
		return false
	}
	if slices.ContainsFunc(g.Partitions, func(p sharelag.Partition) bool { return p.TopicID == t.ID }) {
		return false
	}
	if !g.Missing {
		return g.Described && g.Problem == ""
	}

	waits := func(account *Account) bool { return account.unsettled.Len() > 0 }
	return !v.hasActiveMembers(t) && slices.ContainsFunc(v.Accounts[t], waits)
}

// BrokersLostStartOffset reports whether the brokers no longer have the offsets of a group in a partition, although it
// has settled records there, and further ones may have arrived. With the default of share.auto.offset.reset, the group
// skips those.
func (v *View) BrokersLostStartOffset(account *Account) bool {
	if account.LastAccept == 0 || v.QueriedAt <= account.LastAccept.Add(noticeDelay) {
		return false
	}
	if v.Brokers.IsGroupMissing(account.Topic.Group.Name) {
		p := v.Brokers.WithoutGroup(account.Topic.ID, account.Index)
		mayHaveNewRecords := p != nil && (p.Log == nil || p.Log.End > account.DeliveredEnd())
		return mayHaveNewRecords && !v.hasActiveMembers(account.Topic)
	}
	p := account.Broker
	hasNewRecords := p != nil && p.Log != nil && p.Log.End > account.DeliveredEnd()
	return hasNewRecords && p.Start < 0 && v.BrokerGroup(account.Topic).Problem == ""
}

// hasActiveMembers reports whether the logs show a member that still works on a topic.
func (v *View) hasActiveMembers(t *Topic) bool {
	return slices.ContainsFunc(v.ByGroup[t.Group.Name], func(m *Member) bool { return m.WorksOn(t) && !v.IsGone(m) })
}

// TopicsWithoutGroup returns the names of the topics whose groups the brokers lack. BrokersLostStartOffset needs their
// ends.
func (l *Ledger) TopicsWithoutGroup(lacks func(group string) bool) (names []string) {
	for _, g := range l.GroupsByName {
		for _, t := range g.Topics {
			if t.Name != "" && lacks(g.Name) {
				names = append(names, t.Name)
			}
		}
	}
	return names
}

// OldestWait returns how long the oldest record that is not settled has waited, at least. The brokers tell that only if
// the group has gone in order. The log knows the earlier records that it has had, and not settled.
func (v *View) OldestWait(account *Account) (wait micros.Duration) {
	if !account.Broker.HasLag() || *account.Broker.Lag == 0 {
		return 0
	}
	if !account.hasOnlyMarkersAsOldLag() {
		wait = micros.FromDuration(account.Broker.Waited)
	}
	for r := range account.unsettled.Within(max(account.Broker.Start, account.Broker.Log.Start),
		account.DeliveredEnd()-1) {
		if r.Value.state == stateInFlight || (r.Value.state.awaitsRedelivery() && !v.hasGroupMovedPast(account, r)) {
			return max(wait, v.QueriedAt.Sub(min(account.timeOffsetWasPassed(r.First), r.Value.endedAt)))
		}
	}
	return wait
}
