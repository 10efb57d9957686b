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

	rank int // among the ages of its principal; 0 for the highest
}

// Ages returns an age for each topic that has delivered records over a connection that is still open. The highest age
// of each principal comes first, then the second of each, and so on. So a caller that takes only the first ones lets no
// principal push out another.
func (t *Tracker) Ages() []Age {
	var all []Age
	for _, ages := range t.agesByOwner() {
		slices.SortFunc(ages, func(a, b Age) int { return cmp.Compare(max(b.Oldest, b.Unanswered), max(a.Oldest, a.Unanswered)) })
		for i := range ages {
			ages[i].rank = i
		}
		all = append(all, ages...)
	}
	slices.SortStableFunc(all, func(a, b Age) int { return cmp.Compare(a.rank, b.rank) })
	return all
}

func (t *Tracker) agesByOwner() [][]Age {
	type key struct {
		group string
		topic codec.UUID
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.now()
	var byOwner [][]Age
	for _, o := range t.owners {
		holdings := o.partitions.Keys()
		heard := map[name]time.Time{} // a member has a connection to each broker
		for _, h := range holdings {
			if h.member.heard.After(heard[h.member.name]) {
				heard[h.member.name] = h.member.heard
			}
		}
		byTopic := map[key]Age{}
		for _, h := range holdings {
			of := key{h.member.group, h.partition.Topic}
			age := byTopic[of]
			age.Group = of.group
			age.TopicID = of.topic
			age.Oldest = max(age.Oldest, h.age(now))
			if h.expired.After(heard[h.member.name]) {
				age.Unanswered = max(age.Unanswered, now.Sub(h.expired))
			}
			byTopic[of] = age
		}
		ages := slices.Collect(maps.Values(byTopic))
		byOwner = append(byOwner, ages)
	}
	return byOwner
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
