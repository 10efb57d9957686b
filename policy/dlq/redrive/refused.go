package redrive

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// refusedLetter is a dead letter whose record the target has refused.
type refusedLetter struct {
	offset int64
	codec  kgo.CompressionCodecType
	err    error
}

// admit returns the codec with which the target takes the record of a dead letter, or why it does not take it. To learn
// that by trying would abort a transaction, and share groups receive the records of aborted transactions by default.
func (r *run) admit(ctx context.Context, t *target, l *deadLetter, record *kgo.Record) (kgo.CompressionCodecType, error) {
	if t.compacted && record.Key == nil {
		return kgo.CodecNone, fmt.Errorf("a compacted topic needs a key: %w", kerr.InvalidRecord)
	}
	last, refused := r.refused[l.record.Partition]
	switch {
	case !refused || last.offset != l.record.Offset:
		return r.codecFor(ctx, t, record, kgo.CodecNone)
	case errors.Is(last.err, kerr.MessageTooLarge), errors.Is(last.err, kerr.RecordListTooLarge):
		return r.codecFor(ctx, t, record, last.codec+1)
	}
	return kgo.CodecNone, last.err
}

// narrow helps to find the record that a topic refuses. It makes the next transactions read the same records one by
// one.
func (r *run) narrow(read []*kgo.Record, sel *selection, err error) {
	if len(read) == 1 && len(sel.codecs) == 1 {
		r.refused[read[0].Partition] = refusedLetter{read[0].Offset, sel.codecs[0], err}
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
		size += sizeBound(r)
		if size > limit {
			return max(n, 1)
		}
	}
	return len(records)
}

// sizeBound returns an upper limit for the bytes of an uncompressed batch with this record.
func sizeBound(r *kgo.Record) int {
	size := recordBytes + len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		size += headerBytes + len(h.Key) + len(h.Value)
	}
	return size
}
