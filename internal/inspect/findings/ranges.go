package findings

import (
	"iter"
	"math"
	"slices"
	"sort"
)

// maxOffset is the highest offset that the package looks at, so that last+1 cannot overflow.
const maxOffset = math.MaxInt64 - 1

// chunkRuns is the most runs in a chunk, which bounds the cost of an edit in the middle.
const chunkRuns = 256

// run gives the numbers first to last, both included, a value.
type run[V comparable] struct {
	first, last int64
	value       V
}

func (r run[V]) size() int64 { return r.last - r.first + 1 }

// rangeMap maps numbers to values. Neighbours with equal values share a run, and the zero value takes no room.
type rangeMap[V comparable] struct {
	chunks [][]run[V] // none is empty; the runs ascend and do not overlap
	runs   int
}

// locate returns the place of the first run that ends at n or later. If there is none, that is the end of the last
// chunk. The map must not be empty.
func (m *rangeMap[V]) locate(n int64) (chunk, index int) {
	chunk = sort.Search(len(m.chunks)-1, func(i int) bool {
		runs := m.chunks[i]
		return runs[len(runs)-1].last >= n
	})
	runs := m.chunks[chunk]
	return chunk, sort.Search(len(runs), func(i int) bool { return runs[i].last >= n })
}

// at returns the value of first, and how far it stays the same, up to last.
func (m *rangeMap[V]) at(first, last int64) run[V] {
	found := run[V]{first: first, last: last}
	if len(m.chunks) == 0 {
		return found
	}
	chunk, index := m.locate(first)
	if index == len(m.chunks[chunk]) {
		return found
	}
	next := m.chunks[chunk][index]
	if next.first > first {
		found.last = min(last, next.first-1)
		return found
	}
	found.last = min(last, next.last)
	found.value = next.value
	return found
}

// within yields the runs from first to last, those with the zero value included. The loop may change the run that it
// has got.
func (m *rangeMap[V]) within(first, last int64) iter.Seq[run[V]] {
	return func(yield func(run[V]) bool) {
		for first <= last {
			r := m.at(first, last)
			if !yield(r) {
				return
			}
			first = r.last + 1
		}
	}
}

// all yields the runs that have a value, in ascending order.
func (m *rangeMap[V]) all() iter.Seq[run[V]] {
	return func(yield func(run[V]) bool) {
		for _, runs := range m.chunks {
			for _, r := range runs {
				if !yield(r) {
					return
				}
			}
		}
	}
}

// set gives a range a value that is not zero. It returns by how many runs the map has grown.
func (m *rangeMap[V]) set(first, last int64, value V) (grown int) {
	before := m.runs
	for old := range m.within(first, last) {
		if old.value != value {
			m.replace(run[V]{old.first, old.last, value})
		}
	}
	return m.runs - before
}

// replace stores a run that lies within one run of the map, or between two.
func (m *rangeMap[V]) replace(r run[V]) {
	if len(m.chunks) == 0 {
		m.chunks = [][]run[V]{{r}}
		m.runs = 1
		return
	}
	chunk, index := m.locate(r.first)
	runs := m.chunks[chunk]
	end := index
	var buffer [3]run[V]
	with := append(buffer[:0], r)
	if index < len(runs) && runs[index].first <= r.first {
		old := runs[index]
		end++
		if old.first < r.first {
			with = append(buffer[:0], run[V]{old.first, r.first - 1, old.value}, r)
		}
		if old.last > r.last {
			with = append(with, run[V]{r.last + 1, old.last, old.value})
		}
	}
	m.chunks[chunk] = slices.Replace(runs, index, end, with...)
	m.runs += len(with) - (end - index)
	if len(m.chunks[chunk]) > chunkRuns {
		m.split(chunk)
	}
	m.joinAt(r.last + 1)
	m.joinAt(r.first)
}

// split halves a chunk. Both halves are copied, so that neither keeps room that it may never use.
func (m *rangeMap[V]) split(chunk int) {
	runs := m.chunks[chunk]
	half := len(runs) / 2
	m.chunks[chunk] = slices.Clone(runs[:half])
	m.chunks = slices.Insert(m.chunks, chunk+1, slices.Clone(runs[half:]))
}

// joinAt joins the run that ends before n with the one that begins at n, if their values are equal.
func (m *rangeMap[V]) joinAt(n int64) {
	chunk, index := m.locate(n - 1)
	if index == len(m.chunks[chunk]) {
		return
	}
	left := &m.chunks[chunk][index]
	index++
	if index == len(m.chunks[chunk]) {
		chunk++
		index = 0
	}
	if left.last != n-1 || chunk == len(m.chunks) {
		return
	}
	right := m.chunks[chunk][index]
	if right.first != n || right.value != left.value {
		return
	}
	left.last = right.last
	m.runs--
	runs := slices.Delete(m.chunks[chunk], index, index+1)
	switch {
	case len(runs) == 0:
		m.chunks = slices.Delete(m.chunks, chunk, chunk+1)
	case cap(runs) > 16 && len(runs) < cap(runs)/4:
		m.chunks[chunk] = slices.Clone(runs)
	default:
		m.chunks[chunk] = runs
	}
}

// dropLowerHalf forgets half of the runs.
func (m *rangeMap[V]) dropLowerHalf() {
	for drop := m.runs / 2; drop > 0; {
		runs := m.chunks[0]
		n := min(drop, len(runs))
		drop -= n
		m.runs -= n
		if n < len(runs) {
			m.chunks[0] = slices.Clone(runs[n:])
			break
		}
		m.chunks[0] = nil
		m.chunks = m.chunks[1:]
	}
}
