package redrive

import (
	"slices"
	"testing"

	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

func TestDiscardTakesOnlyWhatIsNotClosed(t *testing.T) {
	t.Parallel()
	r := newPurgeRig(t)
	r.put(dead(0, nil), dead(1, nil), dead(2, nil), acceptNote(2, letter.AcceptedLater), dead(3, nil),
		dead(4, nil), acceptNote(4, letter.AcceptedLate), dead(5, uncertainAt(2)))
	r.replay("offset=0")
	r.discard("offset=1")

	result, err := Discard(t.Context(), DiscardOptions{Client: r.opts, Topic: "dlq.orders"})
	want := DiscardResult{Topic: "dlq.orders", Read: 6, Discarded: 3, Replayed: 1, Duplicates: 1, Accepted: 1}
	if err != nil || result != want {
		t.Errorf("got %+v, %v; want %+v", result, err, want)
	}

	var discarded []int64
	r.check(ReadReplays(t.Context(), r.opts, func(replay Replay) {
		if replay.DiscardedFor != "" {
			discarded = append(discarded, replay.Offset)
		}
	}, func(string) {}))
	slices.Sort(discarded)
	if !slices.Equal(discarded, []int64{1, 3, 4, 5}) {
		t.Errorf("the history has discards of the offsets %v, want 1, 3, 4 and 5", discarded)
	}
}
