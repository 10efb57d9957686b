package ledger

import (
	"hash/maphash"
	"slices"
	"unique"

	"github.com/ackproxy/ackproxy/internal/inspect/limitlog"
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
	leaderMoved // later fetches of the session may lack a partition that it had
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
	if after != nil && v.hasEmptyFetch(after.first, during) {
		return true
	}
	return before != nil && v.hasEmptyFetch(before.last, during) &&
		v.bestFetchResult(before.last, Span{From: before.to.Add(fetchMargin), To: during.To}) != leaderMoved
}

// hasEmptyFetch is false under a pause or a limit, which can empty a fetch, too.
func (v *View) hasEmptyFetch(in session, during Span) bool {
	isLimiting := func(l *limitlog.Limit) bool {
		return l.From <= during.To && (l.State == limitlog.Active || l.To >= during.From)
	}
	return v.bestFetchResult(in, during) == emptyFetch &&
		!slices.ContainsFunc(v.LimitsByGroup[in.Member.Group], isLimiting)
}

// LongestEmptyFetch returns how long a fetch of a group has waited for records in vain, or 0.
func (v *View) LongestEmptyFetch(group string) micros.Duration {
	if groupActivity := v.Activities[group]; groupActivity != nil {
		return groupActivity.longestEmptyFetch
	}
	return 0
}

// groupAtBroker has the address of the broker.
type groupAtBroker struct{ group, upstream string }

func (s *Stream) recordEmptyFetch(key groupAtBroker, at micros.Time) {
	known, isKnown := s.lastEmptyFetches[key]
	if at <= known || (!isKnown && len(s.lastEmptyFetches) >= maxServedGroups) {
		return
	}
	if s.lastEmptyFetches == nil {
		s.lastEmptyFetches = map[groupAtBroker]micros.Time{}
	}
	s.lastEmptyFetches[unique.Make(key).Value()] = at // Make copies the strings
}
