package record

import (
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/internal/tally"
)

func samples() [][]byte {
	now := time.Now()
	lookup := &Lookup{Limits: &policy.DeliveryLimits{}}
	var partition codec.AckPartition
	partition.Batches.Append(codec.AckBatch{LastOffset: 1, Types: []byte{1, 3}})
	var topic codec.AckTopic
	topic.Partitions.Append(partition)
	acquired := []policy.Acquisition{{Last: 1, DeliveryCount: 2, Acquired: now, LockUntil: now}}
	o := &policy.Outcome{
		Request: policy.Request{
			Conn:     &policy.Conn{ID: "c-1"},
			Received: now,
			Held:     []policy.Held{{Acquired: acquired}},
		},
		Reply: policy.Reply{Received: now, Partitions: []policy.PartitionResult{{ErrorCode: 121}}},
		Decision: &policy.Decision{
			Partitions: []policy.Decided{{Pieces: []policy.Piece{{Withheld: true, Policy: "p"}}}},
			Trail:      []policy.Step{{Err: ErrUnreadable}},
		},
	}

	o.Request.Topics.Append(topic)
	return [][]byte{
		AppendRequest(nil, o, lookup),
		AppendDelivery(nil, &policy.Delivery{
			Client:   &policy.Client{},
			Acquired: acquired,
			Markers:  []int64{1},
		}, lookup),
		AppendDeadLetter(nil, &policy.DeadLetterReport{Group: "g"}, now),
		AppendControl(nil, "reload", now, []byte(`,"a":1`)),
		AppendGap(nil, &tally.Gap{Tally: tally.Tally{Groups: [][]byte{{'g'}}}}, now),
		AppendLegacyLines(nil, []byte("{}\n")),
	}
}

// Only a whole record is read.
func TestIncompleteRecords(t *testing.T) {
	var d Decoder
	for i, whole := range samples() {
		if r, err := d.Decode(whole); err != nil || r.Kind != Kind(i+1) {
			t.Errorf("Decode: want a record of kind %d, got another kind or the error %v", i+1, err)
		}
		for n := range whole {
			if _, err := d.Decode(whole[:n]); err == nil {
				t.Errorf("kind %d: Decode accepted %d of %d bytes, want an error", i+1, n, len(whole))
			}
		}
	}
}

// FuzzDecode: no bytes make the decoder panic, or allocate more elements than they have bytes.
func FuzzDecode(f *testing.F) {
	for _, sample := range samples() {
		f.Add(AppendOrigin(sample, "run"))
	}

	f.Fuzz(func(t *testing.T, data []byte) {
		var d Decoder
		r, err := d.Decode(data)
		if err != nil {
			return
		}

		for topic := range r.Exchange.Acknowledged.All() {
			if topic.Partitions.Len() > len(data) {
				t.Errorf("decoded %d partitions from %d bytes, want at most one for each byte",
					topic.Partitions.Len(), len(data))
			}
		}

		if n := len(d.deliveries) + len(d.pieces) + len(r.Exchange.Held); n > len(data) {
			t.Errorf("decoded %d elements from %d bytes, want at most one for each byte", n, len(data))
		}
	})
}
