package redrive

import (
	"container/heap"
	"slices"
	"time"
)

// dueQueue has the offsets of scheduled dead letters in one partition. Those that are due leave it in the order of their
// offsets, so that one fetch reads many of them. The zero value is empty.
type dueQueue struct {
	waiting offsetHeap // by due time, in milliseconds since 1970
	due     offsetHeap // by offset
	// dueSinceMs is the earliest due time that has entered due since that was last empty.
	dueSinceMs int64
}

func (q *dueQueue) add(offset int64, due time.Time) {
	heap.Push(&q.waiting, rankedOffset{rank: due.UnixMilli(), offset: offset})
}

func (q *dueQueue) len() int { return q.waiting.Len() + q.due.Len() }

// nextDue must not be called for an empty queue.
func (q *dueQueue) nextDue() time.Time {
	if q.due.Len() > 0 {
		return time.UnixMilli(q.dueSinceMs)
	}
	return time.UnixMilli(q.waiting.at(0).rank)
}

// takeDue returns up to so many offsets, sorted.
func (q *dueQueue) takeDue(count int) (offsets []int64) {
	for nowMs := time.Now().UnixMilli(); q.waiting.Len() > 0 && q.waiting.at(0).rank <= nowMs; {
		if q.due.Len() == 0 {
			q.dueSinceMs = q.waiting.at(0).rank
		}
		offset := heap.Pop(&q.waiting).(rankedOffset).offset
		heap.Push(&q.due, rankedOffset{rank: offset, offset: offset})
	}
	for len(offsets) < count && q.due.Len() > 0 {
		offsets = append(offsets, heap.Pop(&q.due).(rankedOffset).offset)
	}
	return offsets
}

func (q *dueQueue) dropBefore(end int64) {
	for _, h := range []*offsetHeap{&q.waiting, &q.due} {
		for i := h.Len() - 1; i >= 0; i-- {
			if h.at(i).offset < end {
				h.Swap(i, h.Len()-1)
				h.Pop()
			}
		}
		heap.Init(h)
	}
}

type rankedOffset struct{ rank, offset int64 }

// heapChunkSize keeps a large heap from needing its memory twice while it grows.
const heapChunkSize = 4096

// offsetHeap implements heap.Interface. All chunks but the last are full, and none is empty.
type offsetHeap [][]rankedOffset

func (h offsetHeap) at(i int) *rankedOffset { return &h[i/heapChunkSize][i%heapChunkSize] }
func (h offsetHeap) Less(i, j int) bool     { return h.at(i).rank < h.at(j).rank }
func (h offsetHeap) Swap(i, j int)          { *h.at(i), *h.at(j) = *h.at(j), *h.at(i) }

func (h offsetHeap) Len() int {
	if len(h) == 0 {
		return 0
	}
	return (len(h)-1)*heapChunkSize + len(h[len(h)-1])
}

func (h *offsetHeap) Push(item any) {
	if h.Len()%heapChunkSize == 0 {
		*h = append(*h, make([]rankedOffset, 0, min(h.Len(), heapChunkSize))) // only the first chunk begins small
	}
	last := &(*h)[len(*h)-1]
	*last = append(*last, item.(rankedOffset))
}

func (h *offsetHeap) Pop() any {
	item := *h.at(h.Len() - 1)
	last := len(*h) - 1
	(*h)[last] = (*h)[last][:len((*h)[last])-1]
	if len((*h)[last]) == 0 {
		*h = slices.Delete(*h, last, last+1)
	}
	return item
}
