package frames

import (
	"hash/crc32"
	"math/rand/v2"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
)

const fetchVersion = 17

func fetch() Pair {
	q := kmsg.NewPtrFetchRequest()
	q.Version, q.MaxWaitMillis, q.MinBytes, q.MaxBytes = fetchVersion, 500, 1, 50<<20
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.FetchOffset, p.PartitionMaxBytes = 3, 1100, 1<<20
	t := kmsg.NewFetchRequestTopic()
	t.TopicID, t.Partitions = topicID, []kmsg.FetchRequestTopicPartition{p}
	q.Topics = []kmsg.FetchRequestTopic{t}

	a := kmsg.NewPtrFetchResponse()
	a.Version, a.SessionID = fetchVersion, 7
	ap := kmsg.NewFetchResponseTopicPartition()
	ap.Partition, ap.HighWatermark, ap.LastStableOffset, ap.LogStartOffset = 3, 9999, 9999, 0
	ap.RecordBatches = batch(1100, 1<<10, 1<<10)
	at := kmsg.NewFetchResponseTopic()
	at.TopicID, at.Partitions = topicID, []kmsg.FetchResponseTopicPartition{ap}
	a.Topics = []kmsg.FetchResponseTopic{at}
	return Pair{Key: codec.KeyFetch, Version: fetchVersion,
		Request:  sized(q.AppendTo(newRequest(codec.KeyFetch, fetchVersion, clientID))),
		Response: sized(a.AppendTo(newResponse()))}
}

// batch returns a record batch of n records with values that cannot be compressed.
func batch(base int64, n, bytes int) []byte {
	r := rand.NewChaCha8([32]byte{1})
	var body []byte
	for i := range n {
		rec := kmsg.Record{OffsetDelta: int32(i), Value: make([]byte, bytes)}
		_, _ = r.Read(rec.Value)
		rec.Length = int32(len(rec.AppendTo(nil)) - 1) // a Length of 0 already takes one byte
		body = rec.AppendTo(body)
	}
	b := kmsg.RecordBatch{FirstOffset: base, PartitionLeaderEpoch: 4, Magic: 2, LastOffsetDelta: int32(n - 1), FirstTimestamp: 1.7e12,
		MaxTimestamp: 1.7e12, ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1, NumRecords: int32(n), Records: body}
	const lengthEnds, crcEnds = 12, 21 // offsets at which the length and the CRC begin to count
	b.Length = int32(len(b.AppendTo(nil)) - lengthEnds)
	b.CRC = int32(crc32.Checksum(b.AppendTo(nil)[crcEnds:], crc32.MakeTable(crc32.Castagnoli)))
	return b.AppendTo(nil)
}
