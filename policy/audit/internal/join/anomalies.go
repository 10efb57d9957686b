package join

import (
	"bytes"
	"slices"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/internal/record"
)

// anomalyCollector collects the anomalies of one partition, each once.
type anomalyCollector struct {
	all        []string // the anomalies of the whole request
	start      int      // index of this partition's first anomaly
	deliveries []record.Delivery
	receivedAt record.Time
}

// findAnomalies compares the acknowledgements for a partition with each other, and with the known deliveries.
func (j *Joiner) findAnomalies(e *partitionEntry, deliveries []record.Delivery) []string {
	f := anomalyCollector{
		all:        j.anomalies,
		start:      len(j.anomalies),
		deliveries: deliveries,
		receivedAt: j.record.Exchange.Received,
	}

	if e.next >= 0 {
		f.addOnce(j.request.classifyRepeatedPartition(e))
	}

	batches := j.request.entries[e.last].batches
	// A large request shows only offsets with a known delivery. And a member cannot know that a policy has settled its
	// record.
	if j.request.large || slices.ContainsFunc(e.pieces, func(p policy.Piece) bool { return p.AlreadySettled() }) {
		batches = nil
		for i := range e.pieces {
			if !e.pieces[i].AlreadySettled() {
				f.checkSpanAgainstDeliveries(pieceToSpan(&e.pieces[i]))
			}
		}
	}

	for _, b := range batches {
		if b.isWellFormed() {
			for span := range b.yieldSameTypeSpans {
				f.checkSpanAgainstDeliveries(span)
			}
		}
	}

	j.anomalies = f.all
	return f.all[f.start:]
}

func (c *anomalyCollector) checkSpanAgainstDeliveries(s Span) {
	overlapping := OverlappingDeliveries(c.deliveries, s.First, s.Last)
	if n := len(overlapping); n == 0 || overlapping[0].First > s.First || overlapping[n-1].Last < s.Last {
		c.addOnce(NotHeld)
	}

	for i := range overlapping {
		d := &overlapping[i]
		if i > 0 && overlapping[i-1].Last+1 < d.First {
			c.addOnce(NotHeld)
		}
		if d.Locked && c.receivedAt.Sub(d.Acquired) > d.Lock {
			c.addOnce(LateAck)
		}
		if s.Type == policy.Gap && d.Dense {
			c.addOnce(GapOverRecord)
		}
	}
}

func (c *anomalyCollector) addOnce(anomaly string) {
	if !slices.Contains(c.all[c.start:], anomaly) {
		c.all = append(c.all, anomaly)
	}
}

// classifyRepeatedPartition returns the anomaly for a partition that the request names more than once. Entries conflict
// if an earlier one differs from the last, and was therefore not applied.
func (r *ackRequest) classifyRepeatedPartition(first *partitionEntry) string {
	last := &r.entries[first.last]
	for e := first; e != last; e = &r.entries[e.next] {
		if !slices.EqualFunc(e.batches, last.batches, batchesEqual) {
			return ConflictingAcks
		}
	}
	return DuplicateAck
}

func batchesEqual(a, b ackBatch) bool {
	return a.first == b.first && a.last == b.last && bytes.Equal(a.types, b.types)
}
