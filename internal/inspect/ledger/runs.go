package ledger

import (
	"cmp"
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/coverage"
	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// This file relates the runs of a proxy to each other. A kill is reported only by a next run that finds the disk or the
// file, so a run without a stop may be dead although no event says so.

// neighbouringRuns has the runs of the same proxy before and after a run. Either may be nil.
type neighbouringRuns struct{ previous, next *Stream }

// findNeighbouringRuns leaves out runs that overlap in time, because those are two proxies with one name.
func (l *ledgerState) findNeighbouringRuns() map[*Stream]neighbouringRuns {
	byProxy := map[string][]*Stream{}
	for _, s := range l.Streams {
		if s.Last > 0 && !coverage.IsOfPlugin(s.ID) {
			byProxy[coverage.ProxyOf(s.ID)] = append(byProxy[coverage.ProxyOf(s.ID)], s)
		}
	}

	all := map[*Stream]neighbouringRuns{}
	for _, runs := range byProxy {
		slices.SortFunc(runs, func(a, b *Stream) int {
			return cmp.Or(cmp.Compare(a.Last, b.Last), cmp.Compare(a.ID, b.ID))
		})
		for i, next := range runs[1:] {
			if run := runs[i]; run.Last < next.startedAt {
				all[run] = neighbouringRuns{previous: all[run].previous, next: next}
				all[next] = neighbouringRuns{previous: run}
			}
		}
	}
	return all
}

// openRun is a run of which no event reports a stop or a kill.
type openRun struct {
	lastEventAt micros.Time
	hasMember   bool // of the group
	isReplaced  bool
}

// openRunsByGroup returns the open runs that have served each group.
func (v *View) openRunsByGroup() map[string][]openRun {
	type runInGroup struct {
		run   *Stream
		group string
	}

	hasMember := map[runInGroup]bool{}
	for _, m := range v.Members {
		if !v.IsGone(m) {
			hasMember[runInGroup{run: m.Origin, group: m.Group}] = true
		}
	}

	all := map[string][]openRun{}
	for _, s := range v.Streams {
		if s.Stopped || s.Killed || s.killedLater {
			continue
		}
		for _, groups := range []groupTimes{s.served, s.waited} {
			for group := range groups {
				all[group] = append(all[group], openRun{
					lastEventAt: s.Last,
					hasMember:   hasMember[runInGroup{run: s, group: group}],
					isReplaced:  v.neighbours[s].next != nil,
				})
			}
		}
	}
	return all
}

// mayRunHaveDiedSince reports whether a proxy of a topic's group may have lost its last events after a time.
func (v *View) mayRunHaveDiedSince(t *Topic, since micros.Time) bool {
	return slices.ContainsFunc(v.openRuns[t.Group.Name], func(run openRun) bool {
		// A run with a member logs its fetches, if nothing else.
		nextEventBy := run.lastEventAt.Add(maxIdleEventGap)
		isSilent := run.hasMember && (run.lastEventAt < since.Add(noticeDelay) || nextEventBy < v.End)
		return nextEventBy >= since && (run.isReplaced || isSilent)
	})
}

func (l *ledgerState) groupRunsByProxy() map[string][]*Stream {
	all := map[string][]*Stream{}
	for _, s := range l.Streams {
		proxy := coverage.ProxyOf(s.ID)
		all[proxy] = append(all[proxy], s)
	}
	return all
}
