// Package stats has statistics for repeated measurements: medians, their spread and their confidence intervals.
package stats

import (
	"math"
	"slices"
)

// Median returns the median of xs, or NaN if xs is empty.
func Median(xs []float64) float64 {
	if len(xs) == 0 {
		return math.NaN()
	}
	s := slices.Sorted(slices.Values(xs))
	m := len(s) / 2
	if len(s)%2 == 1 {
		return s[m]
	}
	return (s[m-1] + s[m]) / 2
}

// Spread returns half of the range of xs, as a percentage of the median. It is the "±" in the tables. It returns NaN
// for fewer than two values.
func Spread(xs []float64) float64 {
	if len(xs) < 2 {
		return math.NaN()
	}
	m := Median(xs)
	if m == 0 {
		return 0
	}
	return (slices.Max(xs) - slices.Min(xs)) / 2 / math.Abs(m) * 100
}

// Interval returns how far the 95 % confidence interval of the median reaches on its longer side, as a percentage of
// the median. It uses order statistics, which assume no distribution. It returns NaN for fewer than 6 values.
func Interval(xs []float64) float64 {
	n, outside := len(xs), -1 // so many values lie beyond each end
	for logP, tail := -float64(n)*math.Ln2, 0.0; ; outside++ {
		if tail += math.Exp(logP); tail > .025 {
			break
		}
		logP += math.Log(float64(n-outside-1) / float64(outside+2))
	}
	if outside < 0 {
		return math.NaN()
	}
	s, m := slices.Sorted(slices.Values(xs)), Median(xs)
	if reach := max(m-s[outside], s[n-1-outside]-m); reach > 0 {
		return reach / math.Abs(m) * 100
	}
	return 0
}

// Ratios returns a / b for each round that both have.
func Ratios(a, b []float64) []float64 {
	var r []float64
	for i := range min(len(a), len(b)) {
		if b[i] != 0 {
			r = append(r, a[i]/b[i])
		}
	}
	return r
}

// Sum returns the sum of xs.
func Sum(xs []float64) (sum float64) {
	for _, x := range xs {
		sum += x
	}
	return sum
}
