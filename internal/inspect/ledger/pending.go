package ledger

import (
	"cmp"
	"maps"
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
	"github.com/ackproxy/ackproxy/internal/util/ranges"
)

// This file follows the records that no acknowledgement has settled. Package story has the rules for their state.

// offsetState is the state of an unsettled record, judging by its own events.
type offsetState uint8

const (
	inDoubt offsetState = iota
	inFlight
	returned       // it waits for its next delivery
	moved          // it waits, and the broker may have forgotten this delivery
	cutOff         // the broker's connection ended during its last delivery, so it comes again only after a restart
	givenUp        // that was its last delivery
	givenUpUnnamed // archived, and the event that would name its dead letter was not read
)

func (s offsetState) waits() bool { return s == returned || s == moved }

// pending is the latest delivery of records that no acknowledgement has settled.
type pending struct {
	member  *Member // nil if no delivery is kept
	at      int64
	count   uint8
	limit   uint8 // 0 if the events have no limit, or only assume one
	state   offsetState
	repeats bool // the next delivery has the same count
	overdue bool // no event has its end, although its lock is long over
}

// isOver reports whether the broker will not deliver the records again, although no member has accepted them.
func (p *pending) isOver(end ending) bool {
	letteredAtLimit := p.state == returned && end.inferredAt == p.count // a policy may know of a limit that the log does not
	isArchived := p.state == givenUp || p.state == givenUpUnnamed
	return end.discarded || isArchived || letteredAtLimit
}

func limitOf(status *story.LeaseStatus) uint8 {
	if status.LimitAssumed {
		return 0
	}
	return uint8(min(max(status.Limit, 0), maxCount))
}

// addUnsettledRange adds the records of a range to the account, where this is their latest delivery.
func (v *View) addPending(c *Account, b *Batch, d *part) {
	if d.is(finished) {
		return
	}
	status := d.lease.Status()
	end, ended := v.endOf(b, &status)
	now := pending{member: b.Member, at: end, count: d.count, limit: limitOf(&status), repeats: status.Moved}
	now.overdue = status.Overdue(v.Now) && !d.is(acked) && d.cause == ""
	now.state = v.stateOf(b, d, &status, ended)
	for r := range d.partition.History.Within(d.first, d.last) {
		if r.Value.settled > 0 || r.Value.Highest > d.count && r.Value.twice == 0 {
			continue
		}
		for known := range c.pending.Within(r.First, r.Last) {
			if now.state == inFlight || known.Value.state != inFlight && known.Value.at <= end {
				c.pending.Set(known.First, known.Last, now)
			}
		}
		if now.state == inFlight { // it may be from before the period
			c.Lowest = Earliest(c.Lowest, r.First+1)
		}
	}
}

func (v *View) stateOf(b *Batch, d *part, status *story.LeaseStatus, ended bool) offsetState {
	if status.State == story.Acquired && !ended && !v.hasEnded(b.Member.Origin) {
		return inFlight
	}
	result := v.resultOf(d)
	isLastDelivery := d.lease.AtLimit() || status.Last
	switch {
	case d.lacksRelease():
		return givenUpUnnamed
	case result.Cause == story.BrokerGone:
		return cutOff
	case result.State.Settled() && isLastDelivery && !v.mayBeMarker(b, d):
		return givenUp
	case result.State == story.Acquired, result.State == story.Unknown:
		return inDoubt
	case status.Moved, d.cause == CauseBrokerClosed:
		return moved
	}
	return returned // classifyUnloggedLosses handles a lower limit that only the brokers know
}

// resultOf returns the state of the records of a range, if it is their latest delivery and the log lacks nothing.
func (v *View) resultOf(d *part) story.Result {
	t := d.partition.Topic
	told := v.ConfigOf(t).Number(sharelag.DeliveryLimit)
	return d.lease.Result(&story.Scope{Group: t.Group.Name, HighestCount: t.Group.HighestCount, Limit: int(told)})
}

// scopeOf returns what the logs and the brokers say about a topic, beyond the events of one record.
func (v *View) scopeOf(t *Topic) *story.Scope {
	if in := v.scopes[t]; in != nil {
		return in
	}
	in := &story.Scope{Group: t.Group.Name, HighestCount: t.Group.HighestCount, Streams: map[string]bool{}}
	in.Limit = int(v.ConfigOf(t).Number(sharelag.DeliveryLimit))
	in.Unanswered = v.unanswered[t.Group.Name]
	for _, m := range v.ByGroup[t.Group.Name] {
		in.Streams[m.Origin.ID] = true
	}
	for gaps := range maps.Values(v.GapsByProxy) {
		for _, gap := range gaps {
			if gap.Concerns(in.Group, in.Streams) {
				in.Lacks = append(in.Lacks, gap)
			}
		}
	}
	v.scopes[t] = in
	return in
}

// doubtOf returns why other events than its own leave the state of a record unknown, or NoCause.
func (v *View) doubtOf(t *Topic, p *pending) story.Cause {
	open := story.Open{Stream: p.member.Origin.ID, Changed: p.at, Count: int(p.count), Limit: int(p.limit), Held: p.state == inFlight}
	if p.repeats {
		open.Count--
	}
	return open.Doubt(v.scopeOf(t))
}

// mayBeGivenUp reports whether the last delivery of a record may have ended without an event that could tell.
func (v *View) mayBeGivenUp(t *Topic, p *pending) bool {
	return p.state == cutOff || p.state.waits() && v.doubtOf(t, p) == story.UnansweredFetch
}

// changedAt returns the latest time at which something may have happened to a record.
func (v *View) changedAt(t *Topic, p *pending) int64 {
	if fetches := v.unanswered[t.Group.Name]; p.state.waits() && v.mayBeGivenUp(t, p) {
		return max(p.at, fetches[len(fetches)-1].To.UnixMicro())
	}
	return p.at
}

// addEarlierDoubts adds the records that were delivered before the period, and whose end has become unknown in it.
func (v *View) addEarlierDoubts(c *Account) {
	for r := range c.pending.Within(0, c.beforePeriod()) {
		if r.Value.member == nil {
			continue
		}
		if v.waitedAtStart(c, r) {
			v.addVanished(c, r)
		}
		undecided := v.mayBeGivenUp(c.Topic, &r.Value)
		if !undecided && r.Value.state != inDoubt || v.changedAt(c.Topic, &r.Value) < v.From {
			continue
		}
		records := c.markUnknown(r.First, r.Last)
		c.Balance.Unknown += records
		if undecided {
			c.Undecided += records
		}
	}
}

// waitedAtStart reports whether records from before the period still waited for their next delivery when it began.
func (v *View) waitedAtStart(c *Account, r ranges.Run[pending]) bool {
	p := &r.Value
	atLimit := int64(p.count) == v.ConfigOf(c.Topic).Number(sharelag.DeliveryLimit) || p.isOver(c.ends.At(r.First, r.Last).Value)
	passedBefore := c.advancedBefore > p.at+story.Noticed.Microseconds()
	expectedAgain := p.state.waits() && !atLimit && !passedBefore
	return v.Since > 0 && expectedAgain && !v.mayBeGivenUp(c.Topic, p)
}

func (v *View) addVanished(c *Account, r ranges.Run[pending]) {
	deleted := c.markUnknown(r.First, min(r.Last, c.logStart()-1))
	c.DeletedWaiting += deleted
	c.Balance.Unknown += deleted
	if v.passed(c, r) {
		passed := c.markUnknown(max(r.First, c.logStart()), r.Last)
		c.PassedWaiting += passed
		c.Balance.Unknown += passed
	}
}

// markUnknown marks and counts the offsets that have a record, and are neither settled nor known to be archived.
func (c *Account) markUnknown(first, last int64) (records int64) {
	for first <= last {
		h := c.History.At(first, last)
		marker := c.markers.At(first, h.Last)
		gone := c.GivenUp.At(first, marker.Last)
		if h.Value.settled == 0 && !marker.Value && !gone.Value {
			c.unknown.Set(gone.First, gone.Last, true)
			records += gone.Size()
		}
		first = gone.Last + 1
	}
	return records
}

// noteUnanswered keeps the unanswered fetches that an event reports.
func (a *Ledger) noteUnanswered(e *story.Event) {
	f, ok := coverage.UnansweredFetches(&e.Event)
	if !ok || a.Options.Group != "" && f.Group != a.Options.Group {
		return
	}
	if a.unanswered[f.Group] == nil && len(a.unanswered) >= a.Limits.Members {
		a.Dropped.add(e.At().UnixMicro(), &a.Dropped.Lines, 1)
		return
	}
	all := a.unanswered[f.Group].With(f)
	a.unanswered[all[0].Group] = all
}

// passed reports whether the broker has gone on without records that were given back. It always delivers the lowest
// available offsets first, so they would have come again before any new record.
func (v *View) passed(c *Account, r ranges.Run[pending]) bool {
	due := r.Value.at + story.Noticed.Microseconds()
	return c.Advanced > due || v.Asked > due && c.hasSettled(r.Last)
}

// settledWithoutLine reports whether the brokers call records settled, and a further delivery of them would be in the logs.
func (v *View) settledWithoutLine(c *Account, r ranges.Run[pending]) bool {
	noticed := story.Noticed.Microseconds()
	due := v.changedAt(c.Topic, &r.Value) + noticed
	logged := c.Advanced > due && v.Asked-v.End < noticed || v.wouldBeLogged(c)
	settledAtBroker := v.Asked > due && c.hasSettled(r.Last)
	return logged && settledAtBroker && v.doubtOf(c.Topic, &r.Value) != story.LinesMissing
}

// neverAgain returns the classifications for records that their proxy could not know to be lost. Their topic was deleted, the
// group's delivery limit is lower than the proxy assumed, or their last delivery has ended unseen.
func (v *View) neverAgain() (all []verdict) {
	for t, accounts := range v.Accounts {
		told := v.ConfigOf(t).Number(sharelag.DeliveryLimit)
		allLogs := !v.OneProxy && !slices.ContainsFunc(accounts, func(c *Account) bool { return c.balanceOfHoles().Unseen > 0 })
		for _, c := range accounts {
			for r := range c.pending.All() {
				last := r.Value
				isHighestRedelivery := int(last.count) == t.Group.HighestCount && last.count > 1
				limitUnknown := told == 0 && !t.limitKnown
				mayBeAtUnknownLimit := limitUnknown && isHighestRedelivery
				isOpen := last.state.waits() || last.state == inFlight || last.state == cutOff
				isVerifiable := allLogs && r.First >= c.logStart()

				at := v.changedAt(t, &last)
				found := verdict{outcome: outcome{c.Partition, last.member, r.First, r.Last, at, last.count, 0}, kind: FateGivenUp, cause: CauseDeliveryLimit}
				switch {
				case at < v.From || !isOpen:
					continue
				case v.Deleted[t] && !v.passed(c, r):
					found.cause = CauseTopicDeleted
					all = appendLost(all, found)
					continue
				case v.mayBeGivenUp(t, &last) && isVerifiable && v.settledWithoutLine(c, r):
				case last.state != returned:
					continue
				case int64(last.count) == told && (v.Options.Window == 0 || v.End > last.at+story.Noticed.Microseconds()): // a dead letter may follow
				case mayBeAtUnknownLimit && allLogs && v.passed(c, r):
					// Without the brokers, the highest count is the limit only if no other log can have the next delivery.
					found.assumed = int(last.count)
				default:
					continue
				}
				all = appendLost(append(all, found), found)
			}
		}
	}
	return all
}

// logStart returns the lowest offset that the partition is known to have kept.
func (c *Account) logStart() int64 {
	return cmp.Or(cmp.Or(c.Broker, &sharelag.Partition{}).Log, &sharelag.Log{}).Start
}

// dropsTopic reports whether the brokers have described the group of a topic, and no longer have the topic in it. They cannot tell a deletion from a lack of rights, or from another cluster. Brokers without the group at all count only once its members have gone, because an audit topic is often on another cluster.
func (v *View) dropsTopic(t *Topic) bool {
	g := v.GroupOf(t)
	hasFreshSnapshot := g != nil && t.ID != "" && v.Asked > t.LockAt
	if !hasFreshSnapshot || v.Brokers.Err != nil || v.Brokers.NoStateTopic != "" {
		return false
	}
	if slices.ContainsFunc(g.Partitions, func(p sharelag.Partition) bool { return p.TopicID == t.ID }) {
		return false
	}
	if !g.Missing {
		return g.Described && g.Problem == ""
	}
	waits := func(c *Account) bool { return c.pending.Len() > 0 }
	return !v.hasMembers(t) && slices.ContainsFunc(v.Accounts[t], waits)
}

// Forgot reports whether the brokers no longer have the offsets of a group in a partition, although it has settled records there,
// and further ones may have arrived. With the default of share.auto.offset.reset, the group skips those.
func (v *View) Forgot(c *Account) bool {
	if c.LastAccept == 0 || v.Asked <= c.LastAccept+story.Noticed.Microseconds() {
		return false
	}
	if v.Brokers.Lacks(c.Topic.Group.Name) {
		p := v.Brokers.WithoutGroup(c.Topic.ID, c.Index)
		mayHaveNewRecords := p != nil && (p.Log == nil || p.Log.End > c.Top())
		return mayHaveNewRecords && !v.hasMembers(c.Topic)
	}
	p := c.Broker
	hasNewRecords := p != nil && p.Log != nil && p.Log.End > c.Top()
	return hasNewRecords && p.Start < 0 && v.GroupOf(c.Topic).Problem == ""
}

// hasMembers reports whether the logs show a member that still works on a topic.
func (v *View) hasMembers(t *Topic) bool {
	return slices.ContainsFunc(v.ByGroup[t.Group.Name], func(m *Member) bool { return m.WorksOn(t) && !v.IsGone(m) })
}

// TopicsWithoutGroup returns the names of the topics whose groups the brokers lack. BrokersLostStartOffset needs their ends.
func (a *Ledger) TopicsWithoutGroup(lacks func(group string) bool) (names []string) {
	for _, g := range a.GroupsByName {
		for _, t := range g.Topics {
			if t.Name != "" && lacks(g.Name) {
				names = append(names, t.Name)
			}
		}
	}
	return names
}

// OldestWait returns how long the oldest record that is not settled has waited, at least. The brokers tell that only if the group
// has gone in order. The log knows the earlier records that it has had, and not settled.
func (v *View) OldestWait(c *Account) (wait int64) {
	if !c.Broker.HasLag() || *c.Broker.Lag == 0 {
		return 0
	}
	wait = c.Broker.Waited.Microseconds()
	for r := range c.pending.Within(max(c.Broker.Start, c.Broker.Log.Start), c.Top()-1) {
		if r.Value.state == inFlight || r.Value.state.waits() && !v.passed(c, r) {
			return max(wait, v.Asked-min(c.passedAt(r.First), r.Value.at))
		}
	}
	return wait
}
