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

// chooseCodecOrRefuse returns the codec with which the target takes the record of a dead letter, or why it does not
// take it. To learn that by trying would abort a transaction, and share groups receive the records of aborted
// transactions by default.
func (r *redriver) chooseCodecOrRefuse(
	ctx context.Context,
	t *targetTopic,
	dead *deadLetter,
	record *kgo.Record,
) (kgo.CompressionCodecType, error) {
	if t.compacted && record.Key == nil {
		return kgo.CodecNone, fmt.Errorf("a compacted topic needs a key: %w", kerr.InvalidRecord)
	}
	last, refused := r.refused[dead.record.Partition]
	switch {
	case !refused || last.offset != dead.record.Offset:
		return r.chooseCodecThatFits(ctx, t, record, kgo.CodecNone)
	case errors.Is(last.err, kerr.MessageTooLarge), errors.Is(last.err, kerr.RecordListTooLarge):
		return r.chooseCodecThatFits(ctx, t, record, last.codec+1)
	}
	return kgo.CodecNone, last.err
}

// isolateRefusedRecord helps to find the record that a topic refuses. It makes the next transactions read the same
// records one by one.
func (r *redriver) isolateRefusedRecord(read []*kgo.Record, sel *replayBatch, err error) {
	if len(read) == 1 && len(sel.codecs) == 1 {
		r.refused[read[0].Partition] = refusedLetter{offset: read[0].Offset, codec: sel.codecs[0], err: err}
	}
	r.singleRecordTxnsLeft += len(read)
}

const (
	// the largest request that brokers accept by default (socket.request.max.bytes), because dead letters may be as
	// large as their topic allows
	maxBatchBytes       = 100 << 20
	maxSharedBatchBytes = 900_000 // bytes in a batch of several records; by default, every topic accepts that
	recordOverheadBytes = 100     // bytes that a record may need in addition to its fields
	headerOverheadBytes = 2 * 5   // bytes that a header may need in addition to its fields
)

// countFittingInBatch returns how many of the records can be produced in one batch. A topic refuses a batch as a whole,
// so a batch with several records must stay below the limit that topics have for a single one.
func countFittingInBatch(records []*kgo.Record, maxBytes int) int {
	size := 0
	for n, r := range records {
		size += maxEncodedSize(r)
		if size > maxBytes {
			return max(n, 1)
		}
	}
	return len(records)
}

// maxEncodedSize returns an upper limit for the bytes of an uncompressed batch with this record.
func maxEncodedSize(r *kgo.Record) int {
	size := recordOverheadBytes + len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		size += headerOverheadBytes + len(h.Key) + len(h.Value)
	}
	return size
}
