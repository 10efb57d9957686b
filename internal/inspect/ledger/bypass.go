package ledger

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/inspect/limitlog"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
	"github.com/ackproxy/ackproxy/internal/util/micros"
	"github.com/ackproxy/ackproxy/internal/util/release"
)

// This file finds the members that bypass the proxies. Their partitions' holes cannot pass for aborted or compacted
// records.

const (
	// NewMemberDelay is how long a proxied member may be in no log after its assignment. It covers a heartbeat, ten
	// seconds of empty fetches, and the way of the event.
	NewMemberDelay = 30 * time.Second
	// maxIdleEventGap is the longest time between two events about an idle member.
	maxIdleEventGap = 75 * micros.Second

	maxIdleMembers = 1 << 16
)

// memberSightings is what is known about members apart from their deliveries. Its keys are from memberHash.
type memberSightings struct {
	requestedAt  map[uint64]micros.Time // the latest event about requests that a broker has confirmed
	groups       map[uint64]string      // of the members in requestedAt; a window has none
	overflowedAt micros.Time            // when requestedAt was last cleared for lack of room
	listings     map[uint64]listing     // for the current members with an assignment
	describedAt  map[string]micros.Time // for the groups of the latest snapshot
}

// listing has the times of the snapshots between which a member got its assignment.
type listing struct {
	absentAt micros.Time // 0 if there was no snapshot without the member
	since    micros.Time
}

func memberHash(group, memberID string) uint64 { return sessionHash(group, memberID, 0) }

func (s *memberSightings) recordRequests(group, memberID string, at micros.Time) {
	if len(s.requestedAt) >= maxIdleMembers {
		s.overflowedAt = slices.Max(slices.Collect(maps.Values(s.requestedAt)))
		s.requestedAt = nil
		s.groups = nil
	}
	if s.requestedAt == nil {
		s.requestedAt = map[uint64]micros.Time{}
	}
	key := memberHash(group, memberID)
	s.requestedAt[key] = max(s.requestedAt[key], at)
}

// evictSightingsBefore keeps the listed members, because a proxied member that has stopped fetching is no bypass.
func (l *Ledger) evictSightingsBefore(from micros.Time) {
	isListed := func(key uint64) bool { return l.sightings.listings[key].since > 0 }
	maps.DeleteFunc(l.sightings.requestedAt, func(key uint64, at micros.Time) bool { return at < from && !isListed(key) })
	for _, m := range l.members {
		if isListed(memberHash(m.Group, m.ID)) {
			l.sightings.recordRequests(m.Group, m.ID, from)
		}
	}
}

// RecordAssignedMembers takes the snapshots of the brokers in their order, because no broker says when a member has
// joined. View calls it for its own snapshot.
func (l *Ledger) RecordAssignedMembers(snapshot *sharelag.Snapshot) {
	if snapshot == nil {
		return
	}
	listings := map[uint64]listing{}
	describedAt := map[string]micros.Time{}
	for name, g := range snapshot.Groups {
		describedAt[name] = micros.FromTime(snapshot.At)
		ofNewMember := listing{absentAt: l.sightings.describedAt[name], since: describedAt[name]}
		for _, m := range g.Members {
			if key := memberHash(name, m.ID); len(m.Assigned) > 0 {
				listings[key] = cmp.Or(l.sightings.listings[key], ofNewMember)
			}
		}
	}
	l.sightings.listings = listings
	l.sightings.describedAt = describedAt
}

// membersInNoLog returns the assigned members of a topic that either bypass the proxies or have just joined.
func (v *View) membersInNoLog(t *Topic) []sharelag.Member {
	g := v.BrokerGroup(t)
	if g == nil || !v.wouldLogEachMember(t) {
		return nil
	}

	hasDeliveries := map[string]bool{}
	for _, m := range v.ByGroup[t.Group.Name] {
		hasDeliveries[m.ID] = true
	}
	if hasDeliveries[Others] {
		return nil
	}

	return slices.DeleteFunc(slices.Clone(g.Members), func(m sharelag.Member) bool {
		isLogged := hasDeliveries[m.ID] || v.sightings.requestedAt[memberHash(t.Group.Name, m.ID)] > 0
		mayWorkOnUnreadTopic := v.Options.Topic != "" && len(m.Assigned) > 1
		mayBeLimited := func(l *limitlog.Limit) bool {
			return l.NamesMember(m.ID) || (l.MembersOmitted && l.To >= v.End.Add(-maxIdleEventGap))
		}
		if isLogged || mayWorkOnUnreadTopic {
			return true
		}
		return len(m.Assigned[t.Name]) == 0 || slices.ContainsFunc(v.LimitsByGroup[t.Group.Name], mayBeLimited)
	})
}

// wouldLogEachMember reports whether the events that were read would name each of today's proxied members of a topic.
func (v *View) wouldLogEachMember(t *Topic) bool {
	isRecentFile := !v.isLogStillGrowing() && v.QueriedAt.Sub(v.End) < HistoricAfter
	isAboutThePresent := v.Options.Until.IsZero() && (v.upToDate || isRecentFile || v.hasIdleProxy(t))
	recently := v.End.Add(-maxIdleEventGap)
	readSince := max(v.From, v.sightings.overflowedAt, micros.FromTime(v.CompleteSince))
	if !isAboutThePresent || v.Unread != "" || readSince > recently {
		return false
	}

	for _, s := range v.Streams {
		if s.release.Lacks(release.FetchEvents) && !s.logsFetches && !v.hasEnded(s) {
			return false
		}
	}

	mayHideMember := func(gap coverage.Gap) bool {
		isRecent := gap.To.IsZero() || micros.FromTime(gap.To) >= recently
		groups := v.GroupsAffectedBy(gap)
		return isRecent && (groups == nil || slices.Contains(groups, t.Group.Name))
	}
	for _, gaps := range v.GapsByProxy {
		if slices.ContainsFunc(gaps, mayHideMember) {
			return false
		}
	}
	return true
}

// bypassedPartitions returns the partitions of the members that have stayed out of the logs for too long to be new,
// each with the earliest time at which the bypass can have begun.
func (v *View) bypassedPartitions(t *Topic) map[int32]micros.Time {
	members := v.membersInNoLog(t)
	if len(members) == 0 {
		return nil
	}

	observedUntil := micros.FromTime(v.Brokers.At)
	if v.hasRunningProxy() && !v.haveAllMembersLeft(t) { // otherwise the log need not grow
		observedUntil = min(observedUntil, v.End)
	}

	partitions := map[int32]micros.Time{}
	for _, m := range members {
		listed := v.sightings.listings[memberHash(t.Group.Name, m.ID)]
		delay := NewMemberDelay
		mayHaveHeldBack := func(l *limitlog.Limit) bool { return l.Withholds() && l.To >= listed.since }
		if slices.ContainsFunc(v.LimitsByGroup[t.Group.Name], mayHaveHeldBack) {
			delay = limitlog.MaxRepeatInterval // only the next event about the limit names a new member
		}
		if !v.haveFilesEnded() && observedUntil.Sub(listed.since) < micros.FromDuration(delay) {
			continue
		}

		joined := max(listed.absentAt, v.earliestBypass(t))
		for _, partition := range m.Assigned[t.Name] {
			if begin, ok := partitions[partition]; !ok || joined < begin {
				partitions[partition] = joined
			}
		}
	}
	return partitions
}

func (v *View) hasRunningProxy() bool {
	isRunning := func(s *Stream) bool { return !v.hasEnded(s) }
	return slices.ContainsFunc(slices.Collect(maps.Values(v.Streams)), isRunning)
}

// haveFilesEnded reports whether the logs are files of proxies that have all stopped. No member can still show up
// there.
func (v *View) haveFilesEnded() bool {
	return !v.isLogStillGrowing() && len(v.Streams) > 0 && !v.hasRunningProxy()
}

// earliestBypass returns the time before which today's members say nothing about a topic, or 0. If all members of some
// files have left, today's members may be their successors.
func (v *View) earliestBypass(t *Topic) micros.Time {
	if v.haveAllMembersLeft(t) {
		return v.End
	}
	return 0
}

// mayHaveBypass reports whether holes are excused only because a member that is in no log may be new.
func (v *View) mayHaveBypass() bool {
	isFileStale := !v.isLogStillGrowing() && v.QueriedAt.Sub(v.End) > maxIdleEventGap
	for t, accounts := range v.Accounts {
		// A second look shows nothing new if the files have ended, or if their proxies have died with their members.
		if v.haveFilesEnded() || (isFileStale && !v.haveAllMembersLeft(t)) {
			continue
		}

		since := v.earliestBypass(t)
		isExcused := func(h unloggedRange) bool { return h.Kind == HoleMaybeEmpty && h.At >= since }
		hasExcusedHole := func(account *Account) bool { return slices.ContainsFunc(account.Holes, isExcused) }
		if slices.ContainsFunc(accounts, hasExcusedHole) && len(v.membersInNoLog(t)) > 0 {
			return true
		}
	}
	return false
}

// MayHaveBypass reports whether another look after NewMemberDelay could find a bypass. It spares the View if each
// listed member has had a delivery or a fetch.
func (l *Ledger) MayHaveBypass(facts ExternalFacts) (mayHaveBypass bool) {
	l.RecordAssignedMembers(facts.Brokers)
	unlogged := maps.Clone(l.sightings.listings)
	for _, m := range l.members {
		delete(unlogged, memberHash(m.Group, m.ID))
	}
	maps.DeleteFunc(unlogged, func(key uint64, _ listing) bool { return l.sightings.requestedAt[key] > 0 })
	if len(unlogged) > 0 {
		l.Isolate(facts, func(FailedGroups) { mayHaveBypass = l.View(facts).mayHaveBypass() })
	}
	return mayHaveBypass
}
