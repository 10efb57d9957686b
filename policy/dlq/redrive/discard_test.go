package redrive

import (
	"slices"
	"sync"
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

func TestDiscardNamesWhatARedriveIsSending(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		r.putLetters(0, 20, 3)
		r.killAfter(r.options(), 3)
		r.putLetters(60, 5, 3)

		var late []int64
		result, err := Discard(r.t.Context(), DiscardOptions{
			Client: r.options().Client, Topic: "dlq.orders", TooLate: func(record Replay) { late = append(late, record.Offset) },
		})
		if err != nil || result.Discarded != 25 || result.TooLate != 20 || len(late) != 20 || slices.Max(late) != 57 {
			r.t.Errorf("got %+v, %v and the offsets %v; want only the first 20 named", result, err, late)
		}
	})
}

func TestDiscardNamesWhatWasReplayedWhileItRead(t *testing.T) {
	t.Parallel()
	r := newPurgeRig(t)
	putLetters(t, r.client, 3)

	replay := sync.OnceFunc(func() { r.replay("offset=1") })
	result, err := Discard(t.Context(), DiscardOptions{Client: r.opts, Topic: "dlq.orders", Progress: func(int64, int64) { replay() }})
	if err != nil || result.TooLate != 1 {
		t.Errorf("got %+v, %v; want 1 too late", result, err)
	}
}
