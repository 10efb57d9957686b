package record

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// e2e/compat opens a journal that the release has written itself. This record has more partitions and ranges.
func TestPlainExchangeOfAnEarlierRelease(t *testing.T) {
	t.Parallel()
	var e encoder
	e.writeByte(tagPlainExchange)
	e.writeMemberActor(&policy.Client{ClientID: "worker"}, "billing", "m", nil)
	e.writeLength(0) // names of topics
	e.writeDeliveryLimit(policy.DeliveryLimit{})
	e.writeByte(byte(policy.ShareFetch))

	for _, keyVersionCorrelationEpoch := range []int64{78, 2, 7, 3} {
		e.writeVarint(keyVersionCorrelationEpoch)
	}

	e.writeTime(time.Now())
	e.writeLength(2)
	for partition := range int32(2) {
		e.writeTopicPartition(codec.UUID{9}, partition)
		e.writeLength(2)
		for _, r := range [][3]uint64{{10, 14, 1}, {15, 15, 3}} {
			e.b = binary.LittleEndian.AppendUint64(e.b, r[0])
			e.b = binary.LittleEndian.AppendUint64(e.b, r[1])
			e.writeByte(byte(r[2]))
		}
	}

	e.writeLength(1)
	e.writeHeldDeliveries(codec.UUID{9}, 1, []policy.Acquisition{{First: 10, Last: 15, DeliveryCount: 2}})

	var d Decoder
	r, err := d.Decode(e.b)
	if err != nil {
		t.Fatal(err)
	}

	x := &r.Exchange
	var got []string
	for topic := range x.Acknowledged.All() {
		for partition := range topic.Partitions.All() {
			for b := range partition.Batches.All() {
				got = append(got,
					fmt.Sprint(topic.TopicID[0], partition.PartitionIndex, b.FirstOffset, b.LastOffset, b.Types))
			}
		}
	}

	if want := []string{"9 0 10 14 [1]", "9 0 15 15 [3]", "9 1 10 14 [1]", "9 1 15 15 [3]"}; !slices.Equal(got, want) {
		t.Errorf("batches: got %q, want %q", got, want)
	}
	if r.Kind != KindExchange || string(r.Actor.Group) != "billing" || x.APIKey != 78 || x.CorrelationID != 7 ||
		x.SessionEpoch != 3 || len(x.Held) != 1 {
		t.Errorf("record: got %+v, want an exchange of billing with key 78, correlation id 7, epoch 3 and 1 held partition", r)
	}

	for size := range len(e.b) {
		if _, err := d.Decode(e.b[:size]); !errors.Is(err, ErrUnreadable) {
			t.Fatalf("Decode of the first %d bytes: got %v, want ErrUnreadable", size, err)
		}
	}
}
