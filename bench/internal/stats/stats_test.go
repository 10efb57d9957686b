package stats

import (
	"math"
	"testing"
)

func near(t *testing.T, what string, got, want, within float64) {
	t.Helper()
	if math.Abs(got-want) > within || math.IsNaN(got) != math.IsNaN(want) {
		t.Errorf("%s: %v, want %v", what, got, want)
	}
}

func TestMedianAndSpread(t *testing.T) {
	near(t, "odd", Median([]float64{9, 1, 5}), 5, 0)
	near(t, "even", Median([]float64{1, 2, 3, 10}), 2.5, 0)
	near(t, "none", Median(nil), math.NaN(), 0)
	near(t, "spread", Spread([]float64{90, 100, 120}), 15, 1e-9)
	near(t, "spread of one", Spread([]float64{1}), math.NaN(), 0)
	near(t, "ratio", Median(Ratios([]float64{2, 8, 7}, []float64{1, 2})), 3, 0)
}

// The ranks are those of the sign test: 1 of 6, 2 of 9, 6 of 20, and 40 of 100.
func TestInterval(t *testing.T) {
	for n, rank := range map[int]float64{0: math.NaN(), 5: math.NaN(), 6: 1, 9: 2, 20: 6, 100: 40} {
		var xs []float64
		for i := range n {
			xs = append(xs, float64(n-i))
		}
		near(t, "interval", Interval(xs), 100-200*rank/float64(n+1), 1e-9)
	}
}
