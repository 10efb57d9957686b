package redrive

import (
	"bytes"
	"cmp"
	"context"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/policy/dlq/internal/requestsize"
)

// A reader that lacks the codec of a batch stops there for good. So a record is compressed only if it would not fit
// otherwise: with gzip, which every client library reads, and with zstd as the last resort.

const (
	batchHeaderBytes = 61
	defaultMaxBytes  = 1<<20 + 12 // the brokers' default for max.message.bytes
)

var (
	gzipCompressor, _ = kgo.DefaultCompressor(kgo.GzipCompression()) // fails only for an unknown codec
	zstdCompressor, _ = kgo.DefaultCompressor(kgo.ZstdCompression())
)

func compress(
	codec kgo.CompressionCodecType,
	dst *bytes.Buffer,
	src []byte,
	flags ...kgo.CompressFlag,
) ([]byte, kgo.CompressionCodecType) {
	switch codec {
	case kgo.CodecGzip:
		return gzipCompressor.Compress(dst, src, flags...)
	case kgo.CodecZstd:
		return zstdCompressor.Compress(dst, src, flags...)
	}
	return src, kgo.CodecNone
}

// switchableCompressor changes the codec between batches, because a transaction has only one client. The zero value
// does not compress.
type switchableCompressor struct{ codec atomic.Int32 }

// Compress implements kgo.Compressor.
func (c *switchableCompressor) Compress(
	dst *bytes.Buffer,
	src []byte,
	flags ...kgo.CompressFlag,
) ([]byte, kgo.CompressionCodecType) {
	return compress(kgo.CompressionCodecType(c.codec.Load()), dst, src, flags...)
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
	if minCodec == kgo.CodecNone && maxEncodedSize(record) <= min(limit, defaultMaxBytes) {
		return kgo.CodecNone, nil
	}

	encoded := encodeRecord(record)
	var refusal error = kerr.MessageTooLarge
	for _, codec := range []kgo.CompressionCodecType{kgo.CodecNone, kgo.CodecGzip, kgo.CodecZstd} {
		if codec < minCodec {
			continue
		}

		compressed, _ := compress(codec, new(bytes.Buffer), encoded)
		size := batchHeaderBytes + min(len(compressed), len(encoded))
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

// encodeRecord returns the bytes of a record that is alone in its batch.
func encodeRecord(r *kgo.Record) []byte {
	record := kmsg.Record{Key: r.Key, Value: r.Value}
	for _, h := range r.Headers {
		record.Headers = append(record.Headers, kmsg.Header{Key: h.Key, Value: h.Value})
	}
	encoded := record.AppendTo(make([]byte, 0, maxEncodedSize(r)))
	record.Length = int32(len(encoded) - 1) // without the length itself, whose 0 took one byte
	return record.AppendTo(encoded[:0])
}

// produceRecords produces the records of a selection in their order. Each compressed one is produced by itself.
func (r *redriver) produceRecords(ctx context.Context, client *kgo.Client, sel *replayBatch) error {
	defer r.compressor.codec.Store(int32(kgo.CodecNone))
	for first := 0; first < len(sel.records); {
		codec := sel.codecs[first]
		end := first + 1
		for codec == kgo.CodecNone && end < len(sel.records) && sel.codecs[end] == kgo.CodecNone {
			end++
		}

		r.compressor.codec.Store(int32(codec))
		for _, round := range splitIntoProduceRounds(sel.records[first:end], r.BatchRecords, r.batchBytes) {
			if err := client.ProduceSync(ctx, round...).FirstErr(); err != nil {
				return err
			}
		}
		first = end
	}

	return nil
}
