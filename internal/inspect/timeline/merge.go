package timeline

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
)

const (
	// maxUnmergedRows of deliveries or hold times are shown one by one, and no section has more than maxRows.
	maxUnmergedRows, maxRows = 6, 8
	// Counts differ from this ratio on, if that is beyond so many standard deviations of chance.
	countRatio, deviations = 1.5, 3
	// Times and gauges differ from this ratio on, after a margin was added to both. A single column must differ by its
	// square.
	timeRatio, timeMargin = 2.5, 20
)

// Merged returns a copy in which rows that look alike are one, so that the odd one stands out.
func (s *Series) Merged() *Series {
	merged := *s
	merged.Rows = []Row{}
	all := map[string][]Subject{}
	for _, r := range s.Rows {
		if r.measure == Delivered || r.measure == MedianResponse || r.measure == Arrived {
			all[r.By] = append(all[r.By], r.subjects...)
		}
	}

	for rest := s.Rows; len(rest) > 0; {
		first := rest[0]
		n := 1
		inSameSection := func(r *Row) bool {
			return r.measure == first.measure && r.Detail == first.Detail && r.By == first.By
		}

		for n < len(rest) && inSameSection(&rest[n]) {
			n++
		}

		section := rest[:n]
		rest = rest[n:]
		if first.measure == Lock && areNonZeroValuesEqual(first.Values) {
			continue
		}

		detailed := first.measure == Delivered || (first.measure == MedianHold && first.By == ByPod)
		if n > maxUnmergedRows || !detailed {
			section = mergeSimilarRows(section)
		}

		isSingleSummary := !detailed && len(section) == 1
		coversAllSubjects := isSingleSummary && all[first.By] != nil &&
			countDistinctSubjects(section[0].subjects) == countDistinctSubjects(
				slices.Concat(all[first.By], section[0].subjects))
		if coversAllSubjects {
			last := len(merged.Rows) - 1
			if last >= 0 && merged.Rows[last].measure == first.measure && merged.Rows[last].Detail == first.Detail {
				continue // the rows by pod have the same records
			}
			section[0].Label = ""
		}

		merged.Rows = append(merged.Rows, section...)
	}

	return &merged
}

func areNonZeroValuesEqual(values []*int64) bool {
	values = slices.DeleteFunc(slices.Clone(values), func(n *int64) bool { return valueOrZero(n) == 0 })
	return !slices.ContainsFunc(values, func(n *int64) bool { return *n != *values[0] })
}

// countDistinctSubjects counts subjects. A partition is the same under each leader.
func countDistinctSubjects(subjects []Subject) int {
	set := map[Subject]bool{}
	for _, s := range subjects {
		if s.By == ByPartition {
			s.Broker = 0
		}
		set[s] = true
	}
	return len(set)
}

// mergeSimilarRows joins the rows that are like the typical one. Then it takes the oddest of the rest, with those like
// it.
func mergeSimilarRows(section []Row) (merged []Row) {
	var total, events int64
	for _, r := range section {
		events += r.events
		for _, n := range r.Values {
			total += valueOrZero(n)
		}
	}

	eventSize := max(float64(total)/float64(events), 1)
	typical := combineByColumn(section, medianOf)
	oddness := map[string]float64{}
	for _, r := range section {
		oddness[r.Label] = rowDistance(&r, &typical, eventSize)
	}

	for model := typical; len(section) > 0; {
		var alike, rest []Row
		for _, r := range section {
			if rowDistance(&r, &model, eventSize) == 0 {
				alike = append(alike, r)
			} else {
				rest = append(rest, r)
			}
		}

		if len(merged) == maxRows-1 && len(section) > 1 {
			others := mergeRows(section)
			others.Label = fmt.Sprintf("%d others (mixed)", len(section))
			return append(merged, others)
		}
		if len(alike) > 0 {
			merged = append(merged, mergeRows(alike))
		}

		section = rest
		if len(rest) > 0 {
			model = slices.MaxFunc(rest, func(a, b Row) int { return cmp.Compare(oddness[a.Label], oddness[b.Label]) })
		}
	}

	slices.SortStableFunc(merged, func(a, b Row) int { return cmp.Compare(a.Label, b.Label) })
	return merged
}

// rowDistance returns 0 for rows that look alike. Counts are compared over every run of columns, so that a small
// difference that lasts shows, too. They vary more by chance if each event has many records.
func rowDistance(a, b *Row, eventSize float64) (d float64) {
	for i := range a.Values {
		if a.measure.aggregate != aggregateSum {
			ratio := math.Abs(
				math.Log(float64(valueOrZero(a.Values[i])+timeMargin) / float64(valueOrZero(b.Values[i])+timeMargin)))
			isComparable := (a.Values[i] != nil && b.Values[i] != nil) || a.measure.aggregate == aggregateGauge
			if isComparable && ratio > math.Log(timeRatio) {
				d += ratio
			}
			continue
		}

		size := eventSize
		if a.measure == Arrived || a.measure == Lag { // one event has a whole column
			size = 4
		}

		var x, y float64
		for j := i; j < len(a.Values); j++ {
			x += float64(valueOrZero(a.Values[j]))
			y += float64(valueOrZero(b.Values[j]))
			if z := math.Abs(x-y) / math.Sqrt((x+y)*size); z > deviations && max(x, y) > countRatio*min(x, y) {
				d = max(d, z)
			}
		}
	}

	if d < 2*math.Log(timeRatio) {
		return 0
	}
	return d
}

func medianOf(values []int64) int64 {
	slices.Sort(values)
	return values[(len(values)-1)/2]
}

func sumOf(values []int64) (n int64) {
	for _, v := range values {
		n += v
	}
	return n
}

// combineByColumn returns a row with a function of each column.
func combineByColumn(rows []Row, reduce func([]int64) int64) Row {
	combined := rows[0]
	combined.Values = make([]*int64, len(rows[0].Values))
	for i := range combined.Values {
		var values []int64
		recorded := false
		for _, r := range rows {
			recorded = recorded || r.Values[i] != nil
			if r.Values[i] != nil || r.measure.aggregate < aggregateMedian {
				values = append(values, valueOrZero(r.Values[i]))
			}
		}
		if recorded {
			combined.Values[i] = new(reduce(values))
		}
	}

	return combined
}

// mergeRows adds up counts. The records in flight have a limit for each partition, so the fullest one counts.
func mergeRows(rows []Row) Row {
	by := [...]func([]int64) int64{
		aggregateSum:    sumOf,
		aggregateMedian: medianOf,
		aggregateMax:    slices.Max[[]int64],
		aggregateGauge:  slices.Max[[]int64],
	}

	joined := combineByColumn(rows, by[rows[0].measure.aggregate])
	joined.subjects = nil
	var labels []string
	first := rows[0].subjects[0]
	oneBroker := first.By == ByPartition && first.Broker >= 0

	for _, r := range rows {
		joined.subjects = append(joined.subjects, r.subjects...)
		oneBroker = oneBroker && r.subjects[0].Broker == first.Broker
		labels = append(labels, r.Label)
	}
	if first.Topic != "" {
		labels = partitionLabels(rows)
	}

	const longestList = 32
	labels = slices.Compact(labels)
	joined.Label = strings.Join(labels, " + ")
	if len(labels) > 1 && len(joined.Label) > longestList {
		joined.Label = fmt.Sprintf("%s + %d more", labels[0], len(labels)-1)
	}
	if oneBroker {
		joined.Label += fmt.Sprintf(" (broker %d)", first.Broker)
	}
	return joined
}

// partitionLabels returns a label for each topic of some rows, as in "orders/0,3".
func partitionLabels(rows []Row) (labels []string) {
	const maxListed = 8
	for len(rows) > 0 {
		var numbers []string
		first := rows[0]
		for ; len(rows) > 0 && rows[0].subjects[0].Topic == first.subjects[0].Topic; rows = rows[1:] {
			numbers = append(numbers, fmt.Sprint(rows[0].subjects[0].Partition))
		}

		numbers = slices.Compact(numbers)
		if len(numbers) > maxListed {
			labels = append(labels, fmt.Sprintf("%s (%d partitions)", first.topicName, len(numbers)))
		} else {
			labels = append(labels, first.topicName+"/"+strings.Join(numbers, ","))
		}
	}
	return labels
}
