package demo

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestPattern(t *testing.T) {
	t.Parallel()
	counts := map[kgo.AckStatus]int{}
	other := 0
	for offset := range int64(10_000) {
		s := ackPattern{seed: 7}.chooseAckType("orders", 1, offset, 1)
		counts[s]++
		if s != (ackPattern{seed: 7}).chooseAckType("orders", 1, offset, 1) {
			t.Fatal("the same seed gave a different acknowledgement")
		}
		if s != (ackPattern{seed: 8}).chooseAckType("orders", 1, offset, 1) {
			other++
		}
		if last := (ackPattern{seed: 7}).chooseAckType("orders", 1, offset, lastRelease+1); last == kgo.AckRelease {
			t.Fatalf("offset %d is released at a delivery after lastRelease", offset)
		}
	}

	for s, want := range map[kgo.AckStatus]int{kgo.AckAccept: 7200, kgo.AckRelease: 1800, kgo.AckReject: 1000} {
		if n := counts[s]; n < want*9/10 || n > want*11/10 {
			t.Errorf("%s: %d, about %d wanted", s, n, want)
		}
	}

	if other < 1000 {
		t.Errorf("records that differ with another seed: got %d, want at least 1000", other)
	}
}
