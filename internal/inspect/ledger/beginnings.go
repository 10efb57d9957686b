package ledger

import (
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
)

// This file distinguishes offsets that a group has skipped from offsets that it had settled before its logs begin. Neither have events, so only the timestamps of their records show the difference.

// justAfter returns a whole second after a time, with a margin for the clocks of producers.
func justAfter(at int64) int64 { return (at/Second + 2) * Second }

// beginning has the times from which a group is known to be in the logs of the period.
type beginning struct {
	logged    int64 // the first event of its proxies
	delivered int64
	startedUp int64 // by then it has begun to read all its partitions
}

func (a *facts) beginnings() map[string]beginning {
	logged := map[string]int64{}
	for _, m := range a.members {
		logged[m.Group] = Earliest(logged[m.Group], m.Origin.first)
	}
	all := map[string]beginning{}
	for name, g := range a.GroupsByName {
		var delivered int64
		for _, t := range g.Topics {
			delivered = Earliest(delivered, t.firstAt)
		}
		delivered = max(delivered, a.Since)
		all[name] = beginning{
			logged:    min(justAfter(max(logged[name], a.Since)), justAfter(delivered)),
			delivered: delivered,
			startedUp: (delivered/Lasting + 2) * Lasting,
		}
	}
	return all
}

// OffsetLookupTimes returns the times for which a view needs the partitions' end offsets from the brokers.
func (a *facts) Beginnings() []time.Time {
	const most = 10 // of each kind, because each time costs a request
	var logged, delivered, startedUp []int64
	for _, b := range a.beginnings() {
		logged = append(logged, b.logged)
		delivered = append(delivered, b.delivered)
		startedUp = append(startedUp, b.startedUp)
	}
	times := []time.Time{TimeOf(justAfter(max(a.Begin, a.Since)))}
	for _, kind := range [][]int64{logged, delivered, startedUp, a.limitReports.PauseStarts()} {
		slices.Sort(kind)
		kind = slices.Compact(kind)
		for _, at := range kind[:min(len(kind), most)] {
			times = append(times, TimeOf(at))
		}
	}
	return times
}

func (v *View) offsetReset(t *Topic) string { return v.ConfigOf(t)[sharelag.OffsetReset] }

// atWorkFrom returns the time from which the records that arrive in a partition must reach the group in these logs.
func (v *View) atWorkFrom(c *Account) int64 {
	began := v.began[c.Topic.Group.Name]
	from := began.startedUp // a new group with the reset "latest" skips what arrives while its partitions start one after the other
	switch {
	case v.offsetReset(c.Topic) == "earliest":
		from = began.logged
	case c.Lowest == 0, v.beginsLate(c):
		from = began.delivered
	}
	return max(from, v.From+Lasting, v.CompleteSince.UnixMicro())
}

// Bypassed counts the offsets before a partition's first delivery that are known to have arrived while the group was at work.
func (v *View) Bypassed(c *Account) int64 {
	if c.Lowest == 0 || !c.Broker.HasLag() {
		return 0
	}
	first := v.Brokers.FirstSince(c.Broker, v.atWorkFrom(c))
	before := c.History.At(first, max(first, c.Lowest-2))
	if first == c.Broker.Log.End || first >= c.Lowest-1 || before.Value.Highest > 0 {
		return 0
	}
	return before.Size()
}

// Unreached counts the offsets that have arrived while the group was at work, in a partition without a delivery or a stored start offset. The youngest do not count.
func (v *View) Unreached(c *Account) int64 {
	p := c.Broker
	if !c.isUnstarted() || p.Log.Arrived == nil {
		return 0
	}
	return max(p.Log.End-p.Log.Arrived[0]-v.Brokers.FirstSince(p, v.atWorkFrom(c)), 0)
}

// isUnstarted reports whether the brokers know the partition, and it has neither a delivery nor a start offset.
func (c *Account) isUnstarted() bool {
	isReported := c.Broker != nil && c.Broker.Log != nil
	return isReported && c.Lowest <= 0 && c.Broker.Start < 0
}

// beginsLate reports whether the first delivery of a partition is no part of its group's start: it is much later, or a member has left before it.
func (v *View) beginsLate(c *Account) bool {
	at := c.passedAt(c.Lowest - 1)
	leftBefore := func(m *Member) bool { return v.IsGone(m) && m.LastSeen < at-c.Topic.Width }
	return at > v.began[c.Topic.Group.Name].startedUp+c.Topic.Width || slices.ContainsFunc(v.ByGroup[c.Topic.Group.Name], leftBefore)
}

// readsFrom returns since when the records that arrive in a topic must have a delivery in the logs.
func (v *View) readsFrom(t *Topic) int64 {
	from := max(v.Begin, v.From)
	if mayBeNew := t.firstAt > v.From; mayBeNew && v.offsetReset(t) == "latest" {
		return max(from, v.began[t.Group.Name].startedUp)
	}
	return from
}

// HasUnread reports whether a partition has records that the group should read, and has acknowledged none there.
func (v *View) HasUnread(c *Account) bool {
	p := c.Broker
	if !c.isUnstarted() || p.Log.End == 0 {
		return false
	}
	end, known := v.Brokers.EndAt(p, v.began[c.Topic.Group.Name].delivered)
	olderThanGroup := known && end == p.Log.End && c.Topic.firstAt > v.From
	return !olderThanGroup || v.offsetReset(c.Topic) != "latest"
}
