package ledger

import (
	"cmp"
	"maps"
	"slices"

	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
	"github.com/ackproxy/ackproxy/internal/util/micros"
	"github.com/ackproxy/ackproxy/internal/util/ranges"
)

// This file builds the account of each partition: what the logs and the brokers say about its offsets.

// Account is a partition at the moment of a view.
type Account struct {
	*Partition
	Broker *sharelag.Partition // nil if the brokers have not reported the partition
	// firstSnapshot is the brokers' first report. For the audit topic, it was taken before the log was read.
	firstSnapshot      *sharelag.Partition
	brokerIsAheadOfLog bool // the group has settled records, and the logs do not show that

	deliveredOffsets
	// ascending by firstDeliveriesEnd; highestAt is when the group had got that far at the latest
	progress  []deliveredOffsets
	unsettled ranges.Map[unsettledDelivery]
	Holes     []unloggedRange
	// UnseenMayBeEmpty says that some of the unseen offsets may have no record to deliver.
	UnseenMayBeEmpty bool

	lost, Archived    ranges.Set
	unknown           ranges.Set // delivered, and without a known end
	Balance           Balance
	MaybeArchived     int64 // records that wait, unless the unknown delivery limit is lower than assumed
	MaybeArchivedLate int64 // the records of MaybeArchived that a member has accepted late
	LostAfterAccept   int64 // lost records that an earlier delivery had accepted, as before a reset
	Undecided         int64 // records whose last delivery may have ended unseen
	Spooled           int64 // dead letters that are not known to have reached their topic
	LateDeadLetters   int64 // dead letters of records that a member has accepted late
	PassedWaiting     int64 // released records that the group has passed, without a redelivery
	DeletedWaiting    int64 // released records that the topic no longer has
}

// lastOffsetBeforePeriod returns the last offset below those that were delivered in the period.
func (account *Account) lastOffsetBeforePeriod() int64 {
	if !account.Lowest.IsSet() {
		return ranges.Max
	}
	return account.Lowest.Offset() - 1
}

// DeliveredEnd returns the offset after the highest that was delivered.
func (account *Account) DeliveredEnd() int64 {
	return max(account.Highest+1, account.firstDeliveriesEnd)
}

// buildAccounts returns the accounts of all topics that are shown, sorted by partition.
func (v *View) buildAccounts() map[*Topic][]*Account {
	accounts := map[*Partition]*Account{}
	for _, p := range v.partitions {
		if !v.IsSelected(p.Topic) {
			continue
		}
		account := &Account{Partition: p, Broker: v.Brokers.Partition(p.Topic.Group.Name, p.Topic.ID, p.Index)}
		for r := range p.released.All() {
			account.addUnsettled(r.First, r.Last, r.Value)
		}
		accounts[p] = account
	}

	for _, m := range v.Members {
		for _, s := range m.Series {
			if account := accounts[s.Partition]; account != nil {
				account.addOffsetsFromSeries(s)
			}
		}

		for _, b := range m.batches {
			for i := range b.ranges {
				if account := accounts[b.ranges[i].partition]; account != nil {
					v.addUnsettledRange(account, b, &b.ranges[i])
				}
			}
		}
	}

	byTopic := map[*Topic][]*Account{}
	for _, account := range accounts {
		account.sortProgress()
		byTopic[account.Topic] = append(byTopic[account.Topic], account)
	}

	v.addBrokerOnlyAccounts(byTopic)
	for _, all := range byTopic {
		slices.SortFunc(all, func(a, b *Account) int { return cmp.Compare(a.Index, b.Index) })
		for _, account := range all {
			account.firstSnapshot = v.firstBrokerSnapshot().
				Partition(account.Topic.Group.Name, account.Topic.ID, account.Index)
		}
	}
	return byTopic
}

func (v *View) accountsByPartition() map[*Partition]*Account {
	all := map[*Partition]*Account{}
	for _, accounts := range v.Accounts {
		for _, account := range accounts {
			all[account.Partition] = account
		}
	}
	return all
}

func (account *Account) addOffsetsFromSeries(s *Series) {
	for i := range s.Cells {
		x := &s.Cells[i].extent
		account.deliveredOffsets.merge(x)
		if x.firstDeliveriesEnd > 0 {
			account.progress = append(account.progress, *x)
		}
	}
}

func (account *Account) sortProgress() {
	slices.SortFunc(account.progress, func(a, b deliveredOffsets) int {
		return cmp.Compare(a.firstDeliveriesEnd, b.firstDeliveriesEnd)
	})
	for i := len(account.progress) - 2; i >= 0; i-- {
		account.progress[i].highestAt = min(account.progress[i].highestAt, account.progress[i+1].highestAt)
	}
}

// countProgressStepsBelow counts the steps of progress that have not reached an offset.
func (account *Account) countProgressStepsBelow(offset int64) int {
	i, _ := slices.BinarySearchFunc(account.progress, offset+1, func(x deliveredOffsets, wanted int64) int {
		return cmp.Compare(x.firstDeliveriesEnd, wanted)
	})
	return i
}

// timeOffsetWasPassed returns when the group had passed an offset at the latest.
func (account *Account) timeOffsetWasPassed(offset int64) micros.Time {
	i := account.countProgressStepsBelow(offset)
	if i == len(account.progress) {
		return account.LastDelivery
	}
	return account.progress[i].highestAt
}

// addBrokerOnlyAccounts adds the topics and partitions that only the brokers know.
func (v *View) addBrokerOnlyAccounts(byTopic map[*Topic][]*Account) {
	if v.Brokers == nil {
		return
	}

	for groupName, reported := range v.Brokers.Groups {
		g := cmp.Or(v.GroupsByName[groupName], &group{Name: groupName})
		topics := maps.Clone(g.Topics)
		if topics == nil {
			topics = map[string]*Topic{}
		}

		for i := range reported.Partitions {
			p := &reported.Partitions[i]
			if topics[p.TopicID] == nil {
				topics[p.TopicID] = &Topic{Group: g, ID: p.TopicID}
			}

			t := topics[p.TopicID]
			t.Name = cmp.Or(t.Name, p.Topic)
			if v.IsSelected(t) &&
				v.partitions[partitionKey{group: groupName, topicID: t.ID, index: p.Partition}] == nil {
				byTopic[t] = append(byTopic[t], &Account{
					Partition: &Partition{Topic: t, Index: p.Partition, Highest: -1},
					Broker:    p,
				})
			}
		}

		// Members without an assignment have only the names of their topics.
		named := map[string]bool{}
		for _, t := range topics {
			named[t.Name] = true
		}

		for _, m := range reported.Members {
			for _, name := range m.Subscribed {
				t := &Topic{Group: g, Name: name}
				if !named[name] && v.IsSelected(t) {
					byTopic[t] = nil
					topics[name] = t
				}
				named[name] = true
			}
		}

		for _, t := range topics {
			if g.Topics[t.ID] != t { // it has no event
				t.SourceTopic = v.findSourceTopic(groupName, t.Name, func(name string) bool { return named[name] })
			}
		}
	}
}

// brokerReportsSettled reports whether the brokers say that an offset is settled.
func (account *Account) brokerReportsSettled(offset int64) bool {
	p := account.firstSnapshot
	if p != nil && p.Start > offset {
		return true
	}
	return p.HasLag() && *p.Lag+p.Deleted == 0 && p.Log.End > offset
}

// Unsettled counts the offsets from the broker's start on that wait or are held, as far as the logs show.
func (account *Account) Unsettled() (waiting, held int64) {
	first := max(account.Broker.Start, account.Broker.Log.Start)
	for r := range account.History.Within(first, account.Broker.Log.End-1) {
		for latest := range account.unsettled.Within(r.First, r.Last) {
			switch {
			case r.Value.settledAtCount > 0 && latest.Value.member == nil:
			case latest.Value.state == stateInFlight:
				held += latest.Size()
			default:
				waiting += latest.Size()
			}
		}
	}

	for _, h := range account.Holes {
		if h.Kind == HoleMaybeEmpty {
			waiting -= max(h.Last-max(h.First, first)+1, 0)
		}
	}
	return waiting, held
}

// LogCompleteUntil returns the time up to which the logs have all that the group has done in a topic. An idle proxy
// writes nothing, so that can be long after their last event: if the brokers know of no progress that the logs lack.
func (v *View) LogCompleteUntil(t *Topic) micros.Time {
	fresh := v.upToDate || v.QueriedAt.Sub(v.End) < noticeDelay
	differs := func(account *Account) bool {
		return account.brokerIsAheadOfLog || (account.Lowest.IsSet() && !account.Broker.HasLag())
	}
	if v.End > 0 && !fresh && slices.ContainsFunc(v.Accounts[t], differs) {
		return v.End
	}
	return max(v.End, v.QueriedAt)
}

// deletedTopics returns the topics that no longer exist. Either a new topic has their name on the same brokers, or the
// brokers do not list them although they know a member, which proves that they are the right cluster.
func (v *View) deletedTopics() map[*Topic]bool {
	upstreams := func(t *Topic) (all []string) {
		for _, s := range v.Series[t] {
			all = append(all, s.Member.Client.Proxy)
			for _, r := range s.Member.Routes {
				all = append(all, r.upstream)
			}
		}
		slices.Sort(all)
		return slices.Compact(all)
	}

	deleted := map[*Topic]bool{}
	for t, all := range v.Series {
		dropped := func(s *Series) bool { return v.Brokers.HasDroppedTopic(t.Group.Name, s.Member.ID, t.ID) }
		deleted[t] = v.QueriedAt > t.LockAt && slices.ContainsFunc(all, dropped) // an older snapshot lacks a new topic
		for _, next := range t.Group.Topics {
			hasSameName := next != t && next.Name != "" && next.Name == t.Name
			if hasSameName && next.firstAt > t.LockAt {
				later := upstreams(next)
				deleted[t] = deleted[t] || slices.ContainsFunc(upstreams(t), func(one string) bool {
					return slices.Contains(later, one)
				})
			}
		}
	}

	return deleted
}

// firstBrokerSnapshot returns the earliest response of the brokers, or nil.
func (v *View) firstBrokerSnapshot() *sharelag.Snapshot {
	if v.Brokers == nil {
		return nil
	}
	return cmp.Or(v.Brokers.Earlier, v.Brokers)
}

// BrokerGroup returns what the brokers say about the group of a topic, or nil.
func (v *View) BrokerGroup(t *Topic) *sharelag.Group {
	if v.Brokers == nil {
		return nil
	}
	return v.Brokers.Groups[t.Group.Name]
}

// GroupConfig returns the settings of the group of a topic, or nil.
func (v *View) GroupConfig(t *Topic) sharelag.Config {
	if g := v.BrokerGroup(t); g != nil {
		return g.Config
	}
	return nil
}

// Waiting counts the offsets of the lag that the log shows neither as settled nor as held. The broker's
// lag can still have some of those, such as markers that a client never acknowledges.
func (account *Account) Waiting() int64 {
	if account.LoneOffset().IsMarker() {
		return 0
	}
	waiting, _ := account.Unsettled()
	return min(waiting, *account.Broker.Lag)
}

// AwaitsDelivery reports whether both the log and the brokers say that a record is not settled.
func (account *Account) AwaitsDelivery(offset int64) bool {
	unsettledAtBroker := account.Broker.HasLag() && *account.Broker.Lag > 0 && account.Broker.Start <= offset
	return unsettledAtBroker && account.unsettled.At(offset, offset).Value.member != nil
}

// UnseenDeliveries counts the records that lack a delivery from the time that the log covers. First deliveries ascend,
// so those are the records behind one whose first delivery is there.
func (v *View) UnseenDeliveries() (records int64) {
	if v.Options.Window > 0 { // a history has no time
		return 0
	}

	for _, p := range v.partitions {
		covered := false
		for r := range p.History.All() {
			missesDelivery := !r.Value.hasAllDeliveryCounts() && r.Value.highestBeforePeriod < r.Value.Highest
			if covered && missesDelivery && v.IsSelected(p.Topic) {
				records += r.Size()
			}
			covered = covered || r.Value.hasDeliveryCount(1)
		}
	}

	return records
}
