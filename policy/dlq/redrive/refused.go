package redrive

import "github.com/twmb/franz-go/pkg/kgo"

// refusedLetter is a dead letter whose record the target has refused.
type refusedLetter struct {
	offset int64
	err    error
}

// refusal returns why the target does not take the record of a dead letter, or nil.
func (r *run) refusal(t *target, l *deadLetter) error {
	if last, ok := r.refused[l.record.Partition]; ok && last.offset == l.record.Offset {
		return last.err
	}
	return t.refusal(l.record)
}

// narrow helps to find the record that a topic refuses. It makes the next transactions read the same records one by
// one.
func (r *run) narrow(read []*kgo.Record, err error) {
	if len(read) == 1 {
		r.refused[read[0].Partition] = refusedLetter{read[0].Offset, err}
	}
	r.single += len(read)
}

const (
	largestBatch = 100 << 20 // the largest request that brokers accept by default (socket.request.max.bytes), because dead letters may be as large as their topic allows
	smallBatch   = 900_000   // bytes in a batch of several records; by default, every topic accepts that
	recordBytes  = 100       // bytes that a record may need in addition to its fields
	headerBytes  = 2 * 5     // bytes that a header may need in addition to its fields
)

// together returns how many of the records can be produced in one batch. A topic refuses a batch as a whole, so a batch
// with several records must stay below the limit that topics have for a single one.
func together(records []*kgo.Record, limit int) int {
	size := 0
	for n, r := range records {
		size += recordBytes + len(r.Key) + len(r.Value)
		for _, h := range r.Headers {
			size += headerBytes + len(h.Key) + len(h.Value)
		}
		if size > limit {
			return max(n, 1)
		}
	}
	return len(records)
}
