package frames

import (
	"hash/crc32"
	"math/rand/v2"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Attributes of a record batch.
const (
	inTransaction = 1 << 4
	control       = 1 << 5
)

// batch returns a record batch of n records with values that cannot be compressed.
func batch(base int64, n, bytes int) []byte { return encode(base, 0, records(n, bytes)) }

// transactional is batch for a producer with transactions.
func transactional(base int64, n, bytes int) []byte {
	return encode(base, inTransaction, records(n, bytes))
}

// marker returns the batch that commits a transaction.
func marker(offset int64) []byte {
	commit := kmsg.Record{Key: []byte{0, 0, 0, 1}, Value: make([]byte, 6)}
	return encode(offset, inTransaction|control, []kmsg.Record{commit})
}

func records(n, bytes int) []kmsg.Record {
	random := rand.NewChaCha8([32]byte{1})
	all := make([]kmsg.Record, n)
	for i := range all {
		all[i].Value = make([]byte, bytes)
		_, _ = random.Read(all[i].Value)
	}
	return all
}

func encode(base int64, attributes int16, all []kmsg.Record) []byte {
	var body []byte
	for i, r := range all {
		r.OffsetDelta = int32(i)
		r.Length = int32(len(r.AppendTo(nil)) - 1) // a Length of 0 already takes one byte
		body = r.AppendTo(body)
	}
	b := kmsg.RecordBatch{FirstOffset: base, PartitionLeaderEpoch: 4, Magic: 2, Attributes: attributes, LastOffsetDelta: int32(len(all) - 1),
		FirstTimestamp: 1.7e12, MaxTimestamp: 1.7e12, ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1, NumRecords: int32(len(all)), Records: body}
	if attributes&inTransaction != 0 {
		b.ProducerID = 1000
		b.ProducerEpoch = 0
	}
	const lengthEnds, crcEnds = 12, 21 // offsets at which the length and the CRC begin to count
	b.Length = int32(len(b.AppendTo(nil)) - lengthEnds)
	b.CRC = int32(crc32.Checksum(b.AppendTo(nil)[crcEnds:], crc32.MakeTable(crc32.Castagnoli)))
	return b.AppendTo(nil)
}
