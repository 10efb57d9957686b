package report

import (
	"cmp"
	"fmt"
	"io"
	"slices"

	"github.com/ackproxy/ackproxy/bench/internal/stats"
)

// Budget is a result that a run is for, usually a ratio between two contenders. It may have a goal.
type Budget struct {
	What       string
	Workload   string // empty with Never: all
	Metric     Metric
	Peer       string  // the contender for the numerator
	Against    string  // the contender for the denominator; empty: the figure itself is the result
	Baseline   string  // the workload of the denominator, if it is another one
	AtLeast    float64 // 0: no lower limit
	AtMost     float64 // 0: no upper limit
	Difference bool    // the result is a difference, not a ratio
	Never      bool    // the figure must be 0 in every round
	Secondary  bool    // it only informs, so other ratios get further rounds first
}

// cells returns the cells that the result depends on.
func (b Budget) cells(r *Report) []Cell {
	if b.Never {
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

// goal returns the goal as text, or "-" if there is none.
func (b Budget) goal() string {
	switch {
	case b.Never:
		return "0, always"
	case b.AtLeast != 0:
		return fmt.Sprintf("≥ %.2f", b.AtLeast)
	case b.AtMost != 0:
		return fmt.Sprintf("≤ %.2f", b.AtMost)
	}
	return "-"
}

// judge returns the result, its interval, and the verdict as text.
func (b Budget) judge(r *Report) (figure, interval, verdict string) {
	values := b.values(r)
	switch {
	case b.failed(r):
		return "-", "-", "FAILED"
	case len(values) == 0:
		return "-", "-", "NOT MEASURED"
	}
	median := stats.Median(values)
	figure, interval = number(median, 2), "-"
	met := median >= b.AtLeast && (b.AtMost == 0 || median <= b.AtMost)
	if b.Never {
		sum := stats.Sum(values)
		figure, met = number(sum, 0), sum == 0
	} else if percent := stats.Interval(values); percent >= 0 {
		interval = fmt.Sprintf("±%.0f%%", percent)
	}
	if b.goal() != "-" {
		verdict = map[bool]string{true: "met", false: "MISSED"}[met]
	}
	if !b.Precise(r) {
		verdict += " IMPRECISE"
	}
	return figure, interval, verdict
}

// BudgetTable writes the results with their goals.
func (r *Report) BudgetTable(w io.Writer, all []Budget) {
	rows := [][]string{{"result", "wanted", "measured", "95 % interval", "rounds", ""}}
	for _, b := range all {
		figure, interval, verdict := b.judge(r)
		rows = append(rows, []string{b.What, b.goal(), figure, interval, fmt.Sprint(len(b.values(r))), verdict})
	}
	write(w, rows)
}
