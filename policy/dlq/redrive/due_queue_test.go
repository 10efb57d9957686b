package redrive

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

func TestDueQueueGivesDueOffsetsInOrder(t *testing.T) {
	t.Parallel()
	const total, dropped = 3*heapChunkSize + 7, heapChunkSize + 3
	random := rand.New(rand.NewPCG(1, 2))
	var queue dueQueue
	for _, offset := range random.Perm(total) {
		wait := time.Hour + time.Duration(random.IntN(1000))*time.Second
		if offset%2 == 0 {
			wait = -wait
		}
		queue.add(int64(offset), time.Now().Add(wait))
	}

	got := queue.takeDue(1)
	queue.dropBefore(dropped)
	got = append(got, queue.takeDue(total)...)

	want := []int64{0}
	for offset := int64(dropped + 1); offset < total; offset += 2 {
		want = append(want, offset)
	}
	if waiting := total - dropped - (len(want) - 1); !slices.Equal(got, want) || queue.len() != waiting {
		t.Errorf("got %d due offsets and %d waiting ones, want %d in order and %d", len(got), queue.len(), len(want), waiting)
	}
}
