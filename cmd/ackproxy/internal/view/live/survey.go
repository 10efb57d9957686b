package live

import (
	"cmp"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// survey summarises all windows. It is made once a second for all viewers.
type survey struct {
	at     time.Time
	late   map[string]int // windows with a lock that is about to expire, by group
	groups []groupView
	locks  []Note // locks that are about to expire
}

// surveyed returns the overview of the current second.
func (m *model) surveyed(now time.Time) *survey {
	if s := &m.survey; now.Sub(s.at) < 900*time.Millisecond {
		return s
	}
	m.survey = survey{at: now, late: map[string]int{}}
	members := m.members.Values()
	for _, by := range members {
		by.holding = holding{}
	}
	for _, w := range m.windows.Values() {
		m.look(w)
		if lateLock(w.ends, w.lock, now) {
			m.survey.late[w.group]++
		}
	}
	m.people(members, now)
	return &m.survey
}

// look updates which members hold records of a window, and since when.
func (m *model) look(w *window) {
	w.ends = 0
	w.since = 0
	in := m.scope(w)
	for i := range w.runs {
		r := &w.runs[i]
		if r.Result(in).State != story.Acquired {
			continue
		}
		r.to.held += r.records()
		r.to.since = ledger.Earliest(r.to.since, r.Since)
		w.since = ledger.Earliest(w.since, r.Since)
		if r.Until == 0 {
			continue
		}
		if w.ends == 0 || r.Until < w.ends {
			w.ends = r.Until
		}
		if h := &r.to.holding; h.first == 0 || r.Until < h.first {
			h.first, h.lock, h.in, h.at = r.Until, w.lock, w, r.first
		}
	}
}

// lateLock reports whether four fifths of a lock have passed.
func lateLock(ends micros.Time, lock int64, now time.Time) bool {
	return ends > 0 && ends.UnixMilli()-now.UnixMilli() < lock/5
}

// people summarises members and groups.
func (m *model) people(members []*member, now time.Time) {
	members = slices.DeleteFunc(members, func(by *member) bool { return !m.isPresent(by, now) })
	m.survey.groups = m.groupViews(members, now)
	for _, by := range members {
		if lateLock(by.first, by.lock, now) {
			partition := by.in.partition
			offset := by.at
			m.survey.locks = append(m.survey.locks, Note{Kind: "lock_ending", Client: by.client, Records: by.held, Until: by.first.UnixMilli(),
				Group: by.group, Topic: by.in.topic, Partition: &partition, Offset: &offset})
		}
	}
	slices.SortFunc(m.survey.locks, func(a, b Note) int { return cmp.Compare(a.Until, b.Until) })
}
