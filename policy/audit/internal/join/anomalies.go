package join

import (
	"bytes"
	"slices"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/internal/record"
)

// findings collects the anomalies of one partition, each once.
type findings struct {
	all        []string // the anomalies of the whole request
	start      int      // index of this partition's first anomaly
	deliveries []record.Delivery
	received   record.Time
}

// findAnomalies compares the acknowledgements for a partition with each other, and with the known deliveries.
func (j *Joiner) findAnomalies(e *entry, deliveries []record.Delivery) []string {
	f := findings{all: j.anomalies, start: len(j.anomalies), deliveries: deliveries, received: j.record.Exchange.Received}
	if e.next >= 0 {
		f.add(j.request.repetition(e))
	}
	batches := j.request.entries[e.last].batches
	// A large request shows only offsets with a known delivery. And a member cannot know that a policy has settled its record.
	if j.request.large || slices.ContainsFunc(e.pieces, func(p policy.Piece) bool { return p.AlreadySettled() }) {
		batches = nil
		for i := range e.pieces {
			if !e.pieces[i].AlreadySettled() {
				f.compare(spanOf(&e.pieces[i]))
			}
		}
	}
	for _, b := range batches {
		if b.wellFormed() {
			for span := range b.spans {
				f.compare(span)
			}
		}
	}
	j.anomalies = f.all
	return f.all[f.start:]
}

func (f *findings) compare(s Span) {
	overlapping := Within(f.deliveries, s.First, s.Last)
	if n := len(overlapping); n == 0 || overlapping[0].First > s.First || overlapping[n-1].Last < s.Last {
		f.add(NotHeld)
	}
	for i := range overlapping {
		d := &overlapping[i]
		if i > 0 && overlapping[i-1].Last+1 < d.First {
			f.add(NotHeld)
		}
		if d.Locked && f.received.Sub(d.Acquired) > d.Lock {
			f.add(LateAck)
		}
		if s.Type == policy.Gap && d.Dense {
			f.add(GapOverRecord)
		}
	}
}

func (f *findings) add(anomaly string) {
	if !slices.Contains(f.all[f.start:], anomaly) {
		f.all = append(f.all, anomaly)
	}
}

// repetition returns the anomaly for a partition that the request names more than once. Entries conflict if an earlier one differs from the last, and was therefore not applied.
func (r *request) repetition(first *entry) string {
	last := &r.entries[first.last]
	for e := first; e != last; e = &r.entries[e.next] {
		if !slices.EqualFunc(e.batches, last.batches, sameBatch) {
			return ConflictingAcks
		}
	}
	return DuplicateAck
}

func sameBatch(a, b batch) bool {
	return a.first == b.first && a.last == b.last && bytes.Equal(a.types, b.types)
}
