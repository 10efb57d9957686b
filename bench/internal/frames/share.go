package frames

import (
	"bytes"

	"github.com/ackproxy/ackproxy/codec"
)

// The topic of all frames.
const (
	Topic      = "orders"
	Partitions = 24
)

const group = "orders"

var topicID = codec.UUID{0x6f, 0x1d, 0xc2, 0x4e, 0x0b, 0x93, 0x4a, 0x51, 0x9c, 0x2e, 0x77, 0x08, 0x5d, 0xe1, 0x3f, 0xa6}

// The types of acknowledgements.
const (
	gap = iota
	accept
	release
	reject
)

// partition is what each answer delivers from a partition, and how the next request acknowledges it.
type partition struct {
	index   int32
	records []byte
	acks    []codec.AckBatch
}

// run acknowledges the offsets from first+from to first+to.
func run(from, to int64, types ...byte) codec.AckBatch {
	return codec.AckBatch{FirstOffset: first + from, LastOffset: first + to, Types: types}
}

// acceptAll accepts n records.
func acceptAll(n int64) []codec.AckBatch { return []codec.AckBatch{run(0, n-1, accept)} }

// rejectOne rejects the second of n records, and accepts the others.
func rejectOne(n int64) []codec.AckBatch {
	return []codec.AckBatch{run(0, 0, accept), run(1, 1, reject), run(2, n-1, accept)}
}

// onePartition has a record of size bytes for each offset of acks. The members are spread over the partitions.
func onePartition(acks []codec.AckBatch, size int) []partition {
	count := acks[len(acks)-1].LastOffset - first + 1
	return []partition{{index: ownPartition, records: batch(first, int(count), size), acks: acks}}
}

// javaPartitions has the shape of what KafkaShareConsumer 4.4.0 exchanged with its broker, while it kept up with a producer
// that committed 200 records of 100 bytes at a time: an answer of 26 KB, and a request of 0.7 to 1 KB. Each partition
// brings the marker of the previous transaction, and a small batch. Java acknowledges a marker as a gap, and gives each
// offset of a short range a type of its own.
func javaPartitions() (all []partition) {
	const records = 8
	for index := range int32(Partitions) {
		types := append([]byte{gap}, bytes.Repeat([]byte{accept}, records)...)
		if index%(Partitions/JavaRejects) == 0 {
			types[4] = reject
		}
		batches := append(marker(first), transactional(first+1, records, 100)...)
		all = append(all, partition{index: index, records: batches, acks: []codec.AckBatch{run(0, records, types...)}})
	}
	return all
}

// JavaRejects is the number of Rejects in a request of the kind Java: 1 % of its 192 records.
const JavaRejects = 2

func ackTopics(partitions []partition) (all codec.Array[codec.AckTopic]) {
	t := codec.AckTopic{TopicID: topicID}
	for _, each := range partitions {
		p := codec.AckPartition{PartitionIndex: each.index, PartitionMaxBytes: 1 << 20}
		for _, b := range each.acks {
			p.Batches.Append(b)
		}
		t.Partitions.Append(p)
	}
	all.Append(t)
	return all
}

// ack is like a consumer that accepted most records, released one and rejected one.
func ack(version int16, client string) Pair {
	acks := []codec.AckBatch{run(0, 39, accept), run(40, 40, release), run(41, 78, accept), run(79, 79, reject), run(80, 99, accept)}
	q := codec.ShareAcknowledgeRequest{GroupID: []byte(group), MemberID: []byte(member), ShareSessionEpoch: 57,
		Topics: ackTopics([]partition{{index: ownPartition, acks: acks}})}
	t := codec.AckResultTopic{TopicID: topicID}
	t.Partitions.Append(codec.NewAckResult(ownPartition, 0))
	var a codec.ShareAcknowledgeResponse
	a.Responses.Append(t)
	request := newFrame(q.Append(newRequest(codec.KeyShareAcknowledge, version, client), version), requestID)
	return Pair{Key: codec.KeyShareAcknowledge, Version: version, Request: request, Opening: request,
		Response: newFrame(a.Append(newResponse(), version), responseID)}
}

// holding returns a ShareFetch that ends the leases which the previous answer began.
func holding(version int16, client string, partitions []partition) Pair {
	t := codec.FetchResultTopic{TopicID: topicID}
	var unacknowledged []partition
	for _, p := range partitions {
		r := codec.NewFetchResult(p.index, 0)
		r.Records = p.records
		r.AcquiredRecords.Append(codec.AcquiredRecord{FirstOffset: first, LastOffset: p.acks[len(p.acks)-1].LastOffset, DeliveryCount: 1})
		t.Partitions.Append(r)
		unacknowledged = append(unacknowledged, partition{index: p.index})
	}
	a := codec.ShareFetchResponse{AcquisitionLockTimeoutMs: 30_000}
	a.Responses.Append(t)
	request := func(epoch int32, partitions []partition) Frame {
		q := codec.ShareFetchRequest{GroupID: []byte(group), MemberID: []byte(member), ShareSessionEpoch: epoch, MaxWaitMs: 500, MinBytes: 1,
			MaxBytes: 50 << 20, MaxRecords: 500, BatchSize: 500, Topics: ackTopics(partitions)}
		return newFrame(q.Append(newRequest(codec.KeyShareFetch, version, client), version), requestID)
	}
	return Pair{Key: codec.KeyShareFetch, Version: version, Opening: request(0, unacknowledged), Request: request(57, partitions),
		Response: newFrame(a.Append(newResponse(), version), responseID)}
}
