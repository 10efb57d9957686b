package live

import (
	"cmp"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// overview summarises all windows. It is made once a second for all viewers.
type overview struct {
	at              time.Time
	expiringByGroup map[string]int // windows with a lock that is about to expire, by group
	groups          []groupView
	locks           []Note // locks that are about to expire
}

// cachedOverview returns the overview of the current second.
func (m *model) cachedOverview(now time.Time) *overview {
	if s := &m.overview; now.Sub(s.at) < 900*time.Millisecond {
		return s
	}

	m.overview = overview{at: now, expiringByGroup: map[string]int{}}
	members := m.members.Values()
	for _, actor := range members {
		actor.holding = holding{}
	}

	for _, w := range m.windows.Values() {
		m.updateHoldings(w)
		if isLockNearExpiry(w.firstLockExpiry, w.lockMs, now) {
			m.overview.expiringByGroup[w.group]++
		}
	}

	m.summarizeMembers(members, now)
	return &m.overview
}

// updateHoldings updates which members hold records of a window, and since when.
func (m *model) updateHoldings(w *partitionWindow) {
	w.firstLockExpiry = 0
	w.oldestHeldSince = 0
	scope := m.storyScope(w)
	for i := range w.ranges {
		r := &w.ranges[i]
		if r.Result(scope).State != story.Acquired {
			continue
		}

		r.holder.held += r.recordCount()
		r.holder.since = ledger.Earliest(r.holder.since, r.Since)
		w.oldestHeldSince = ledger.Earliest(w.oldestHeldSince, r.Since)

		if r.Until == 0 {
			continue
		}
		if w.firstLockExpiry == 0 || r.Until < w.firstLockExpiry {
			w.firstLockExpiry = r.Until
		}
		if h := &r.holder.holding; h.firstLockExpiry == 0 || r.Until < h.firstLockExpiry {
			h.firstLockExpiry, h.lockMs, h.lockWindow, h.lockOffset = r.Until, w.lockMs, w, r.first
		}
	}
}

// isLockNearExpiry reports whether four fifths of a lock have passed.
func isLockNearExpiry(ends micros.Time, lockMs int64, now time.Time) bool {
	return ends > 0 && ends.UnixMilli()-now.UnixMilli() < lockMs/5
}

// summarizeMembers summarises members and groups.
func (m *model) summarizeMembers(members []*member, now time.Time) {
	members = slices.DeleteFunc(members, func(actor *member) bool { return !m.shouldShowMember(actor, now) })
	m.overview.groups = m.groupViews(members, now)
	for _, actor := range members {
		if isLockNearExpiry(actor.firstLockExpiry, actor.lockMs, now) {
			partition := actor.lockWindow.partition
			offset := actor.lockOffset
			m.overview.locks = append(m.overview.locks, Note{
				Kind:      "lock_ending",
				Client:    actor.client,
				Records:   actor.held,
				Until:     actor.firstLockExpiry.UnixMilli(),
				Group:     actor.group,
				Topic:     actor.lockWindow.topic,
				Partition: &partition,
				Offset:    &offset,
			})
		}
	}

	slices.SortFunc(m.overview.locks, func(a, b Note) int { return cmp.Compare(a.Until, b.Until) })
}
