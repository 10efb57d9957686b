// Package stats has statistics for repeated measurements: medians, spread, and whether two sets differ.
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

// MannWhitney returns the two-sided p-value of the Mann-Whitney U test: the probability of such a difference if both
// sets come from the same distribution. The result is exact without ties and with up to 50 values in total. Otherwise
// it uses the normal approximation with corrections. It returns 1 if a set is empty.
func MannWhitney(a, b []float64) float64 {
	n, m := len(a), len(b)
	if n == 0 || m == 0 {
		return 1
	}
	u, ties := statistic(a, b)
	if ties == 0 && n+m <= 50 {
		return exact(u, n, m)
	}
	total := float64(n + m)
	mean := float64(n*m) / 2
	variance := float64(n*m) / 12 * (total + 1 - ties/(total*(total-1)))
	if variance <= 0 {
		return 1
	}
	z := max(math.Abs(u-mean)-.5, 0) / math.Sqrt(variance)
	return math.Erfc(z / math.Sqrt2)
}

// statistic returns the number of pairs in which the value from a is greater, where ties count half. It also returns
// the sum of t³-t over groups of ties.
func statistic(a, b []float64) (u, ties float64) {
	for _, x := range a {
		for _, y := range b {
			switch {
			case x > y:
				u++
			case x == y:
				u += .5
			}
		}
	}
	s := slices.Sorted(slices.Values(slices.Concat(a, b)))
	for i := 0; i < len(s); {
		j := i
		for j < len(s) && s[j] == s[i] {
			j++
		}
		t := float64(j - i)
		ties += t*t*t - t
		i = j
	}
	return u, ties
}

// exact counts all orders of n and m values whose statistic is at least as far from the middle as u.
func exact(u float64, n, m int) float64 {
	// ways[i][s] is the number of orders of i values from a and the values from b so far, with statistic s. Each
	// further value from b adds one for every greater value from a.
	ways := make([][]float64, n+1)
	for i := range ways {
		ways[i] = make([]float64, n*m+1)
	}
	for i := range ways {
		ways[i][0] = 1 // no value from b yet
	}
	for range m {
		for i := 1; i <= n; i++ {
			for s := n * m; s >= 0; s-- {
				v := 0.0
				if s >= i {
					v = ways[i][s-i]
				}
				ways[i][s] = v
			}
			for s := 0; s <= n*m; s++ {
				ways[i][s] += ways[i-1][s]
			}
		}
	}
	low := int(min(u, float64(n*m)-u))
	var tail, all float64
	for s, w := range ways[n] {
		all += w
		if s <= low {
			tail += w
		}
	}
	return min(2*tail/all, 1)
}

// Line fits y = a + b·x by least squares. It returns b and its standard error. Both are 0 for fewer than three points.
func Line(x, y []float64) (slope, stderr float64) {
	n := float64(len(x))
	if len(x) < 3 || len(x) != len(y) {
		return 0, 0
	}
	mx, my := sum(x)/n, sum(y)/n
	var sxx, sxy, res float64
	for i := range x {
		sxx += (x[i] - mx) * (x[i] - mx)
		sxy += (x[i] - mx) * (y[i] - my)
	}
	if sxx == 0 {
		return 0, 0
	}
	slope = sxy / sxx
	for i := range x {
		d := y[i] - my - slope*(x[i]-mx)
		res += d * d
	}
	return slope, math.Sqrt(res / (n - 2) / sxx)
}

// Trend is Line for points at equal distances in time. Deviations from the line often last for several points. The
// points then contain less information, so the standard error is multiplied by √((1+r)/(1−r)). r is the correlation
// between the deviations of neighbouring points, if it is positive (a first-order autoregression).
func Trend(x, y []float64) (slope, stderr float64) {
	slope, stderr = Line(x, y)
	if stderr == 0 {
		return slope, 0
	}
	n := float64(len(x))
	mx, my := sum(x)/n, sum(y)/n
	var before, same, next float64
	for i := range x {
		d := y[i] - my - slope*(x[i]-mx)
		same += d * d
		next += d * before
		before = d
	}
	r := max(next/same, 0) // below 1, because the first and the last deviation have only one neighbour
	return slope, stderr * math.Sqrt((1+r)/(1-r))
}

func sum(xs []float64) (s float64) {
	for _, x := range xs {
		s += x
	}
	return s
}
