package frames

import (
	"reflect"
	"slices"
	"testing"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

type confirmedTopics []codec.UUID

func (c *confirmedTopics) Confirm(id codec.UUID) { *c = append(*c, id) }

func usualResults(version int16) []byte {
	topic := codec.AckResultTopic{TopicID: codec.UUID{7}}
	refused := codec.NewAckResult(4, 121)
	refused.ErrorMessage = []byte("the lock has expired")
	topic.Partitions.Append(codec.NewAckResult(3, 0))
	topic.Partitions.Append(refused)
	m := codec.ShareAcknowledgeResponse{ThrottleTimeMs: 9, AcquisitionLockTimeoutMs: 30_000}
	m.Responses.Append(topic)
	return m.Append(nil, version)
}

// checkPlainResults fails if plainResults reads a body otherwise than the general decoder. It returns whether it is plain.
func checkPlainResults(t *testing.T, version int16, body []byte) bool {
	answer := func() *Answer {
		return &Answer{Key: codec.KeyShareAcknowledge, Version: version, Collect: true, Topics: new(confirmedTopics),
			Reply: policy.Reply{Partitions: []policy.PartitionResult{}}}
	}
	got, want := answer(), answer()
	plain := got.plainResults(body)
	if plain {
		if instead, err := want.decodeResults(body, 0); instead != nil || err != nil {
			t.Fatalf("%x in version %d is plain, but must not pass: %x, %v", body, version, instead, err)
		}
	}
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("%x in version %d: %+v, want %+v", body, version, got, want)
	}
	return plain
}

func TestPlainResultsWithOneByteChanged(t *testing.T) {
	for version := range int16(3) {
		body := usualResults(version)
		if !checkPlainResults(t, version, body) {
			t.Errorf("the usual answer is not plain in version %d", version)
		}
		for at := range body {
			checkPlainResults(t, version, body[:at])
			for b := range 256 {
				changed := slices.Clone(body)
				changed[at] = byte(b)
				checkPlainResults(t, version, changed)
			}
		}
	}
}

func FuzzPlainResults(f *testing.F) {
	for version := range int16(3) {
		f.Add(version, usualResults(version))
	}
	f.Fuzz(func(t *testing.T, version int16, body []byte) { checkPlainResults(t, version, body) })
}
