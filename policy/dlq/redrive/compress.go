package redrive

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/policy/dlq/internal/copies"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/requestsize"
)

// A reader that lacks the codec of a batch stops there for good. So a record is compressed only if it would not fit
// otherwise: with gzip, which every client library reads, and with zstd as the last resort.

const (
	defaultMaxBytes = 1<<20 + 12 // the brokers' default for max.message.bytes
	// maxBatchBytes is the largest request that brokers accept by default (socket.request.max.bytes), because dead
	// letters may be as large as their topic allows.
	maxBatchBytes = 100 << 20
)

// chooseCodecOrRefuse returns the codec with which the target takes the record of a candidate, or why it does not take
// it. To learn that by trying would end an intent.
func (r *redriver) chooseCodecOrRefuse(
	ctx context.Context,
	t *targetTopic,
	c *candidate,
	record *kgo.Record,
) (kgo.CompressionCodecType, error) {
	switch {
	case t.compacted && record.Key == nil:
		return kgo.CodecNone, fmt.Errorf("a compacted topic needs a key: %w", kerr.InvalidRecord)
	case c.refusal == nil:
		return r.chooseCodecThatFits(ctx, t, record, c.copy.Codec)
	case errors.Is(c.refusal, kerr.MessageTooLarge), errors.Is(c.refusal, kerr.RecordListTooLarge):
		return r.chooseCodecThatFits(ctx, t, record, c.copy.Codec+1)
	}
	return kgo.CodecNone, c.refusal
}

// chooseCodecThatFits returns the first codec, from minCodec on, with which a record fits into the topic and into a
// request.
func (r *redriver) chooseCodecThatFits(
	ctx context.Context,
	t *targetTopic,
	record *kgo.Record,
	minCodec kgo.CompressionCodecType,
) (kgo.CompressionCodecType, error) {
	limit := cmp.Or(t.maxBytes, defaultMaxBytes)
	if minCodec == kgo.CodecNone && copies.MaxEncodedSize(record) <= min(limit, defaultMaxBytes) {
		return kgo.CodecNone, nil
	}

	var refusal error = kerr.MessageTooLarge
	for _, codec := range []kgo.CompressionCodecType{kgo.CodecNone, kgo.CodecGzip, kgo.CodecZstd} {
		if codec < minCodec {
			continue
		}

		size := copies.Copy{Record: record, Codec: codec}.BatchBytes()
		if size > limit && (t.maxBytes > 0 || codec == kgo.CodecNone) { // without the limit, only the broker can tell
			continue
		}

		accepted, err := r.probeBatchSizeAccepted(ctx, t, record.Partition, size)
		if accepted || err != nil {
			return codec, err
		}
		refusal = requestsize.ErrDropped
	}

	return kgo.CodecNone, refusal
}
