package copies

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file encodes record batches, because a kgo producer cannot take a chosen producer id and sequence number.

const (
	// MaxSharedBatchBytes is the size of a batch of several records. By default, every topic accepts that.
	MaxSharedBatchBytes = 900_000

	recordOverheadBytes = 100   // bytes that a record may need in addition to its fields
	headerOverheadBytes = 2 * 5 // bytes that a header may need in addition to its fields

	// where a batch has its length and its checksum, each of which covers the bytes behind it
	lengthAt, checksumAt = 8, 17
)

var (
	gzipCompressor, _ = kgo.DefaultCompressor(kgo.GzipCompression()) // fails only for an unknown codec
	zstdCompressor, _ = kgo.DefaultCompressor(kgo.ZstdCompression())

	compressors = map[kgo.CompressionCodecType]kgo.Compressor{kgo.CodecGzip: gzipCompressor, kgo.CodecZstd: zstdCompressor}
	castagnoli  = crc32.MakeTable(crc32.Castagnoli)
)

// Copy is a record to send. A compressed one gets a batch of its own.
type Copy struct {
	Record *kgo.Record
	Codec  kgo.CompressionCodecType
}

// BatchBytes returns the size of a batch that has only this copy.
func (c Copy) BatchBytes() int { return len(encodeBatch([]Copy{c}, 0, 0)) }

// MaxEncodedSize returns an upper limit for the bytes of an uncompressed batch with this record.
func MaxEncodedSize(r *kgo.Record) int {
	size := recordOverheadBytes + len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		size += headerOverheadBytes + len(h.Key) + len(h.Value)
	}
	return size
}

// maxBatchBytes returns an upper limit for the bytes of a batch, without the work of encoding it.
func maxBatchBytes(copies []Copy) (size int) {
	for _, c := range copies {
		size += MaxEncodedSize(c.Record)
	}
	return size
}

// CountFittingInBatch returns how many records can share a batch. A topic refuses a batch as a whole, so one with several
// records must stay below the limit that topics have for a single record.
func CountFittingInBatch(records []*kgo.Record, maxBytes int) int {
	size := 0
	for n, r := range records {
		size += MaxEncodedSize(r)
		if size > maxBytes {
			return max(n, 1)
		}
	}
	return len(records)
}

// encodeBatch uses the codec of the first copy.
func encodeBatch(copies []Copy, producerID int64, firstSequence int32) []byte {
	now := time.Now().UnixMilli()
	batch := kmsg.RecordBatch{
		PartitionLeaderEpoch: -1,
		Magic:                2,
		LastOffsetDelta:      int32(len(copies) - 1),
		FirstTimestamp:       now,
		MaxTimestamp:         now,
		ProducerID:           producerID,
		FirstSequence:        firstSequence,
		NumRecords:           int32(len(copies)),
	}
	for i, c := range copies {
		batch.Records = appendRecord(batch.Records, c.Record, int32(i))
	}
	if compressor := compressors[copies[0].Codec]; compressor != nil {
		compressed, codec := compressor.Compress(new(bytes.Buffer), batch.Records)
		batch.Records = compressed
		batch.Attributes = int16(codec)
	}

	encoded := batch.AppendTo(nil)
	binary.BigEndian.PutUint32(encoded[lengthAt:], uint32(len(encoded[lengthAt+4:])))
	binary.BigEndian.PutUint32(encoded[checksumAt:], crc32.Checksum(encoded[checksumAt+4:], castagnoli))
	return encoded
}

func appendRecord(dst []byte, r *kgo.Record, offsetDelta int32) []byte {
	record := kmsg.Record{OffsetDelta: offsetDelta, Key: r.Key, Value: r.Value}
	for _, h := range r.Headers {
		record.Headers = append(record.Headers, kmsg.Header{Key: h.Key, Value: h.Value})
	}
	measured := record.AppendTo(dst)
	record.Length = int32(len(measured) - len(dst) - 1) // without the length itself, whose 0 took one byte
	return record.AppendTo(measured[:len(dst)])
}
