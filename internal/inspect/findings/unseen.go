package findings

import (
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
	holeOffline
	holeBroker
	holeLate
	holeMaybeEmpty
	holeUnannounced
	holeOutsideLog
)

// holeCauses has the kinds that are unseen.
var holeCauses = map[holeKind]Cause{holeNotLogged: CauseNotLogged, holeDeleted: CauseDeleted}

// holeDoubts says, for the kinds that are unknown, why they are, and what it would take.
var holeDoubts = map[holeKind]string{
	holeOtherProxy:  "are not in this proxy's log, and may be in another's. Read the logs of all proxies, or the audit topic",
	holeOffline:     "may be in lines that cannot be read now: see log_incomplete",
	holeBroker:      "were passed while the brokers failed. An answer may have been lost: see broker",
	holeLate:        "were passed seconds ago, and no line has them yet. Look again in a minute",
	holeMaybeEmpty:  "were never delivered. They may be aborted or compacted records: only reading the topic can tell",
	holeUnannounced: "are in no acknowledgement, and the log has no share.acquire lines",
	holeOutsideLog:  "were passed at a time that these logs may not cover. Give the newest logs of all proxies, and check that every member uses one",
}

const (
	// sentWithin is how long a line usually takes to reach the audit topic, at most.
	sentWithin = 3 * second
	// collectedWithin is how far apart the logs of running proxies may end, because they are copied one after the other.
	collectedWithin = int64(time.Minute / time.Microsecond)
	// quietFor is how long a partition must have had no new delivery in the log before it counts that the brokers say
	// that the group has gone on. Otherwise the lines may only be newer than the copy that was read.
	quietFor = int64(30 * time.Second / time.Microsecond)
	// historicAfter is the age from which a log is taken to be about the past, if the group has gone on since.
	historicAfter = int64(5 * time.Minute / time.Microsecond)
)

// findHoles sets the holes of the partitions of one topic.
func (v *view) findHoles(accounts []*account) {
	if len(accounts) == 0 {
		return
	}
	t := accounts[0].topic
	kind := v.kindOfHoles(t, accounts)
	horizon := v.horizon(t)
	// A page begins with the latest lines of the topic. After an outage, lines of that time can lie before those.
	partlyRead := slices.ContainsFunc(v.series[t], func(s *series) bool { return !s.member.origin.readFromStart() })
	now := v.now
	if v.upToDate {
		now = max(now, v.asked)
	}
	for _, c := range accounts {
		first := c.lowest
		if t.announced {
			first = c.beginning()
		}
		for r := range c.history.Within(max(first-1, c.floor()), c.top()-1) {
			if first == 0 || r.Value.highest > 0 {
				continue
			}
			h := hole{r.First, r.Last, c.passedAt(r.Last), kind}
			switch {
			case v.beforeBacklog(c, h.at):
				continue
			case kind == holeOtherProxy, kind == holeOffline, kind == holeUnannounced:
			case v.growing() && h.at > now-sentWithin:
				h.kind = holeRecent
			case v.growing() && h.at > now-story.Noticed.Microseconds():
				h.kind = holeLate
			case !c.hasSettled(h.last) && v.brokersExplain(t, span{from: h.at, to: h.at}):
				h.kind = holeBroker
			case kind == holeNotLogged && (h.at > horizon || partlyRead && h.at < v.CompleteSince.UnixMicro()):
				h.kind = holeOutsideLog
			}
			c.addHole(h)
		}
		v.addTail(c, kind)
	}
}

// beginning returns the first offset of the period plus one, or 0. First deliveries ascend, so lower offsets belong to an
// earlier time. But the group has passed those between an earlier delivery and the period's first only with that one.
// That holds only if the logs reach back to the earlier first delivery. Otherwise those between may be older than the logs.
func (c *account) beginning() int64 {
	first := c.lowestNew
	for r := range c.history.Within(max(c.floor(), c.logBegins-1), c.lowestNew-2) {
		if r.Value.highest > 0 {
			first = r.Last + 2
		}
	}
	return first
}

// beginsAtDeletion reports whether the first delivery in the logs is that of the oldest record that a deletion has left.
// A group gets there by falling behind the retention, or by being new.
func (c *account) beginsAtDeletion() bool {
	if !c.broker.HasLag() || c.broker.Log.Start == 0 || c.lowest-1 != c.broker.Log.Start {
		return false
	}
	earlier := c.history.At(0, c.lowest-2)
	return earlier.Value.highest == 0 && earlier.Last == c.lowest-2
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
	case v.offline():
		return holeOffline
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
	told := c.earlier
	if !c.broker.HasLag() || !told.HasLag() {
		return
	}
	if c.laterBegins == c.top()+1 { // they all belong to the time after the period
		c.outrun = true
		return
	}
	conclusive := v.OneProxy || v.wouldBeLogged(c)
	next := c.top()
	if next == 0 {
		next = v.addSettledInPeriod(c, conclusive, kind)
	}
	if passed := told.Passed(); passed > next {
		c.outrun = true
		allNew := told.Log.Arrived != nil && next >= told.Log.End-told.Log.Arrived[age10s]
		switch {
		case allNew && !v.hasLeft(c.topic), v.asked-c.advanced < story.Noticed.Microseconds():
			kind = holeRecent
		case !conclusive:
			kind = holeOutsideLog
		}
		c.addHole(hole{next, passed - 1, v.now, kind})
		next = passed
	}
	// A transaction marker can stay unsettled for good, so one deleted offset proves nothing.
	if told.Deleted > 1 && next < told.Log.Start {
		c.addHole(hole{next, told.Log.Start - 1, v.now, holeDeleted})
		next = told.Log.Start
	}
	kind = holeRecent
	if log := c.broker.Log; v.options.Window > 0 && c.top() > 0 && v.now-c.advanced > lasting && log.Arrived != nil && c.top() < log.End-log.Arrived[age10s] {
		kind = holeLate // the earlier survey of a page is half a minute old
	}
	c.addHole(hole{next, c.broker.Passed() - 1, v.now, kind})
	c.addHole(hole{max(next, c.broker.Passed()), c.broker.Log.End - 1, v.now, holeAhead})
}

// wouldBeLogged reports whether the logs would have the deliveries that a partition had before the brokers were asked.
// They would not if they are older copies.
func (v *view) wouldBeLogged(c *account) bool {
	age := v.asked - v.now
	switch {
	case !c.topic.announced || !v.options.Until.IsZero():
		return false
	case v.growing():
		return v.upToDate && v.now-c.advanced > quietFor
	case v.hasLeft(c.topic):
		return age < historicAfter || slices.ContainsFunc(v.ordered, func(m *member) bool { return m.worksOn(c.topic) && !v.hasEnded(m.origin) })
	}
	return age < collectedWithin && v.now-c.advanced > quietFor
}

// hasLeft reports whether the files show that all their members of a topic have gone.
func (v *view) hasLeft(t *topic) bool {
	return !v.growing() && !slices.ContainsFunc(v.ordered, func(m *member) bool { return m.worksOn(t) && !v.isGone(m) })
}

// addSettledInPeriod is for a partition without a delivery in the logs. It adds the offsets that have arrived in the
// period and are settled all the same, and returns the first of those that the brokers call unsettled.
func (v *view) addSettledInPeriod(c *account, conclusive bool, kind holeKind) (next int64) {
	told := c.earlier
	arrivedSince := func(since int64) int64 {
		first := told.Start
		for i, arrived := range told.Log.Arrived {
			if v.asked-sharelag.Ages[i].Microseconds() > since {
				first = min(first, told.Log.End-arrived)
			}
		}
		return first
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
	return told.Passed()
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
			b.unread += size
		default:
			b.Unknown += size
		}
	}
	return b
}

// unseen returns the finding for the records of a topic that the group has passed without a delivery in the logs.
func (v *view) unseen(t *topic) []Finding {
	f := Finding{Group: t.group.name, Topic: t.title(), Basis: Inferred, Causes: map[Cause]int64{}}
	var since, last, places int64
	notBefore := v.now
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
			last = max(last, h.at)
			notBefore = min(notBefore, c.stillBelowAt(h.first))
			places++
		}
	}
	if f.Records == 0 {
		return nil
	}
	f.span = v.spanOfEvents(t, since, last, places)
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
	if v.brokersExplain(t, f.span) {
		f.Advice = "See broker first. An answer that never reaches its member still counts as a delivery, so the broker may have given these records up."
	} else if v.fellSilentSince(t, notBefore-minute) {
		f.Advice = "A proxy of the group was killed or is silent, so its lines may still be on its disk: ackproxy audit verify counts them. " + f.Advice
	}
	return []Finding{f}
}

// fellSilentSince reports whether the log of one of a topic's proxies breaks off at some time or later.
func (v *view) fellSilentSince(t *topic, since int64) bool {
	return slices.ContainsFunc(v.series[t], func(s *series) bool {
		origin := s.member.origin
		return v.silent(origin) && (!origin.killed || origin.last >= since)
	})
}

// skipped returns a note if the logs begin behind records that a group skips when it is new. Neither they nor the brokers
// tell whether it was new.
func (v *view) skipped(t *topic) []string {
	reset := v.configOf(t)[sharelag.OffsetReset]
	beginsLater := func(m *member) bool {
		return m.worksOn(t) && (!m.origin.read.At(1, 1).Value || m.origin.first < v.from)
	}
	if reset == "" || reset == "earliest" || v.OneProxy || slices.ContainsFunc(v.ordered, beginsLater) {
		return nil
	}
	var records int64
	for _, c := range v.accounts[t] {
		if c.broker.HasLag() && c.lowest > 0 && c.lowest == c.lowestNew {
			records += max(c.lowest-1-c.broker.Log.Start, 0)
		}
	}
	if records == 0 {
		return nil
	}
	return []string{fmt.Sprintf("%s of %s %s before the first delivery to group %s in these logs. If the group was new then, it has skipped them: its %s is %s.",
		count(records, "record"), name(t.title()), verb(records, "is", "are"), name(t.group.name), sharelag.OffsetReset, name(reset))}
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
