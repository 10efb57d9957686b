package findings

import (
	"cmp"
	"maps"
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/ranges"
	"github.com/ackproxy/ackproxy/internal/sharelag"
)

// This file puts each offset of a partition into exactly one class of a Balance.

// extent says which offsets were delivered. It stores offsets plus one, so that the zero value has none.
type extent struct {
	lowest                int64 // of all deliveries
	lowestNew, highestNew int64 // of first deliveries whose share.acquire was read
	highestAt             int64
}

func (x *extent) add(o *extent) {
	x.lowest = earliest(x.lowest, o.lowest)
	x.lowestNew = earliest(x.lowestNew, o.lowestNew)
	if o.highestNew > x.highestNew {
		x.highestNew = o.highestNew
		x.highestAt = o.highestAt
	}
}

// offsetState is the state of a record that no acknowledgement has settled.
type offsetState uint8

const (
	inDoubt offsetState = iota
	inFlight
	returned // it waits for its next delivery
	moved    // likewise, and the broker may have forgotten this delivery
)

// pending is the latest delivery of records that no acknowledgement has settled.
type pending struct {
	member  *member
	at      int64 // its end
	count   uint8
	state   offsetState
	overdue bool // no line has its end, although its lock is long over
}

// account is a partition at the moment of a view.
type account struct {
	*partition
	broker *sharelag.Partition // nil if the brokers have not told
	// earlier is from the first survey. For the audit topic, that was before the log was read.
	earlier *sharelag.Partition
	outrun  bool // the group has settled records, and the logs do not show that

	extent
	progress []extent // ascending by highestNew; highestAt is when the group had got that far at the latest
	pending  ranges.Map[pending]
	holes    []hole

	lost, givenUp  ranges.Set
	balance        Balance
	maybeGivenUp   int64 // records that wait, unless the unknown delivery limit is lower than assumed
	spooled        int64 // dead letters that are not known to have reached their topic
	bareLetters    int64 // dead letters without their payload
	lateLetters    int64 // dead letters of records that a member has accepted late
	passedWaiting  int64 // records that were given back and passed over, and have not come again
	deletedWaiting int64 // the same, if the topic no longer has them
}

// top returns the offset after the highest that was delivered.
func (c *account) top() int64 { return max(c.highest+1, c.highestNew) }

// openAccounts returns the accounts of all topics that are shown, by the number of their partition.
func (v *view) openAccounts() map[*topic][]*account {
	accounts := map[*partition]*account{}
	for _, p := range v.partitions {
		if !v.shows(p.topic) {
			continue
		}
		c := &account{partition: p, broker: v.Brokers.Partition(p.topic.group.name, p.topic.id, p.index)}
		for r := range p.released.All() {
			c.pending.Set(r.First, r.Last, r.Value)
		}
		accounts[p] = c
	}
	for _, m := range v.ordered {
		for _, s := range m.series {
			if c := accounts[s.partition]; c != nil {
				c.addSeries(s)
			}
		}
		for _, b := range m.batches {
			for i := range b.parts {
				if c := accounts[b.parts[i].partition]; c != nil {
					v.addPending(c, b, &b.parts[i])
				}
			}
		}
	}

	byTopic := map[*topic][]*account{}
	for _, c := range accounts {
		c.sortProgress()
		byTopic[c.topic] = append(byTopic[c.topic], c)
	}
	v.addFromBrokers(byTopic)
	for _, all := range byTopic {
		slices.SortFunc(all, func(a, b *account) int { return cmp.Compare(a.index, b.index) })
		for _, c := range all {
			c.earlier = v.firstSurvey().Partition(c.topic.group.name, c.topic.id, c.index)
		}
	}
	return byTopic
}

func (c *account) addSeries(s *series) {
	for i := range s.cells {
		x := &s.cells[i].extent
		c.extent.add(x)
		if x.highestNew > 0 {
			c.progress = append(c.progress, *x)
		}
	}
}

func (c *account) sortProgress() {
	slices.SortFunc(c.progress, func(a, b extent) int { return cmp.Compare(a.highestNew, b.highestNew) })
	for i := len(c.progress) - 2; i >= 0; i-- {
		c.progress[i].highestAt = min(c.progress[i].highestAt, c.progress[i+1].highestAt)
	}
}

// progressBelow counts the steps of progress that have not reached an offset.
func (c *account) progressBelow(offset int64) int {
	i, _ := slices.BinarySearchFunc(c.progress, offset+1, func(x extent, wanted int64) int { return cmp.Compare(x.highestNew, wanted) })
	return i
}

// stillBelowAt returns the latest known time at which the group had not reached an offset, or 0.
func (c *account) stillBelowAt(offset int64) int64 {
	i := c.progressBelow(offset)
	if i == 0 {
		return 0
	}
	return c.progress[i-1].highestAt
}

// passedAt returns when the group had passed an offset at the latest.
func (c *account) passedAt(offset int64) int64 {
	i := c.progressBelow(offset)
	if i == len(c.progress) {
		return c.lastDelivery
	}
	return c.progress[i].highestAt
}

// addPending adds the records of a part whose latest delivery it is.
func (v *view) addPending(c *account, b *batch, d *part) {
	if d.is(finished) {
		return
	}
	status := d.lease.Status()
	end, ended := v.endOf(b, &status)
	now := pending{member: b.member, at: end, count: d.count, overdue: status.Overdue(v.Now) && !d.is(acked) && d.cause == ""}
	switch {
	case d.lacksRelease():
		now.state = inDoubt
	case status.State == story.Acquired && !ended && !v.hasEnded(b.member.origin):
		now.state = inFlight
	case status.State.Waiting() && (status.Moved || d.cause == CauseBrokerClosed):
		now.state = moved
	case status.State.Waiting(), status.State == story.Acquired && status.Expired:
		now.state = returned
	}
	for r := range d.partition.history.Within(d.first, d.last) {
		if r.Value.settled > 0 || r.Value.highest > d.count && r.Value.twice == 0 {
			continue
		}
		for known := range c.pending.Within(r.First, r.Last) {
			if now.state == inFlight || known.Value.state != inFlight && known.Value.at <= end {
				c.pending.Set(known.First, known.Last, now)
			}
		}
		if now.state == inFlight { // it may be from before the period
			c.lowest = earliest(c.lowest, r.First+1)
		}
	}
}

// addFromBrokers adds the topics and partitions that only the brokers know.
func (v *view) addFromBrokers(byTopic map[*topic][]*account) {
	if v.Brokers == nil {
		return
	}
	for groupName, told := range v.Brokers.Groups {
		g := cmp.Or(v.groups[groupName], &group{name: groupName})
		topics := maps.Clone(g.topics)
		if topics == nil {
			topics = map[string]*topic{}
		}
		for i := range told.Partitions {
			p := &told.Partitions[i]
			if topics[p.TopicID] == nil {
				topics[p.TopicID] = &topic{group: g, id: p.TopicID}
			}
			t := topics[p.TopicID]
			t.name = cmp.Or(t.name, p.Topic)
			if v.shows(t) && v.partitions[partitionKey{groupName, t.id, p.Partition}] == nil {
				byTopic[t] = append(byTopic[t], &account{partition: &partition{topic: t, index: p.Partition, highest: -1}, broker: p})
			}
		}
		// Members without an assignment have only the names of their topics.
		named := map[string]bool{}
		for _, t := range topics {
			named[t.name] = true
		}
		for _, m := range told.Members {
			for _, name := range m.Subscribed {
				t := &topic{group: g, name: name}
				if !named[name] && v.shows(t) {
					byTopic[t] = nil
				}
				named[name] = true
			}
		}
	}
}

// passed reports whether the broker has gone on without records that were given back. It always delivers the lowest
// available offsets first, so they would have come again before any new record.
func (v *view) passed(c *account, r ranges.Run[pending]) bool {
	due := r.Value.at + story.Noticed.Microseconds()
	return c.advanced > due || v.asked > due && c.hasSettled(r.Last)
}

// hasSettled reports whether the brokers say that an offset is settled.
func (c *account) hasSettled(offset int64) bool {
	p := c.earlier
	return p != nil && p.Start > offset || p.HasLag() && *p.Lag+p.Deleted == 0 && p.Log.End > offset
}

// unsettled counts the offsets from the broker's start on that wait or are held, as far as the logs show.
func (c *account) unsettled() (waiting, held int64) {
	first := max(c.broker.Start, c.broker.Log.Start)
	for r := range c.history.Within(first, c.broker.Log.End-1) {
		for latest := range c.pending.Within(r.First, r.Last) {
			switch {
			case r.Value.settled > 0:
			case latest.Value.state == inFlight:
				held += latest.Size()
			default:
				waiting += latest.Size()
			}
		}
	}
	for _, h := range c.holes {
		if h.kind == holeMaybeEmpty {
			waiting -= max(h.last-max(h.first, first)+1, 0)
		}
	}
	return waiting, held
}

// presentOf returns the time up to which the logs have all that the group has done in a topic. An idle proxy writes
// nothing, so that can be long after their last line: if the brokers know of no progress that the logs lack.
func (v *view) presentOf(t *topic) int64 {
	fresh := v.upToDate || v.asked-v.now < story.Noticed.Microseconds()
	differs := func(c *account) bool { return c.outrun || c.lowest > 0 && !c.broker.HasLag() }
	if !fresh && slices.ContainsFunc(v.accounts[t], differs) {
		return v.now
	}
	return max(v.now, v.asked)
}

// deletedTopics returns the topics that no longer exist: another with their name has followed them on the same brokers, or
// the brokers know a member, and so are the right cluster, and do not list them.
func (v *view) deletedTopics() map[*topic]bool {
	upstreams := func(t *topic) (all []string) {
		for _, s := range v.series[t] {
			all = append(all, s.member.client.proxy)
			for _, r := range s.member.routes {
				all = append(all, r.upstream)
			}
		}
		slices.Sort(all)
		return slices.Compact(all)
	}
	deleted := map[*topic]bool{}
	for t, all := range v.series {
		dropped := func(s *series) bool { return v.Brokers.Dropped(t.group.name, s.member.id, t.id) }
		deleted[t] = v.asked > t.lockAt && slices.ContainsFunc(all, dropped) // an older survey lacks a new topic
		for _, next := range t.group.topics {
			if next != t && next.name != "" && next.name == t.name && next.firstAt > t.lockAt {
				later := upstreams(next)
				deleted[t] = deleted[t] || slices.ContainsFunc(upstreams(t), func(one string) bool { return slices.Contains(later, one) })
			}
		}
	}
	return deleted
}

// neverAgain returns the verdicts for records that their proxy expected to come again. Their topic was deleted, or the
// group's delivery limit is lower than the proxy assumed.
func (v *view) neverAgain() (all []verdict) {
	for t, accounts := range v.accounts {
		told := v.configOf(t).Number(sharelag.DeliveryLimit)
		// Without the brokers, the highest count is the limit only if no other log can have the next delivery.
		complete := !v.OneProxy && !t.limitKnown && !slices.ContainsFunc(accounts, func(c *account) bool { return c.balanceOfHoles().Unseen > 0 })
		for _, c := range accounts {
			for r := range c.pending.All() {
				last := r.Value
				isHighest := int(last.count) == t.group.highestCount
				found := verdict{outcome: outcome{c.partition, last.member, r.First, r.Last, last.at, last.count, 0}, kind: givenUp, cause: CauseDeliveryLimit}
				switch {
				case last.at < v.from || last.state == inDoubt:
					continue
				case v.deleted[t] && !v.passed(c, r):
					found.cause = CauseTopicDeleted
					all = appendLost(all, found)
					continue
				case last.state != returned:
					continue
				case int64(last.count) == told && (v.options.Window == 0 || v.passed(c, r)): // a dead letter may follow in a moment
				case told == 0 && complete && isHighest && last.count > 1 && v.passed(c, r):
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

// closeAccounts computes the balances.
func (v *view) closeAccounts(verdicts []verdict) {
	byPartition := map[*partition]*account{}
	for _, accounts := range v.accounts {
		for _, c := range accounts {
			byPartition[c.partition] = c
		}
	}
	for _, one := range verdicts {
		switch one.kind {
		case Lost:
			byPartition[one.partition].lost.Set(one.first, one.last, true)
		case givenUp:
			byPartition[one.partition].givenUp.Set(one.first, one.last, true)
		}
	}
	for _, c := range byPartition {
		c.balance = c.balanceOfHoles()
		if c.broker.HasLag() {
			waiting, held := c.unsettled()
			c.outrun = c.outrun || waiting+held > *c.broker.Lag
		}
		if c.lowest == 0 {
			continue
		}
		first := c.lowest - 1
		c.balance.Unknown += max(min(c.floor(), c.top())-first, 0)
		for r := range c.history.Within(max(first, c.floor()), c.top()-1) {
			for r.Value.highest > 0 && r.First <= r.Last {
				class, last := v.classify(c, r)
				*class += last - r.First + 1
				r.First = last + 1
			}
		}
	}
}

// classify returns the class of the first offset of a run that was delivered, and the last offset that is alike.
func (v *view) classify(c *account, r ranges.Run[history]) (class *int64, last int64) {
	marker := c.markers.At(r.First, r.Last)
	lost := c.lost.At(r.First, marker.Last)
	gone := c.givenUp.At(r.First, lost.Last)
	letter := c.letters.At(r.First, gone.Last)
	latest := c.pending.At(r.First, letter.Last)
	last = latest.Last

	b := &c.balance
	state := latest.Value.state
	open := r.Value.settled == 0 && !gone.Value
	switch {
	case marker.Value:
		return &b.NoRecord, last
	case lost.Value:
		return &b.Lost, last
	case open && state == inFlight && v.asked-v.now > story.Noticed.Microseconds() && c.hasSettled(last):
		c.outrun = true
		return &b.Unknown, last
	case open && state == inFlight:
		return &b.InFlight, last
	case open && state != inDoubt && !v.passed(c, latest):
		limitKnown := c.topic.limitKnown || v.configOf(c.topic).Number(sharelag.DeliveryLimit) > 0
		if count := int(latest.Value.count); !limitKnown && count > 1 && count == c.topic.group.highestCount {
			c.maybeGivenUp += latest.Size()
		}
		return &b.Waiting, last
	case letter.Value.kept():
		if r.Value.acceptedLate && r.Value.settled == 0 {
			c.lateLetters += latest.Size()
		}
		switch letter.Value {
		case letterSpooled:
			c.spooled += latest.Size()
		case letterWithoutPayload:
			c.bareLetters += latest.Size()
		}
		return &b.DeadLetter, last
	case letter.Value != noLetter:
		return &b.Lost, last
	case r.Value.settled > 0:
		return &b.Accepted, last
	case gone.Value: // its dead letter is on its way
		return &b.Waiting, last
	case state != inDoubt:
		var deleted int64
		if c.broker.HasLag() {
			deleted = max(min(c.broker.Log.Start, last+1)-r.First, 0)
		}
		c.deletedWaiting += deleted
		c.passedWaiting += latest.Size() - deleted
	}
	return &b.Unknown, last
}

func (b *Balance) add(o *Balance) {
	b.Accepted += o.Accepted
	b.DeadLetter += o.DeadLetter
	b.Lost += o.Lost
	b.InFlight += o.InFlight
	b.unread += o.unread
	b.Waiting += o.Waiting
	b.NoRecord += o.NoRecord
	b.Unseen += o.Unseen
	b.Unknown += o.Unknown
	b.Offsets = b.Accepted + b.DeadLetter + b.Lost + b.InFlight + b.Waiting + b.NoRecord + b.Unseen + b.Unknown
}

// firstSurvey returns the earliest answer of the brokers, or nil.
func (v *view) firstSurvey() *sharelag.Survey {
	if v.Brokers == nil {
		return nil
	}
	return cmp.Or(v.Brokers.Earlier, v.Brokers)
}

// groupOf returns what the brokers say about the group of a topic, or nil.
func (v *view) groupOf(t *topic) *sharelag.Group {
	if v.Brokers == nil {
		return nil
	}
	return v.Brokers.Groups[t.group.name]
}

// configOf returns the settings of the group of a topic, or nil.
func (v *view) configOf(t *topic) sharelag.Config {
	if g := v.groupOf(t); g != nil {
		return g.Config
	}
	return nil
}
