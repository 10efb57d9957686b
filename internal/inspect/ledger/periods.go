package ledger

import (
	"cmp"
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/timeline"
	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// periodTotals has what is kept for a topic or a client, and not for each member.
type periodTotals struct {
	start    micros.Time
	Holds    timeline.Histogram
	Accepted []int64 // by delivery count, from 1
	Letters  int64
	actions  map[PolicyAction]*int64
}

// periods has one period for a finite log. With Options.Window it has about ten, so that old ones can be forgotten.
type periods []*periodTotals

func (l *ledgerState) periodWidth() micros.Duration {
	return micros.FromDuration(l.Options.Window) / PeriodsInWindow
}

// PeriodsInWindow is in how many steps a window forgets its totals.
const PeriodsInWindow = 10

func (l *Ledger) getOrAddPeriod(all *periods, at micros.Time) *periodTotals {
	start := micros.Time(0)
	if width := l.periodWidth(); width > 0 {
		start = at.Truncate(width)
	}

	for _, p := range slices.Backward(*all) {
		if p.start == start {
			return p
		}
	}

	const maxPeriods = 16 // a backlog can be much longer than the window
	if len(*all) >= maxPeriods {
		oldest := slices.MinFunc(*all, func(a, b *periodTotals) int { return cmp.Compare(a.start, b.start) })
		*all = slices.DeleteFunc(*all, func(p *periodTotals) bool { return p == oldest })
	}

	*all = append(*all, &periodTotals{start: start})
	return (*all)[len(*all)-1]
}

// Sum adds up all periods.
func (all periods) Sum() (total periodTotals) {
	for _, p := range all {
		total.Holds.Merge(&p.Holds)
		total.Letters += p.Letters
		for i, records := range p.Accepted {
			total.addAccepted(i+1, records)
		}
	}
	return total
}

func (p *periodTotals) addAccepted(deliveryCount int, records int64) {
	for len(p.Accepted) < deliveryCount {
		p.Accepted = append(p.Accepted, 0)
	}
	p.Accepted[deliveryCount-1] += records
}
