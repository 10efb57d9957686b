package ledger

import (
	"hash/maphash"

	"github.com/ackproxy/ackproxy/internal/util/micros"
	"github.com/ackproxy/ackproxy/internal/util/ranges"
)

// This file keeps the times in which a member had responses without records to its fetches.

// fetchResult is ordered: around a second with several results, the highest counts.
type fetchResult uint8

const (
	noFetch       fetchResult = iota
	otherResponse             // it shows that the broker responds, and nothing about the records
	emptyFetch
)

// fetchMargin is how many seconds before and after a response get its result, so that neighbours join.
const fetchMargin = minPause / 2

// fetchActivity has the results of fetches by the second, and by a hash of group, member and broker.
type fetchActivity struct {
	secondsBySession map[uint64]*ranges.Map[fetchResult]
	runs             int
	evictedAt        micros.Time // when the memory limit last cleared everything
}

func sessionHash(group, member string, broker int32) uint64 {
	return maphash.Comparable(hashSeed, [2]string{group, member}) + uint64(broker)
}

func (l *Ledger) recordFetchActivity(sessionKeyHash uint64, from, to micros.Time, result fetchResult) {
	const maxRuns = 100_000
	f := &l.fetches
	if f.runs > maxRuns {
		*f = fetchActivity{evictedAt: l.end}
	}
	if f.secondsBySession == nil {
		f.secondsBySession = map[uint64]*ranges.Map[fetchResult]{}
	}
	if f.secondsBySession[sessionKeyHash] == nil {
		f.secondsBySession[sessionKeyHash] = new(ranges.Map[fetchResult])
	}

	seconds := f.secondsBySession[sessionKeyHash]
	first := max(from.Add(-fetchMargin).Intervals(micros.Second), 0)
	for r := range seconds.Within(first, to.Add(fetchMargin).Intervals(micros.Second)) {
		f.runs += seconds.Set(r.First, r.Last, max(r.Value, result))
	}
}

// bestFetchResult returns the highest result of a session's fetches within fetchMargin of a span.
func (v *View) bestFetchResult(in session, during Span) (best fetchResult) {
	seconds := v.fetches.secondsBySession[sessionHash(in.Member.Group, in.Member.ID, in.Broker)]
	if seconds == nil || during.Length() < 0 {
		return noFetch
	}
	for r := range seconds.Within(during.From.Intervals(micros.Second), during.To.Intervals(micros.Second)) {
		best = max(best, r.Value)
	}
	return best
}

// hasEmptyFetchBetween reports whether a fetch has found no record after a time, and well before the next delivery. It
// asks the sessions of the deliveries before and after that time, which are known to have had the partition. Either
// burst may be nil.
func (v *View) hasEmptyFetchBetween(from micros.Time, before, after *deliveryBurst) bool {
	during := Span{From: from.Add(fetchMargin), To: v.End.Add(fetchMargin)}
	if after != nil {
		during.To = after.from.Add(-minPause)
	}
	return (before != nil && v.bestFetchResult(before.last, during) == emptyFetch) ||
		(after != nil && v.bestFetchResult(after.first, during) == emptyFetch)
}
