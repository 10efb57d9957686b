package proxy

import (
	"slices"
	"testing"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// fourPartitions has two partitions of each of two topics.
var fourPartitions = []policy.PartitionID{
	{Topic: codec.UUID{1}}, {Topic: codec.UUID{1}, Index: 1},
	{Topic: codec.UUID{2}}, {Topic: codec.UUID{2}, Index: 1},
}

// fetchOfFourPartitions returns a ShareFetch that accepts offset 7 in one of fourPartitions.
func fetchOfFourPartitions(acknowledged policy.PartitionID) *policy.Request {
	req := &policy.Request{Carrier: policy.ShareFetch, SessionEpoch: 1}
	for ids := range slices.Chunk(fourPartitions, 2) {
		topic := codec.AckTopic{TopicID: ids[0].Topic}
		for _, id := range ids {
			partition := codec.AckPartition{PartitionIndex: id.Index}
			if id == acknowledged {
				partition.Batches.Append(codec.AckBatch{FirstOffset: 7, LastOffset: 7, Types: []byte{1}})
			}
			topic.Partitions.Append(partition)
		}
		req.Topics.Append(topic)
	}
	return req
}

func TestAcknowledgementIsFoundInAnyPartition(t *testing.T) {
	t.Parallel()
	for _, want := range fourPartitions {
		req := fetchOfFourPartitions(want)
		if !hasAcknowledgements(req) {
			t.Errorf("hasAcknowledgements() = false with an Accept in %v, want true", want)
		}
		if got, offset, ok := firstAcknowledgedOffset(req); got != want || offset != 7 || !ok {
			t.Errorf("firstAcknowledgedOffset() = %v, %d, %v, want %v, 7, true", got, offset, ok, want)
		}
	}
}

func TestFetchSessionFollowsAllPartitions(t *testing.T) {
	t.Parallel()
	var session fetchSession
	var forgotten codec.Array[codec.ForgottenTopic]
	session.applyFetch(nil, fetchOfFourPartitions(fourPartitions[0]), forgotten)
	if !slices.Equal(session.partitions, fourPartitions) {
		t.Errorf("partitions: got %v, want %v", session.partitions, fourPartitions)
	}

	topic := codec.ForgottenTopic{TopicID: fourPartitions[0].Topic}
	topic.Partitions.Append(0)
	topic.Partitions.Append(1)
	forgotten.Append(topic)
	session.applyFetch(nil, &policy.Request{SessionEpoch: 2}, forgotten)
	if want := fourPartitions[2:]; !slices.Equal(session.partitions, want) {
		t.Errorf("partitions without the first topic: got %v, want %v", session.partitions, want)
	}
}
