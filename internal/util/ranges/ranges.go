// Package ranges has sets and maps of offsets and sequence numbers, stored as ranges. A range includes both of its
// ends. Start with Map.
package ranges

import (
	"iter"
	"math"
	"slices"
	"sort"
)

// Max is the highest number that a Map takes, so that last+1 cannot overflow.
const Max = math.MaxInt64 - 1

// maxRunsPerChunk is the most runs in a chunk, which bounds the cost of an edit in the middle.
const maxRunsPerChunk = 256

// Run gives the numbers first to last, both included, a value.
type Run[V comparable] struct {
	First, Last int64
	Value       V
}

// Size returns how many numbers the run has.
func (r Run[V]) Size() int64 { return r.Last - r.First + 1 }

// Map maps numbers to values. Neighbours with equal values share a run, and the zero value takes no room.
type Map[V comparable] struct {
	chunks [][]Run[V] // none is empty; the runs ascend and do not overlap
	runs   int
}

// Set is a set of numbers.
type Set = Map[bool]

// Len returns the number of runs, which is what takes memory.
func (m *Map[V]) Len() int { return m.runs }

// findRunAtOrAfter returns the position of the first run that ends at n or later. If there is none, that is the end of
// the last chunk. The map must not be empty.
func (m *Map[V]) findRunAtOrAfter(n int64) (chunk, index int) {
	chunk = sort.Search(len(m.chunks)-1, func(i int) bool {
		runs := m.chunks[i]
		return runs[len(runs)-1].Last >= n
	})
	runs := m.chunks[chunk]
	return chunk, sort.Search(len(runs), func(i int) bool { return runs[i].Last >= n })
}

// At returns the value of first, and how far it stays the same, up to last.
func (m *Map[V]) At(first, last int64) Run[V] {
	found := Run[V]{First: first, Last: last}
	if len(m.chunks) == 0 {
		return found
	}

	chunk, index := m.findRunAtOrAfter(first)
	if index == len(m.chunks[chunk]) {
		return found
	}

	next := m.chunks[chunk][index]
	if next.First > first {
		found.Last = min(last, next.First-1)
		return found
	}

	found.Last = min(last, next.Last)
	found.Value = next.Value
	return found
}

// Within yields the runs from first to last, those with the zero value included. The loop may change the run that it
// has got.
func (m *Map[V]) Within(first, last int64) iter.Seq[Run[V]] {
	return func(yield func(Run[V]) bool) {
		for first <= last {
			r := m.At(first, last)
			if !yield(r) {
				return
			}
			first = r.Last + 1
		}
	}
}

// All yields the runs that have a value, in ascending order.
func (m *Map[V]) All() iter.Seq[Run[V]] {
	return func(yield func(Run[V]) bool) {
		for _, runs := range m.chunks {
			for _, r := range runs {
				if !yield(r) {
					return
				}
			}
		}
	}
}

// Set gives a range a value. The zero value removes the range. Set returns by how many runs the map has grown.
func (m *Map[V]) Set(first, last int64, value V) (grown int) {
	before := m.runs
	for old := range m.Within(first, last) {
		if old.Value != value {
			m.overwriteRun(Run[V]{First: old.First, Last: old.Last, Value: value})
		}
	}
	return m.runs - before
}

// overwriteRun stores a run that lies within one run of the map, or between two.
func (m *Map[V]) overwriteRun(r Run[V]) {
	if len(m.chunks) == 0 {
		m.chunks = [][]Run[V]{{r}}
		m.runs = 1
		return
	}

	chunk, index := m.findRunAtOrAfter(r.First)
	runs := m.chunks[chunk]
	end := index
	var buffer [3]Run[V]
	with := append(buffer[:0], r)
	if index < len(runs) && runs[index].First <= r.First {
		old := runs[index]
		end++
		if old.First < r.First {
			with = append(buffer[:0], Run[V]{First: old.First, Last: r.First - 1, Value: old.Value}, r)
		}
		if old.Last > r.Last {
			with = append(with, Run[V]{First: r.Last + 1, Last: old.Last, Value: old.Value})
		}
	}

	m.chunks[chunk] = slices.Replace(runs, index, end, with...)
	m.runs += len(with) - (end - index)
	if len(m.chunks[chunk]) > maxRunsPerChunk {
		m.splitChunk(chunk)
	}

	var zero V
	if r.Value == zero {
		m.removeRun(m.findRunAtOrAfter(r.First))
		return
	}

	m.mergeEqualRunsAt(r.Last + 1)
	m.mergeEqualRunsAt(r.First)
}

// splitChunk halves a chunk. Both halves are copied, so that neither keeps room that it may never use.
func (m *Map[V]) splitChunk(chunk int) {
	runs := m.chunks[chunk]
	half := len(runs) / 2
	m.chunks[chunk] = slices.Clone(runs[:half])
	m.chunks = slices.Insert(m.chunks, chunk+1, slices.Clone(runs[half:]))
}

// mergeEqualRunsAt joins the run that ends before n with the one that begins at n, if their values are equal.
func (m *Map[V]) mergeEqualRunsAt(n int64) {
	chunk, index := m.findRunAtOrAfter(n - 1)
	if index == len(m.chunks[chunk]) {
		return
	}

	left := &m.chunks[chunk][index]
	index++
	if index == len(m.chunks[chunk]) {
		chunk++
		index = 0
	}
	if left.Last != n-1 || chunk == len(m.chunks) {
		return
	}

	right := m.chunks[chunk][index]
	if right.First != n || right.Value != left.Value {
		return
	}

	left.Last = right.Last
	m.removeRun(chunk, index)
}

func (m *Map[V]) removeRun(chunk, index int) {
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

// DropLowerHalf evicts the lower half of the runs. It returns the number after the last evicted one, or 0.
func (m *Map[V]) DropLowerHalf() (keptFrom int64) {
	for drop := m.runs / 2; drop > 0; {
		runs := m.chunks[0]
		n := min(drop, len(runs))
		drop -= n
		m.runs -= n
		keptFrom = runs[n-1].Last + 1
		if n < len(runs) {
			m.chunks[0] = slices.Clone(runs[n:])
			break
		}
		m.chunks[0] = nil
		m.chunks = m.chunks[1:]
	}

	return keptFrom
}
