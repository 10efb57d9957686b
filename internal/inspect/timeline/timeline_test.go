package timeline

import (
	"fmt"
	"testing"
	"unique"

	"github.com/ackproxy/ackproxy/internal/util/micros"
)

const start = micros.Time(1_800_000_017 * micros.Second)

func TestAnyPeriodHasAboutADozenColumns(t *testing.T) {
	for length := 10 * micros.Second; length < 400*86400*micros.Second; length += length / 7 {
		r, key := New(new(Budget), 0), Key{Measure: Accepted, Of: Group}
		for i := range int64(101) {
			r.Add(key, start.Add(length/100*micros.Duration(i*37%101)), 1)
		}

		table, _ := r.Columns(0, start.Add(length))
		s := table.Series(nil)
		var sum int64
		for _, n := range s.Rows[0].Values {
			sum += valueOrZero(n)
		}

		if len(s.Columns) < 6 || len(s.Columns) > maxColumns || sum != 101 || len(r.rows[key].cells) > 36 {
			t.Errorf("%d s: got %d columns with %d events, from %d cells; want 6 to 14 columns, 101 events, at most 36 cells",
				int64(length/micros.Second), len(s.Columns), sum, len(r.rows[key].cells))
		}
	}
}

func TestRowsBeyondTheBudgetKeepTheirSum(t *testing.T) {
	r := New(&Budget{used: rowLimit - 3}, 0)
	for i := range 100 {
		r.Add(Key{Measure: Errors, Detail: "name", Of: unique.Make(Subject{By: ByPod, Proxy: fmt.Sprint(i)})}, start, 1)
	}
	table, _ := r.Columns(0, start)
	if rows := table.Series(nil).Rows; len(rows) != 4 || *rows[0].Values[0] != 97 || rows[0].Detail != "name" {
		t.Errorf("rows: got %+v, want four, the first with its detail and the sum 97", rows)
	}
}

func TestGaugeSurvivesTheEndOfTheWindow(t *testing.T) {
	r := New(new(Budget), 600*micros.Second)
	r.RaiseGauge(Key{Measure: InFlight, Of: Group}, start, start.Add(900*micros.Second), 7)
	r.EvictBefore(start.Add(400 * micros.Second))
	table, _ := r.Columns(start.Add(400*micros.Second), start.Add(1000*micros.Second))
	if values := table.Series(nil).Rows[0].Values; *values[0] != 7 || *values[len(values)-1] != 0 {
		t.Errorf("gauge: got %d, then %d; want 7, then 0", *values[0], *values[len(values)-1])
	}
}
