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

func (q *dueQueue) len() int { return len(q.waiting) + len(q.due) }

// nextDue must not be called for an empty queue.
func (q *dueQueue) nextDue() time.Time {
	if len(q.due) > 0 {
		return time.UnixMilli(q.dueSinceMs)
	}
	return time.UnixMilli(q.waiting[0].rank)
}

// takeDue returns up to so many offsets, sorted.
func (q *dueQueue) takeDue(count int) (offsets []int64) {
	for nowMs := time.Now().UnixMilli(); len(q.waiting) > 0 && q.waiting[0].rank <= nowMs; {
		if len(q.due) == 0 {
			q.dueSinceMs = q.waiting[0].rank
		}
		offset := heap.Pop(&q.waiting).(rankedOffset).offset
		heap.Push(&q.due, rankedOffset{rank: offset, offset: offset})
	}
	for len(offsets) < count && len(q.due) > 0 {
		offsets = append(offsets, heap.Pop(&q.due).(rankedOffset).offset)
	}
	return offsets
}

func (q *dueQueue) dropBefore(end int64) {
	for _, h := range []*offsetHeap{&q.waiting, &q.due} {
		*h = slices.Clone(slices.DeleteFunc(*h, func(o rankedOffset) bool { return o.offset < end }))
		heap.Init(h)
	}
}

type rankedOffset struct{ rank, offset int64 }

// offsetHeap implements heap.Interface.
type offsetHeap []rankedOffset

func (h offsetHeap) Len() int           { return len(h) }
func (h offsetHeap) Less(i, j int) bool { return h[i].rank < h[j].rank }
func (h offsetHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *offsetHeap) Push(item any)     { *h = append(*h, item.(rankedOffset)) }

func (h *offsetHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
