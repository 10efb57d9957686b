package leases

import (
	"testing"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// threePartitions has two partitions of one topic, and one of another topic.
var threePartitions = []policy.PartitionID{
	{Topic: codec.UUID{1}}, {Topic: codec.UUID{1}, Index: 1}, {Topic: codec.UUID{2}},
}

// holdingThreePartitions returns a member of alice that holds the offsets 0 to 9 of threePartitions.
func holdingThreePartitions() (*Tracker, *Member) {
	s := New(0, nil)
	result := answer(*clock(s))
	for _, p := range threePartitions {
		result.Partitions = append(result.Partitions, Delivery{Partition: p, Ranges: []Range{{0, 9, 1}}})
	}
	m := s.Connection().Member([]byte("g"), []byte("m"))
	m.RecordDeliveries(result)
	return s, m
}

// acceptAllOf returns a request that accepts the offsets 0 to 9 of some partitions.
func acceptAllOf(s *Tracker, partitions ...policy.PartitionID) *policy.Request {
	r := &policy.Request{Carrier: policy.ShareAcknowledge, SessionEpoch: 1, Received: s.now()}
	for _, p := range partitions {
		r.Topics.Append(acknowledges(p, 0, 9))
	}
	return r
}

func TestForwardedInEachPartition(t *testing.T) {
	t.Parallel()
	s, m := holdingThreePartitions()
	decided, _ := policy.Asked(acceptAllOf(s, threePartitions...))
	m.RecordForwarded(&policy.Decision{Partitions: decided})
	for _, p := range threePartitions {
		if got := held(m, p, 0, 9); len(got) != 1 || got[0].Forwarded != policy.Accept {
			t.Errorf("held in %v: got %+v, want one range, forwarded as Accept", p, got)
		}
	}
}

func TestRecordsAreHeldInAnyPartition(t *testing.T) {
	t.Parallel()
	s, m := holdingThreePartitions()
	m.AssumeAccepted(acceptAllOf(s, threePartitions[:2]...))
	for range 20 { // the partitions are visited in random order
		if !m.HoldsRecords() {
			t.Fatal("HoldsRecords() = false with records in one of three partitions, want true")
		}
	}

	m.AssumeAccepted(acceptAllOf(s, threePartitions[2]))
	if m.HoldsRecords() {
		t.Error("HoldsRecords() = true after the last Accept, want false")
	}
}

func TestEachPartitionLeavesTheSession(t *testing.T) {
	t.Parallel()
	s, m := holdingThreePartitions()
	var forgotten codec.Array[codec.ForgottenTopic]
	for _, id := range []codec.UUID{{1}, {2}} {
		topic := codec.ForgottenTopic{TopicID: id}
		topic.Partitions.Append(0)
		topic.Partitions.Append(1)
		forgotten.Append(topic)
	}

	m.RecordLeftSession(forgotten)
	for _, p := range threePartitions {
		if got := m.LeftSession(p); !got.Equal(s.now()) {
			t.Errorf("LeftSession(%v) = %v, want %v", p, got, s.now())
		}
	}
}

func TestEndOfASessionLosesTheRecordsOfEachPartition(t *testing.T) {
	t.Parallel()
	s, m := holdingThreePartitions()
	s.EndSession("g", "m", alice, policy.ConnectionClosed, s.now())
	if got := s.Held().Records; got != 0 {
		t.Errorf("held records: got %d, want 0", got)
	}

	for i, p := range threePartitions {
		lost := s.absent.byPrincipal[alice.Principal.Name][m.memberKey].lost.ranges
		if want := len(threePartitions) - i; len(lost) != want {
			t.Errorf("lost records after %d Accepts: got %v, want %d partitions", i, lost, want)
		}
		m.RecordRequest(alice.Principal.Name, acceptAllOf(s, p))
	}
}

func TestRecordsOfAllPartitionsAreCounted(t *testing.T) {
	t.Parallel()
	result := FetchResult{Partitions: []Delivery{{Ranges: []Range{{0, 9, 1}}}, {Ranges: []Range{{0, 4, 1}}}}}
	if got := result.CountRecords(); got != 15 {
		t.Errorf("CountRecords() = %d, want 15", got)
	}
}
