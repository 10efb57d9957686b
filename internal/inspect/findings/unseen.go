package findings

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/sharelag"
)

// hole is a range of offsets that no delivery in the logs has.
type hole struct {
	first, last int64
	at          int64 // when the group had passed it at the latest
	kind        holeKind
}

type holeKind uint8

const (
	holeNotLogged holeKind = iota // a record was there, as far as anybody can tell
	holeDeleted                   // it is below the start of the partition
	holeAhead                     // the group has not got there yet
	holeRecent                    // the line about its delivery may still be on its way
	// For the kinds below, the logs cannot tell whether a record was passed over.
	holeOtherProxy
	holeMaybeEmpty
	holeUnannounced
	holeOutsideLog
)

// holeCauses has the kinds that are unseen.
var holeCauses = map[holeKind]Cause{holeNotLogged: CauseNotLogged, holeDeleted: CauseDeleted}

// holeDoubts says, for the kinds that are unknown, why they are, and what it would take.
var holeDoubts = map[holeKind]string{
	holeOtherProxy:  "are not in this proxy's log, and may be in another's. Read the logs of all proxies, or the audit topic",
	holeMaybeEmpty:  "were never delivered. They may be aborted or compacted records: only reading the topic can tell",
	holeUnannounced: "are in no acknowledgement, and the log has no share.acquire lines",
	holeOutsideLog:  "were passed at a time that these logs may not cover. Read them again in a few minutes",
}

const (
	// collectedWithin is how far apart the logs of running proxies may end, because they are copied one after the other.
	collectedWithin = int64(time.Minute / time.Microsecond)
	// quietFor is how long a partition must have had no new delivery in the log before it counts that the brokers say
	// that the group has gone on. Otherwise the lines may only be newer than the copy that was read.
	quietFor = int64(30 * time.Second / time.Microsecond)
)

// findHoles sets the holes of the partitions of one topic.
func (v *view) findHoles(accounts []*account) {
	if len(accounts) == 0 {
		return
	}
	t := accounts[0].topic
	kind := v.kindOfHoles(t, accounts)
	horizon := v.horizon(t)
	for _, c := range accounts {
		// First deliveries ascend, so what is below the first in the period belongs to an earlier time.
		first := c.lowestNew
		if !t.announced {
			first = c.lowest
		}
		for r := range c.history.Within(max(first-1, c.floor()), c.top()-1) {
			if first == 0 || r.Value.highest > 0 {
				continue
			}
			h := hole{r.First, r.Last, c.passedAt(r.Last), kind}
			switch {
			case v.beforeBacklog(c, h.at):
				continue
			case kind == holeOtherProxy, kind == holeUnannounced:
			case v.growing() && h.at > v.now-story.Noticed.Microseconds():
				h.kind = holeRecent
			case h.at > horizon && kind == holeNotLogged:
				h.kind = holeOutsideLog
			}
			c.addHole(h)
		}
		v.addTail(c, kind)
	}
}

// growing reports whether the log goes on beyond the lines that were read.
func (v *view) growing() bool { return v.options.Sink != "" || v.options.Window > 0 }

// beforeBacklog reports whether a hole is at the very beginning of a backlog. The lines of several proxies are stored
// slightly out of order, so its delivery may be just before that.
func (v *view) beforeBacklog(c *account, at int64) bool {
	return len(c.progress) > 0 && at < v.CompleteSince.UnixMicro() && at < c.progress[0].highestAt+story.Noticed.Microseconds()
}

// kindOfHoles returns what a hole in a topic means.
func (v *view) kindOfHoles(t *topic, accounts []*account) holeKind {
	// Only a topic with transactions or compaction has offsets that the broker passes without a delivery.
	mayBeEmpty := slices.ContainsFunc(accounts, func(c *account) bool { return c.markers.Len() > 0 })
	if v.Brokers != nil {
		ofTopic := v.Brokers.Topics[t.name]
		deliversAborted := v.configOf(t)[sharelag.IsolationLevel] == "read_uncommitted"
		mayBeEmpty = ofTopic.Compacted() || mayBeEmpty && (ofTopic == nil || !deliversAborted)
	}
	switch {
	case v.OneProxy:
		return holeOtherProxy
	case !t.announced:
		return holeUnannounced
	case mayBeEmpty:
		return holeMaybeEmpty
	}
	return holeNotLogged
}

// horizon returns the time up to which the files of all running members of a topic go.
func (v *view) horizon(t *topic) int64 {
	horizon := v.now
	if v.growing() {
		return horizon
	}
	for _, m := range v.ordered {
		if m.worksOn(t) && !v.isGone(m) && m.origin.last > v.now-collectedWithin {
			horizon = min(horizon, m.origin.last)
		}
	}
	return horizon
}

// addHole adds a hole, and tells apart what the partition no longer has.
func (c *account) addHole(h hole) {
	if h.first > h.last {
		return
	}
	if h.kind == holeNotLogged && c.broker != nil && c.broker.Log != nil && h.first < c.broker.Log.Start {
		deleted := hole{h.first, min(h.last, c.broker.Log.Start-1), h.at, holeDeleted}
		c.addHole(deleted)
		h.first = deleted.last + 1
	}
	switch n := len(c.holes) - 1; {
	case h.first > h.last:
	case n >= 0 && c.holes[n].kind == h.kind && c.holes[n].last+1 == h.first:
		c.holes[n].last = h.last
	default:
		c.holes = append(c.holes, h)
	}
}

// addTail adds the offsets from the last delivery in the logs to the end of the partition.
func (v *view) addTail(c *account, kind holeKind) {
	if c.broker == nil {
		return
	}
	// The earlier survey was taken before the log was read, so the log should have all that it calls settled.
	survey := cmp.Or(v.Brokers.Earlier, v.Brokers)
	told := survey.Partition(c.topic.group.name, c.topic.id, c.index)
	if told == nil || told.Log == nil || told.Lag == nil {
		return
	}
	logIsCurrent := v.upToDate || !v.growing() && survey.At.UnixMicro()-v.now < collectedWithin
	quiet := logIsCurrent && c.topic.announced && v.now-c.advanced > quietFor

	next := c.top()
	if c.lowest == 0 {
		next = v.addSettledInPeriod(c, survey, told, quiet || v.OneProxy, kind)
	}
	if c.lowest > 0 && (quiet || v.OneProxy) {
		c.addHole(hole{next, told.Start - 1, v.now, kind})
		next = max(next, told.Start)
	}
	// A transaction marker can stay unsettled for good, so one deleted offset proves nothing.
	if told.Deleted > 1 && next < told.Log.Start {
		first := next
		if !quiet || v.OneProxy { // other lines may have the deliveries of the first ones
			first = max(next, told.Log.Start-told.Deleted)
			c.addHole(hole{next, first - 1, v.now, holeOutsideLog})
		}
		c.addHole(hole{first, told.Log.Start - 1, v.now, holeDeleted})
		next = told.Log.Start
	}
	c.addHole(hole{next, told.Log.End - 1, v.now, holeAhead})
}

// addSettledInPeriod is for a partition without a delivery in the period. It adds the offsets that have arrived in the
// period and are settled all the same, and returns the first of those that the brokers call unsettled.
func (v *view) addSettledInPeriod(c *account, s *sharelag.Survey, told *sharelag.Partition, conclusive bool, kind holeKind) (next int64) {
	arrivedSince := func(since int64) int64 {
		first := told.Start
		for i, arrived := range told.Log.Arrived {
			if s.At.Add(-sharelag.Ages[i]).UnixMicro() > since {
				first = min(first, told.Log.End-arrived)
			}
		}
		return max(first, c.top())
	}
	if c.topic.announced {
		begin := max(v.begin, v.from)
		certain := told.Start
		if conclusive {
			certain = arrivedSince(max(begin, v.CompleteSince.UnixMicro()))
		}
		c.addHole(hole{arrivedSince(begin), certain - 1, v.now, holeOutsideLog})
		c.addHole(hole{certain, told.Start - 1, v.now, kind})
	}
	return max(c.top(), told.Start, told.Log.End-*told.Lag-told.Deleted)
}

// balanceOfHoles returns the part of the balance that no delivery has.
func (c *account) balanceOfHoles() (b Balance) {
	for _, h := range c.holes {
		size := h.last - h.first + 1
		switch h.kind {
		case holeNotLogged, holeDeleted:
			b.Unseen += size
		case holeAhead:
			b.Waiting += size
		case holeRecent:
			b.InFlight += size
		default:
			b.Unknown += size
		}
	}
	return b
}

// unseen returns the finding for the records of a topic that the group has passed without a delivery in the logs.
func (v *view) unseen(t *topic) []Finding {
	f := Finding{Kind: Unseen, Group: t.group.name, Topic: t.title(), Basis: Inferred, Causes: map[Cause]int64{}}
	var since, places int64
	for _, c := range v.accounts[t] {
		for _, h := range c.holes {
			cause := holeCauses[h.kind]
			if cause == "" {
				continue
			}
			if f.Example == nil {
				f.Example = c.record(h.first)
				f.Partition = &c.index
			}
			if f.Example.Partition != c.index {
				f.Partition = nil
			}
			f.Records += h.last - h.first + 1
			f.Causes[cause] += h.last - h.first + 1
			if h.first < c.top() {
				since = earliest(since, h.at)
			} else {
				since = earliest(since, c.advanced) // nobody knows when, but it was after the last delivery
			}
			places++
		}
	}
	if f.Records == 0 {
		return nil
	}
	f.Since = timeOf(since)
	f.Text = fmt.Sprintf("The group has passed %s of %s without a delivery in these logs.", count(f.Records, "record"), name(t.title()))
	f.Evidence = []string{fmt.Sprintf("They are in %s, the first at %s.", count(places, "range"), name(f.Example.String()))}
	f.Advice = "First check that you have given the logs of all proxies, and that each of them reaches the audit topic. " +
		"If so, a member connects without a proxy, the group's offsets were reset, or retention has deleted the records unread."

	if n := f.Causes[CauseDeleted]; n > 0 {
		f.Evidence = append(f.Evidence, fmt.Sprintf("The topic no longer has %s of them: retention or an administrator has deleted them.", Number(n)))
	}
	switch g := v.groupOf(t); {
	case g == nil:
		f.Evidence = append(f.Evidence, "With --upstream, the brokers can tell whether the topic still has them.")
	case f.Causes[CauseNotLogged] == 0:
		f.Text = fmt.Sprintf("%s of %s were deleted without a delivery in these logs.", count(f.Records, "record"), name(t.title()))
		f.Advice = "Unless a log is missing, the group has never received them. Raise the topic's retention, or keep the consumers running."
	default:
		f.Evidence = append(f.Evidence, v.strangers(t, g)...)
		if slices.ContainsFunc(v.accounts[t], func(c *account) bool { return c.broker != nil && c.broker.Log != nil }) {
			f.Evidence = append(f.Evidence, fmt.Sprintf("The topic still has %s of them, so retention is not the cause.", Number(f.Causes[CauseNotLogged])))
			f.Advice = "First check that you have given the logs of all proxies, and that each of them reaches the audit topic. " +
				"If so, a member connects without a proxy, or the group's offsets were reset."
		}
	}
	return []Finding{f}
}

// strangers names the members of a topic that the brokers know, and the logs do not.
func (v *view) strangers(t *topic, g *sharelag.Group) []string {
	logged := map[string]bool{}
	for _, m := range v.ordered {
		if m.group == t.group.name {
			logged[m.id] = true
		}
	}
	var names []string
	for _, m := range g.Members {
		if !logged[m.ID] && len(m.Assigned[t.name]) > 0 {
			names = append(names, name(m.ClientID)+" at "+name(m.Host))
		}
	}
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	return []string{fmt.Sprintf("The brokers list %s without a delivery in these logs: %s.", count(int64(len(names)), "member"), few(names))}
}

// unseenRanges is Records for the kind Unseen.
func (v *view) unseenRanges() []Range {
	listed := []Range{}
	for _, t := range v.topics() {
		for _, c := range v.accounts[t] {
			for _, h := range c.holes {
				if cause := holeCauses[h.kind]; cause != "" {
					listed = append(listed, Range{Group: t.group.name, Topic: t.title(), Partition: c.index, First: h.first, Last: h.last, Cause: cause, Time: timeOf(h.at)})
				}
			}
		}
	}
	return listed
}
