package live

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/internal/story"
)

// survey summarises all windows. It is made once a second for all viewers.
type survey struct {
	at     time.Time
	late   int // windows with a lock that is about to expire
	groups groupsView
	locks  []Note // locks that are about to expire
}

type groupsView struct {
	Total   int         `json:"total"`
	Members int         `json:"members"`
	Rows    []groupView `json:"rows"`
}

type groupView struct {
	Group   string       `json:"group"`
	Members int          `json:"members"`
	Held    int64        `json:"held"`
	Worst   []memberView `json:"worst"`
	first   int64
}

type memberView struct {
	N      int    `json:"n"`
	Client string `json:"client_id"`
	Proxy  string `json:"proxy,omitempty"` // if there are several
	Held   int64  `json:"held"`
	Oldest int64  `json:"oldest_ms"`
	Late   bool   `json:"late"`
}

const (
	groupRows  = 8
	memberRows = 3
)

// surveyed returns the survey of the current second.
func (m *model) surveyed(now time.Time) *survey {
	if s := &m.survey; now.Sub(s.at) < 900*time.Millisecond {
		return s
	}
	m.survey = survey{at: now}
	members := m.members.Values()
	for _, by := range members {
		by.holding = holding{}
	}
	for _, w := range m.windows.Values() {
		if m.look(w); lateLock(w.ends, w.lock, now) {
			m.survey.late++
		}
	}
	m.people(members, now)
	return &m.survey
}

// look updates which members hold records of a window, and since when.
func (m *model) look(w *window) {
	w.ends = 0
	in := m.scope(w)
	for i := range w.runs {
		r := &w.runs[i]
		if r.Result(in).State != story.Acquired {
			continue
		}
		r.to.held += r.records()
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
func lateLock(ends, lock int64, now time.Time) bool {
	return ends > 0 && ends/1000-now.UnixMilli() < lock/5
}

// people summarises members and groups.
func (m *model) people(members []*member, now time.Time) {
	groups := map[string][]*member{}
	for _, by := range members {
		if by.held > 0 || !by.gone && now.UnixMicro()-by.heard < remembered.Microseconds() {
			groups[by.group] = append(groups[by.group], by)
			m.survey.groups.Members++
		}
		if lateLock(by.first, by.lock, now) {
			partition, offset := by.in.partition, by.at
			m.survey.locks = append(m.survey.locks, Note{Kind: "lock_ending", Client: by.client, Records: by.held, Until: by.first / 1000,
				Group: by.group, Topic: by.in.topic, Partition: &partition, Offset: &offset})
		}
	}
	slices.SortFunc(m.survey.locks, func(a, b Note) int { return cmp.Compare(a.Until, b.Until) })
	v := &m.survey.groups
	v.Total, v.Rows = len(groups), make([]groupView, 0, len(groups))
	for name, of := range groups {
		v.Rows = append(v.Rows, m.groupOf(name, of, now))
	}
	if len(v.Rows) > groupRows { // keep those with the oldest locks
		slices.SortFunc(v.Rows, func(a, b groupView) int {
			return cmp.Or(compareLocks(a.first, b.first), strings.Compare(a.Group, b.Group))
		})
		v.Rows = v.Rows[:groupRows]
	}
	slices.SortFunc(v.Rows, func(a, b groupView) int { return strings.Compare(a.Group, b.Group) })
}

func (m *model) groupOf(name string, of []*member, now time.Time) groupView {
	g := groupView{Group: name, Members: len(of)}
	byN := func(a, b *member) int { return cmp.Compare(a.n, b.n) }
	if len(of) > memberRows {
		slices.SortFunc(of, func(a, b *member) int { return cmp.Or(compareLocks(a.first, b.first), byN(a, b)) })
	} else {
		slices.SortFunc(of, byN)
	}
	for i, by := range of {
		g.Held += by.held
		if by.first > 0 && (g.first == 0 || by.first < g.first) {
			g.first = by.first
		}
		if i >= memberRows {
			continue
		}
		v := memberView{N: by.n, Client: by.client, Proxy: m.named(by.proxy), Held: by.held, Late: lateLock(by.first, by.lock, now)}
		if by.first > 0 {
			v.Oldest = max(0, by.lock-(by.first/1000-now.UnixMilli()))
		}
		g.Worst = append(g.Worst, v)
	}
	return g
}

// compareLocks sorts by the end of the lock. Members without a lock come last.
func compareLocks(a, b int64) int {
	return cmp.Compare(uint64(a)-1, uint64(b)-1)
}
