package consumertest

import (
	"testing"

	"github.com/ackproxy/ackproxy/codec"
)

// TestMend checks that null records become empty ones, with the right size, and that nothing else changes.
func TestMend(t *testing.T) {
	topic := codec.FetchResultTopic{TopicID: codec.UUID{1}}
	topic.Partitions.Append(codec.FetchResult{PartitionIndex: 3, AcknowledgeErrorCode: 121})
	topic.Partitions.Append(codec.FetchResult{PartitionIndex: 4, Records: []byte("records")})
	m := codec.ShareFetchResponse{AcquisitionLockTimeoutMs: 3000}
	m.Responses.Append(topic)
	frame := m.Append([]byte{0, 0, 0, 0, 0, 0, 0, 7, 0}, 2)
	frame[3] = byte(len(frame) - 4)

	out := patchNullFetchRecords(frame, 2)
	var got codec.ShareFetchResponse
	if outcome, problem := got.Decode(out[9:], 9, 2); outcome != codec.Exact || int(out[3]) != len(out)-4 ||
		out[7] != 7 || got.AcquisitionLockTimeoutMs != 3000 {
		t.Fatalf("patched response: got problem %v in %x, want a valid frame with the same correlation id and lock",
			problem, out)
	}

	for topic := range got.Responses.All() {
		for p := range topic.Partitions.All() {
			want := map[int32]string{3: "", 4: "records"}[p.PartitionIndex]
			if p.Records == nil || string(p.Records) != want || p.PartitionIndex == 3 && p.AcknowledgeErrorCode != 121 {
				t.Errorf("patched partition: got %+v, want non-null records %q and the same error code", p, want)
			}
		}
	}
}
