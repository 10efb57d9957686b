package dlq

import (
	"cmp"
	"context"
	"fmt"

	"github.com/ackproxy/ackproxy/policy"
)

// writeAll writes the dead letters of a request, at most max_letters at a time. A producer chooses how many records a batch has, so the memory must not grow with that number. All chunks share the deadlines.
func (w *work) writeAll(producing context.Context) {
	all := w.parts
	waiting := make([][]*item, len(all))
	for i := range all {
		waiting[i] = all[i].items
		all[i].items = nil
	}
	for next := 0; next < len(all) && w.all.Err() == nil; {
		first := next
		w.parts = nil
		w.queued = nil
		for room := w.policy.config.MaxLetters; next < len(all) && room > 0; {
			p := part{asked: all[next].asked}
			p.items, waiting[next] = expand(waiting[next], room)
			w.parts = append(w.parts, p)
			room -= len(p.items)
			if len(waiting[next]) == 0 {
				next++
			}
		}
		producing = w.deliver(producing)
		w.save(w.all)
		for i, p := range w.parts {
			for _, it := range p.items {
				it.drop()
				w.policy.remember(w.partition(&p), it, w.began)
				all[first+i].addResult(it)
			}
		}
	}
	for i := range all {
		for _, it := range waiting[i] {
			it.err = cmp.Or(it.err, w.all.Err())
			all[i].addResult(it)
		}
	}
	w.parts = all
}

// expand takes up to n items from the start of some ranges. A pending range gives one for each offset.
func expand(ranges []*item, n int) (taken, rest []*item) {
	for len(ranges) > 0 && len(taken) < n {
		it := ranges[0]
		if it.more == 0 || it.fate != pending {
			taken = append(taken, it)
			ranges = ranges[1:]
			continue
		}
		taken = append(taken, it.slice(it.offset, it.offset))
		it.offset++
		it.more--
	}
	return taken, ranges
}

func (it *item) last() int64 { return it.offset + it.more }

// slice returns an item for some offsets of a range whose writing has not started.
func (it *item) slice(first, last int64) *item {
	return &item{offset: first, more: last - first, asked: it.asked, renewing: it.renewing, count: it.count, lockUntil: it.lockUntil, acquired: it.acquired}
}

// addResult appends an item, or extends the last one if the verdict says the same about both.
func (p *part) addResult(it *item) {
	if n := len(p.items); n > 0 && it.continues(p.items[n-1]) {
		p.items[n-1].more += it.more + 1
		return
	}
	p.items = append(p.items, it)
}

func (it *item) continues(before *item) bool {
	sameAck := it.asked == before.asked && it.renewing == before.renewing
	sameDelivery := sameAck && it.count == before.count && it.acquired.Equal(before.acquired)
	sameResult := it.fate == before.fate && it.topic == before.topic && it.missing == before.missing
	sameError := (it.err == nil && before.err == nil) || fmt.Sprint(it.err) == fmt.Sprint(before.err)
	return it.offset == before.last()+1 && sameDelivery && sameResult && sameError
}

func (w *work) partition(p *part) sharePartition {
	return sharePartition{w.group.Name, policy.PartitionID{Topic: p.asked.TopicID, Index: p.asked.Index}}
}
