package report

import (
	"cmp"
	"fmt"
	"io"
	"slices"

	"github.com/ackproxy/ackproxy/bench/internal/stats"
)

// Budget is a result that a run is for, usually a ratio between two contenders.
type Budget struct {
	What       string
	Workload   string // empty with Total: all
	Metric     Metric
	Peer       string // the contender for the numerator
	Against    string // the contender for the denominator; empty: the figure itself is the result
	Baseline   string // the workload of the denominator, if it is another one
	Difference bool   // the result is a difference, not a ratio
	Total      bool   // the result is the sum of all rounds and workloads
	Secondary  bool   // it only informs, so other ratios get further rounds first
}

// cells returns the cells that the result depends on.
func (b Budget) cells(r *Report) []Cell {
	if b.Total {
		return slices.DeleteFunc(slices.Clone(r.Cells), func(c Cell) bool { return c.Peer != b.Peer })
	}
	if b.Against == "" {
		return []Cell{r.find(b.Peer, b.Workload)}
	}
	return []Cell{r.find(b.Peer, b.Workload), r.find(b.Against, cmp.Or(b.Baseline, b.Workload))}
}

func (b Budget) failed(r *Report) bool {
	return slices.ContainsFunc(b.cells(r), func(c Cell) bool { return len(c.Errors) > 0 })
}

// values returns the result of each round that has all its contenders. It returns nil if one of them has failed.
func (b Budget) values(r *Report) (all []float64) {
	if b.failed(r) {
		return nil
	}
	cells := b.cells(r)
	if b.Against == "" {
		for _, c := range cells {
			all = append(all, c.Figures[b.Metric]...)
		}
		return all
	}
	above, below := cells[0], cells[1]
	for i, round := range above.Rounds {
		j := slices.Index(below.Rounds, round)
		switch {
		case j < 0:
		case b.Difference:
			all = append(all, above.Figures[b.Metric][i]-below.Figures[b.Metric][j])
		default:
			all = append(all, above.Figures[b.Metric][i]/below.Figures[b.Metric][j])
		}
	}
	return all
}

// Precise reports whether the 95 % interval of a ratio is within ±10 %. It is also true if there is no ratio.
func (b Budget) Precise(r *Report) bool {
	values := b.values(r)
	return b.Against == "" || b.Difference || len(values) == 0 || stats.Interval(values) <= 10
}

// describe returns the result, its interval, and why the result is missing or unreliable, as text.
func (b Budget) describe(r *Report) (figure, interval, remark string) {
	values := b.values(r)
	switch {
	case b.failed(r):
		return "-", "-", "FAILED"
	case len(values) == 0:
		return "-", "-", "NOT MEASURED"
	case b.Total:
		return number(stats.Sum(values), 0), "-", ""
	}

	interval = "-"
	if percent := stats.Interval(values); percent >= 0 {
		interval = fmt.Sprintf("±%.0f%%", percent)
	}
	if !b.Precise(r) {
		remark = "IMPRECISE"
	}
	return number(stats.Median(values), 2), interval, remark
}

// BudgetTable writes the results.
func (r *Report) BudgetTable(w io.Writer, all []Budget) {
	rows := [][]string{{"result", "measured", "95 % interval", "rounds", ""}}
	for _, b := range all {
		figure, interval, remark := b.describe(r)
		rows = append(rows, []string{b.What, figure, interval, fmt.Sprint(len(b.values(r))), remark})
	}
	write(w, rows)
}
