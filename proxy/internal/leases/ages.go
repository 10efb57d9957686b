package leases

import (
	"cmp"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/codec"
)

// Age says how long the members of one principal have held their oldest record of a topic in a group.
type Age struct {
	Group   string
	TopicID codec.UUID
	Oldest  time.Duration // since its delivery, which Renews do not change; 0 if nothing is held

	rank int // among the ages of its principal; 0 for the highest
}

// Ages returns an age for each topic that has delivered records over a connection that is still open. The highest age
// of each principal comes first, then the second of each, and so on. So a caller that takes only the first ones lets no
// principal push out another.
func (t *Tracker) Ages() []Age {
	var all []Age
	for _, ages := range t.agesByOwner() {
		slices.SortFunc(ages, func(a, b Age) int { return cmp.Compare(b.Oldest, a.Oldest) })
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
		oldest := map[key]time.Duration{}
		for _, h := range o.partitions.Keys() {
			of := key{h.member.group, h.partition.Topic}
			oldest[of] = max(oldest[of], h.age(now))
		}
		var ages []Age
		for of, age := range oldest {
			ages = append(ages, Age{Group: of.group, TopicID: of.topic, Oldest: age})
		}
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
