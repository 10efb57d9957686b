package live

import (
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/util/micros"
)

const (
	trail = 300     // settled records to keep before the first open one, so that records do not vanish while somebody looks at them
	most  = 1 << 14 // maximum number of records after that; brokers allow fewer in flight
)

// delivery is the latest delivery of some records, with its result. The zero value means that no event mentions the
// records.
type delivery struct {
	story.Latest
	to *member
}

// run is a range of records with the same delivery and state.
type run struct {
	first, last int64
	delivery
}

func (r *run) records() int64 { return r.last - r.first + 1 }

// window is a share partition: the records in flight, and a few before them.
type window struct {
	heard micros.Time // time of its latest event, in microseconds

	id           string
	group, topic string
	topicID      string
	partition    int32
	runs         []run // ascending, without overlaps
	lock         int64 // lock duration in milliseconds
	changed      int64 // number of changes
	recent       recent
	spare        []run
	size         int // events that the ranges retain
	forgotten    forgotten
	facts        *groupFacts
	streams      map[string]bool // that have served the group with the topic
	ends         micros.Time     // when the first lock expires, at the time of the last overview; 0 if nothing is held
	since        micros.Time     // when the oldest held record was delivered, as of the last overview; 0 if nothing is held
}

// edit calls change for each range between two offsets. change returns the new delivery. Unknown offsets come with the zero delivery. If change returns that again, they stay unknown.
func (w *window) edit(first, last int64, change func(run) delivery) {
	i, _ := slices.BinarySearchFunc(w.runs, first, func(r run, at int64) int {
		if r.last < at {
			return -1
		}
		return 1
	})
	i = max(0, i-1) // the neighbours may now be equal
	w.spare = w.spare[:0]
	next := first
	j := i
	for ; j < len(w.runs); j++ {
		r := w.runs[j]
		if r.first > last {
			break
		}
		if r.last < first {
			w.put(r)
			continue
		}
		if r.first < first {
			w.put(run{r.first, first - 1, r.delivery})
		}
		if r.first > next {
			w.put(run{next, r.first - 1, change(run{first: next, last: r.first - 1})})
		}
		in := run{max(r.first, first), min(r.last, last), r.delivery}
		w.put(run{in.first, in.last, change(in)})
		if r.last > last {
			w.put(run{last + 1, r.last, r.delivery})
		}
		next = in.last + 1
	}
	if next <= last {
		w.put(run{next, last, change(run{first: next, last: last})})
	}
	if j < len(w.runs) {
		w.put(w.runs[j])
		j++
	}
	w.size += sizeOf(w.spare) - sizeOf(w.runs[i:j])
	w.runs = slices.Replace(w.runs, i, j, w.spare...)
	w.changed++
}

func sizeOf(runs []run) (n int) {
	for i := range runs {
		n += runs[i].Size()
	}
	return n
}

// put appends a range, and joins it with the previous one if possible.
func (w *window) put(r run) {
	if r.Size() == 0 {
		return
	}
	if n := len(w.spare) - 1; n >= 0 && w.spare[n].last+1 == r.first && w.spare[n].delivery == r.delivery {
		w.spare[n].last = r.last
		return
	}
	w.spare = append(w.spare, r)
}

// bounds returns the first open record and the last delivered one. If no record is open, first is last + 1.
func (w *window) bounds(in *story.Scope) (first, last int64) {
	if len(w.runs) == 0 {
		return 0, -1
	}
	last = w.runs[len(w.runs)-1].last
	for i := range w.runs {
		if s := w.runs[i].Result(in).State; s == story.Acquired || s.Waiting() {
			return w.runs[i].first, last
		}
	}
	return last + 1, last
}

// trim drops records far before the first open one.
func (w *window) trim(in *story.Scope) {
	first, last := w.bounds(in)
	from := max(first-trail, last-most)
	for len(w.runs) > 0 && w.runs[0].first < from {
		r := &w.runs[0]
		if r.Result(in).State.Settled() {
			w.forgotten.add(r.first, min(r.last, from-1), r.Changed)
		}
		if r.last >= from {
			r.first = from
			return
		}
		w.size -= r.Size()
		*r, w.runs = run{}, w.runs[1:]
	}
}

// recent counts what happened in the last ten minutes, for each minute.
type recent struct {
	minute int64 // minute of the latest count
	counts [10]tally
}

type tally struct{ Lapsed, Refused, Again int64 }

// at returns the counters for a time.
func (r *recent) at(t time.Time) *tally {
	n := int64(len(r.counts))
	minute := t.Unix() / 60
	for ; r.minute < minute; r.minute++ {
		if minute-r.minute > n {
			r.minute = minute - n
		}
		r.counts[(r.minute+1)%n] = tally{}
	}
	return &r.counts[max(minute, r.minute-n+1)%n]
}

func (r *recent) sum(now time.Time) (all tally) {
	r.at(now)
	for _, c := range r.counts {
		all.Lapsed = all.Lapsed + c.Lapsed
		all.Refused = all.Refused + c.Refused
		all.Again = all.Again + c.Again
	}
	return all
}
