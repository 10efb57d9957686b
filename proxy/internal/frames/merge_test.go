package frames

import (
	"bytes"
	"slices"
	"testing"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// If nothing is withheld and no reply is edited, the response needs no change. The broker decides about types that a
// policy has changed.
func TestNoMerge(t *testing.T) {
	d := of(same(0, 1, 1), changedTo(2, 3, 3, 2))
	d.Partitions = append(d.Partitions, policy.Decided{TopicID: codec.UUID{2}, Malformed: true})
	if m := NewMerge(d, policy.ShareFetch); m != nil {
		t.Errorf("NewMerge() = %+v, want nil", m)
	}
	if m := NewMerge(&policy.Decision{}, policy.ShareAcknowledge); m != nil {
		t.Errorf("NewMerge(empty decision) = %+v, want nil", m)
	}
}

// answerTo returns the frame of a response with this body.
func answerTo(body []byte) []byte {
	return setSizePrefix(append((&codec.ResponseHeader{CorrelationID: 8, Version: 1}).Append(make([]byte, 4)), body...))
}

// If a broker leaves out a partition, the added row looks like one from a broker: empty records, which are not null,
// and no leader.
func TestMergeAddsFetchResult(t *testing.T) {
	m := NewMerge(of(held(0, 9, 1)), policy.ShareFetch)
	out, err := m.Apply(answerTo((&codec.ShareFetchResponse{AcquisitionLockTimeoutMs: 30000}).Append(nil, 2)), 9, 2)
	topic := codec.FetchResultTopic{TopicID: codec.UUID{1}}
	topic.Partitions.Append(codec.FetchResult{PartitionIndex: 3, AcknowledgeErrorCode: 121, Records: []byte{},
		CurrentLeader: codec.LeaderIDAndEpoch{LeaderID: -1, LeaderEpoch: -1}})
	want := codec.ShareFetchResponse{AcquisitionLockTimeoutMs: 30000}
	want.Responses.Append(topic)
	if frame := answerTo(want.Append(nil, 2)); err != nil || !bytes.Equal(out, frame) {
		t.Errorf("merged response: error %v, got %x, want %x", err, out, frame)
	}
}

func TestMergeAddsAckResult(t *testing.T) {
	d := of(held(0, 9, 1))
	m := NewMerge(d, policy.ShareAcknowledge)
	d.Partitions[0] = policy.Decided{} // the merge must not refer to the decision any more
	out, err := m.Apply(answerTo((&codec.ShareAcknowledgeResponse{}).Append(nil, 1)), 9, 1)
	topic := codec.AckResultTopic{TopicID: codec.UUID{1}}
	topic.Partitions.Append(codec.AckResult{
		PartitionIndex: 3,
		ErrorCode:      121,
		CurrentLeader:  codec.LeaderIDAndEpoch{LeaderID: -1, LeaderEpoch: -1},
	})

	var want codec.ShareAcknowledgeResponse
	want.Responses.Append(topic)
	if frame := answerTo(want.Append(nil, 1)); err != nil || !bytes.Equal(out, frame) {
		t.Errorf("merged response: error %v, got %x, want %x", err, out, frame)
	}
}

// If a tolerated answer is changed, only the parts that were read are passed on. A response that cannot be read is an
// error.
func TestMergeReads(t *testing.T) {
	m := NewMerge(of(held(0, 9, 1)), policy.ShareAcknowledge)
	exact := answerTo((&codec.ShareAcknowledgeResponse{}).Append(nil, 2))
	want, err := m.Apply(exact, 9, 2)
	if err != nil {
		t.Fatal(err)
	}

	tolerated := setSizePrefix(append(slices.Clone(exact), 0))
	before := slices.Clone(tolerated)
	if out, err := m.Apply(tolerated, 9, 2); err != nil || !bytes.Equal(out, want) || !bytes.Equal(tolerated, before) {
		t.Errorf("merged response: error %v, got %x, want %x and the input unchanged", err, out, want)
	}

	for name, frame := range map[string][]byte{"short": exact[:len(exact)-1], "empty": exact[:9]} {
		for _, c := range []policy.Carrier{policy.ShareFetch, policy.ShareAcknowledge, policy.TxnShareAcknowledge} {
			if out, err := NewMerge(of(held(0, 9, 1)), c).Apply(frame, 9, 0); err == nil || out != nil {
				t.Errorf("%s %s: got error %v and frame %x, want only an error", c, name, err, out)
			}
		}
	}
}

// A top-level error is set whether or not there are topics, and the topics stay. An error from the broker is not
// replaced.
func TestMergeTopLevel(t *testing.T) {
	d := &policy.Decision{Replies: []policy.ReplyEdit{{TopLevel: true, ErrorCode: 30, Message: "not you"}}}
	m := NewMerge(d, policy.ShareAcknowledge)
	topic := codec.AckResultTopic{TopicID: codec.UUID{1}}
	topic.Partitions.Append(codec.AckResult{PartitionIndex: 3})
	var a codec.ShareAcknowledgeResponse
	a.Responses.Append(topic)
	rows := a.Append(nil, 2)

	if changed := m.applyToShareAcknowledge(&a); !changed || a.ErrorCode != 30 || string(a.ErrorMessage) != "not you" ||
		a.Responses.Len() != 1 {
		t.Errorf("got changed = %v and %+v, want the policy's error 30 and one topic", changed, a)
	}

	a.ErrorCode, a.ErrorMessage = 0, nil
	if !bytes.Equal(a.Append(nil, 2), rows) {
		t.Error("more than the top level changed")
	}

	refused := codec.ShareFetchResponse{ErrorCode: 122}
	if changed := NewMerge(d, policy.ShareFetch).applyToShareFetch(&refused); changed || refused.ErrorCode != 122 ||
		refused.ErrorMessage != nil {
		t.Errorf("got changed = %v and %+v, want the broker's error 122 unchanged", changed, refused)
	}
}
