package frames

import "github.com/ackproxy/ackproxy/codec"

const (
	group  = "orders"
	member = "dGhpcyBpcyBub3QgYSByZWFsIG1lbWJlcg=="
	first  = 1100 // the offset of the first record in the answer to a ShareFetch
)

var topicID = codec.UUID{0x6f, 0x1d, 0xc2, 0x4e, 0x0b, 0x93, 0x4a, 0x51, 0x9c, 0x2e, 0x77, 0x08, 0x5d, 0xe1, 0x3f, 0xa6}

// topics acknowledges offsets of one partition in five batches, like a consumer that accepted most records, released
// one and rejected one.
func topics(maxBytes int32) codec.Array[codec.AckTopic] {
	return topicsOf(maxBytes, []codec.AckBatch{
		{FirstOffset: 1000, LastOffset: 1039, Types: []byte{1}},
		{FirstOffset: 1040, LastOffset: 1040, Types: []byte{2}},
		{FirstOffset: 1041, LastOffset: 1078, Types: []byte{1}},
		{FirstOffset: 1079, LastOffset: 1079, Types: []byte{3}},
		{FirstOffset: 1080, LastOffset: 1099, Types: []byte{1}},
	})
}

func topicsOf(maxBytes int32, batches []codec.AckBatch) (all codec.Array[codec.AckTopic]) {
	p := codec.AckPartition{PartitionIndex: 3, PartitionMaxBytes: maxBytes}
	for _, b := range batches {
		p.Batches.Append(b)
	}
	t := codec.AckTopic{TopicID: topicID}
	t.Partitions.Append(p)
	all.Append(t)
	return all
}

func ack(version int16) Pair {
	q := codec.ShareAcknowledgeRequest{GroupID: []byte(group), MemberID: []byte(member), ShareSessionEpoch: 57, Topics: topics(0)}
	r := codec.NewAckResult(3, 0)
	r.ErrorMessage = []byte("no problems") // raises the size from 54 to 65 bytes, to match published figures
	t := codec.AckResultTopic{TopicID: topicID}
	t.Partitions.Append(r)
	var a codec.ShareAcknowledgeResponse
	a.Responses.Append(t)
	return Pair{Key: codec.KeyShareAcknowledge, Version: version,
		Request:  sized(q.Append(newRequest(codec.KeyShareAcknowledge, version, clientID), version)),
		Response: sized(a.Append(newResponse(), version))}
}

// acceptAll accepts n records.
func acceptAll(n int64) []codec.AckBatch {
	return []codec.AckBatch{{FirstOffset: first, LastOffset: first + n - 1, Types: []byte{1}}}
}

// rejectOne rejects the second of n records, and accepts the others.
func rejectOne(n int64) []codec.AckBatch {
	return []codec.AckBatch{
		{FirstOffset: first, LastOffset: first, Types: []byte{1}},
		{FirstOffset: first + 1, LastOffset: first + 1, Types: []byte{3}},
		{FirstOffset: first + 2, LastOffset: first + n - 1, Types: []byte{1}},
	}
}

// holding returns a ShareFetch whose answer delivers the offsets that it acknowledges, as records of size bytes. So when
// it is repeated, each request ends the leases that the previous answer began.
func holding(version int16, client string, acks []codec.AckBatch, size int) Pair {
	last := acks[len(acks)-1].LastOffset
	q := codec.ShareFetchRequest{GroupID: []byte(group), MemberID: []byte(member), ShareSessionEpoch: 57, MaxWaitMs: 500, MinBytes: 1,
		MaxBytes: 50 << 20, MaxRecords: 500, BatchSize: 500, Topics: topicsOf(1<<20, acks)}
	r := codec.NewFetchResult(3, 0)
	r.Records = batch(first, int(last-first+1), size)
	r.AcquiredRecords.Append(codec.AcquiredRecord{FirstOffset: first, LastOffset: last, DeliveryCount: 1})
	t := codec.FetchResultTopic{TopicID: topicID}
	t.Partitions.Append(r)
	a := codec.ShareFetchResponse{AcquisitionLockTimeoutMs: 30_000}
	a.Responses.Append(t)
	return Pair{Key: codec.KeyShareFetch, Version: version,
		Request:  sized(q.Append(newRequest(codec.KeyShareFetch, version, client), version)),
		Response: sized(a.Append(newResponse(), version))}
}
