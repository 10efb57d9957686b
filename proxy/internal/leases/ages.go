package leases

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/codec"
)

// Age says how long the members of one principal have held their oldest record of a topic in a group.
type Age struct {
	Group   string
	TopicID codec.UUID
	Oldest  time.Duration // since its delivery, which Renews do not change; 0 if nothing is held
	// Unanswered is the longest time since a lock has expired, of the members that have acknowledged nothing since.
	Unanswered time.Duration
	// Absent is the time since a member closed a connection with unacknowledged records, if it has sent only heartbeats
	// since.
	Absent time.Duration

	rank int // among the ages of its principal; 0 for the highest
}

func (a *Age) maxDuration() time.Duration { return max(a.Oldest, a.Unanswered, a.Absent) }

// Ages returns an age for each topic that has delivered records over a connection that is still open, and for each
// absent member. The highest age of each principal comes first, then the second of each, and so on. So a caller that
// takes only the first ones lets no principal push out another.
func (t *Tracker) Ages() []Age {
	byPrincipal := t.absent.agesByPrincipal(t.now())
	for _, o := range t.allOwners() {
		byPrincipal[o.name] = append(byPrincipal[o.name], t.agesForOwner(o)...)
	}

	var all []Age
	for _, ages := range byPrincipal {
		slices.SortFunc(ages, func(a, b Age) int { return cmp.Compare(b.maxDuration(), a.maxDuration()) })
		for i := range ages {
			ages[i].rank = i
		}
		all = append(all, ages...)
	}

	slices.SortStableFunc(all, func(a, b Age) int { return cmp.Compare(a.rank, b.rank) })
	return all
}

// agesForOwner returns the ages of one owner.
func (t *Tracker) agesForOwner(o *leaseOwner) []Age {
	type key struct {
		group string
		topic codec.UUID
	}

	type expiry struct {
		key
		member memberKey
		at     time.Time
	}

	now := t.now()
	byTopic := map[key]Age{}
	lastAckAt := map[memberKey]time.Time{} // a member has a connection to each broker
	var expiries []expiry
	t.forEachPartitionOfOwner(o, func(leases *partitionLeases) {
		groupTopic := key{group: leases.member.group, topic: leases.partition.Topic}
		byTopic[groupTopic] = Age{
			Group:   groupTopic.group,
			TopicID: groupTopic.topic,
			Oldest:  max(byTopic[groupTopic].Oldest, leases.oldestLeaseAge(now)),
		}

		if leases.member.lastAckAt.After(lastAckAt[leases.member.memberKey]) {
			lastAckAt[leases.member.memberKey] = leases.member.lastAckAt
		}
		if leases.firstExpiredAt.After(leases.member.lastAckAt) {
			expiries = append(expiries, expiry{
				key:    groupTopic,
				member: leases.member.memberKey,
				at:     leases.firstExpiredAt,
			})
		}
	})

	for _, e := range expiries {
		if e.at.After(lastAckAt[e.member]) {
			age := byTopic[e.key]
			age.Unanswered = max(age.Unanswered, now.Sub(e.at))
			byTopic[e.key] = age
		}
	}
	return slices.Collect(maps.Values(byTopic))
}

// oldestLeaseAge returns how long the oldest span that is still locked has been held.
func (leases *partitionLeases) oldestLeaseAge(now time.Time) time.Duration {
	var oldest time.Duration
	for i := range leases.spans {
		if s := &leases.spans[i]; s.isLockedAt(now) {
			oldest = max(oldest, now.Sub(s.acquiredAt))
		}
	}
	return oldest
}

// recordLockExpiry records the end of a lock that the sweep is about to report, unless an earlier one is still
// unanswered.
func (leases *partitionLeases) recordLockExpiry(now time.Time) {
	for i := range leases.spans {
		s := &leases.spans[i]
		if s.isDueToLapse(now) && !s.void && !leases.firstExpiredAt.After(leases.member.lastAckAt) {
			leases.firstExpiredAt = s.lockedUntil
		}
	}
}
