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
	// Absent is the time since a member closed a connection with unacknowledged records, if it has sent only heartbeats since.
	Absent time.Duration

	rank int // among the ages of its principal; 0 for the highest
}

func (a *Age) highest() time.Duration { return max(a.Oldest, a.Unanswered, a.Absent) }

// Ages returns an age for each topic that has delivered records over a connection that is still open, and for each absent
// member. The highest age of each principal comes first, then the second of each, and so on. So a caller that takes only the
// first ones lets no principal push out another.
func (t *Tracker) Ages() []Age {
	byPrincipal := t.absent.ages(t.now())
	for _, o := range t.allOwners() {
		byPrincipal[o.name] = append(byPrincipal[o.name], t.agesOf(o)...)
	}
	var all []Age
	for _, ages := range byPrincipal {
		slices.SortFunc(ages, func(a, b Age) int { return cmp.Compare(b.highest(), a.highest()) })
		for i := range ages {
			ages[i].rank = i
		}
		all = append(all, ages...)
	}
	slices.SortStableFunc(all, func(a, b Age) int { return cmp.Compare(a.rank, b.rank) })
	return all
}

// agesOf returns the ages of one owner.
func (t *Tracker) agesOf(o *owner) []Age {
	type key struct {
		group string
		topic codec.UUID
	}
	type expiry struct {
		key
		member name
		at     time.Time
	}
	now := t.now()
	byTopic := map[key]Age{}
	heard := map[name]time.Time{} // a member has a connection to each broker
	var expiries []expiry
	t.visitOwner(o, func(h *holding) {
		of := key{h.member.group, h.partition.Topic}
		byTopic[of] = Age{Group: of.group, TopicID: of.topic, Oldest: max(byTopic[of].Oldest, h.age(now))}
		if h.member.heard.After(heard[h.member.name]) {
			heard[h.member.name] = h.member.heard
		}
		if h.expired.After(h.member.heard) {
			expiries = append(expiries, expiry{of, h.member.name, h.expired})
		}
	})
	for _, e := range expiries {
		if e.at.After(heard[e.member]) {
			age := byTopic[e.key]
			age.Unanswered = max(age.Unanswered, now.Sub(e.at))
			byTopic[e.key] = age
		}
	}
	return slices.Collect(maps.Values(byTopic))
}

// age returns how long the oldest span that is still locked has been held.
func (h *holding) age(now time.Time) time.Duration {
	var oldest time.Duration
	for i := range h.spans {
		if s := &h.spans[i]; s.locked(now) {
			oldest = max(oldest, now.Sub(s.acquired))
		}
	}
	return oldest
}

// noteExpiry notes the end of a lock that the sweep is about to report, unless an earlier one is still unanswered.
func (h *holding) noteExpiry(now time.Time) {
	for i := range h.spans {
		s := &h.spans[i]
		if s.expires(now) && !s.void && !h.expired.After(h.member.heard) {
			h.expired = s.until
		}
	}
}
