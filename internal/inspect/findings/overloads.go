package findings

import (
	"cmp"
	"slices"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// A backlog can give a member minutes of work at once. Until it acknowledges, it looks as if it hung on a record. This
// file tells the two apart by the pace that the work has had.

// expiredBatch is a batch that has outlasted its lock.
type expiredBatch struct {
	member   *ledger.Member
	acquired micros.Time
	lock     micros.Duration
	records  int64
	finished micros.Time // its late acknowledgement; 0: there was none
}

// expiredUnackedBatches returns the expired batches that have had no acknowledgement.
func expiredUnackedBatches(v *ledger.View, t *ledger.Topic) (all []expiredBatch) {
	index := map[*ledger.Batch]int{}
	for _, account := range v.Accounts[t] {
		for _, d := range v.Abandoned[account.Partition] {
			if d.Cause != ledger.CauseLockExpired {
				continue
			}

			if _, known := index[d.Batch]; !known {
				index[d.Batch] = len(all)
				all = append(all, expiredBatch{
					member:   d.Batch.Member,
					acquired: d.Batch.Acquired,
					lock:     cmp.Or(d.Batch.Lock, ledger.DefaultLock),
				})
			}
			all[index[d.Batch]].records += d.Last - d.First + 1
		}
	}

	return all
}

// expiredBatchStreak is a run of expired batches that one member works through without a break. At the earlier pace, it
// outlasts the lock.
type expiredBatchStreak struct {
	ledger.Span                    // up to when the member should be done
	member                         *ledger.Member
	pace                           ledger.Sample
	lock                           micros.Duration
	batches, records, largestBatch int64
}

func (s *expiredBatchStreak) addBatch(b expiredBatch) {
	s.batches++
	s.records += b.records
	s.largestBatch = max(s.largestBatch, b.records)
	if b.finished > 0 {
		s.To = max(s.To, b.finished)
	} else {
		s.To = s.To.Add(micros.Duration(float64(b.records) * s.pace.TimePerRecord()))
	}
}

// expectedWorkTime is the time that the records take at the earlier pace.
func (s *expiredBatchStreak) expectedWorkTime() micros.Duration {
	return micros.Duration(float64(s.records) * s.pace.TimePerRecord())
}

// findMemberOverloads returns the overloads of a topic, the oldest first.
func findMemberOverloads(v *ledger.View, t *ledger.Topic) (all []*expiredBatchStreak) {
	batches := expiredUnackedBatches(v, t)
	for _, b := range t.Late {
		batches = append(batches, expiredBatch{
			member:   b.Member,
			acquired: b.Acquired,
			lock:     b.Lock,
			records:  b.Records,
			finished: b.Acquired.Add(b.Hold),
		})
	}

	slices.SortStableFunc(batches, func(a, b expiredBatch) int { return cmp.Compare(a.acquired, b.acquired) })
	const maxItems = 1000 // each can cost a pass over the intervals
	latest := map[*ledger.Member]*expiredBatchStreak{}
	for _, b := range batches[max(0, len(batches)-maxItems):] {
		f := latest[b.member]
		if f == nil || b.acquired > f.To {
			pace := t.Work().SumOverlapping(0, b.acquired).Samples[ledger.Slowness]
			if pace.Batches < minFaultyBatches {
				continue
			}

			f = &expiredBatchStreak{
				Span:   ledger.Span{From: b.acquired, To: b.acquired},
				member: b.member,
				pace:   pace,
				lock:   b.lock,
			}

			latest[b.member] = f
			all = append(all, f)
		}

		f.addBatch(b)
	}

	return slices.DeleteFunc(all, func(f *expiredBatchStreak) bool {
		usualSize := f.pace.TimePerBatch() / f.pace.TimePerRecord()
		return float64(f.largestBatch) <= 2*usualSize || f.expectedWorkTime() <= f.lock
	})
}

// allExpiredDuringOverloads reports whether each of some deliveries has expired while its member was busy with an
// overload.
func allExpiredDuringOverloads(overloads []*expiredBatchStreak, deliveries []ledger.Abandoned) bool {
	for _, d := range deliveries {
		covers := func(f *expiredBatchStreak) bool {
			return f.member == d.Batch.Member && f.From <= d.Batch.Acquired && d.Batch.Acquired <= f.To
		}
		if d.Cause != ledger.CauseLockExpired || !slices.ContainsFunc(overloads, covers) {
			return false
		}
	}
	return true
}

// addOverloadFinding makes sure that the findings of a topic name overloads that go on, and suggest a batch size limit
// for them.
func addOverloadFinding(v *ledger.View, t *ledger.Topic, overloads []*expiredBatchStreak, found []Finding) []Finding {
	var latest *expiredBatchStreak
	var batches int64
	during := ledger.Span{Ongoing: true}
	for _, f := range overloads {
		if f.To.Add(f.lock) >= v.End && f.lock >= t.Lock && !v.IsGone(f.member) {
			latest = f
			batches += f.batches
			during = during.With(ledger.Span{From: f.From, To: v.End})
		}
	}

	isHandled := func(f Finding) bool {
		hasGroupRemedy := f.Kind != Outlier && f.Remedy != nil
		return f.span.Ongoing && (f.Kind == Poison || hasGroupRemedy)
	}
	if batches < 2 || slices.ContainsFunc(found, isHandled) { // a single batch may have met a pause of its process
		return found
	}

	i := slices.IndexFunc(found, func(f Finding) bool { return f.Kind == LockTooShort })
	if i < 0 {
		f := newTopicFinding(LockTooShort, t, during,
			"The backlog of %s is being delivered in batches that probably take longer than the lock duration (%s).",
			topicName(t.Title()), formatMicros(latest.lock))
		f.Basis = Inferred
		f.LockMs = latest.lock.Milliseconds()
		f.Records = latest.largestBatch
		i = len(found)
		found = append(found, f)
	}

	f := &found[i]
	f.span.Ongoing = true
	f.addEvidence("%s received %s, which take %s at the earlier processing speed.",
		english.Capitalize(clientDisplayName(v, latest.member.Client.ClientKey)), english.GroupedCount(latest.records,
			"record"),
		formatMicros(latest.expectedWorkTime()))
	if !isWorkInBulk(v, t, t.Late) {
		suggestBatchSizeLimit(v, t, f, batchSizeThatFitsLock(v, t, &latest.pace))
	}
	return found
}

// withoutBatchesQueuedBehindLarger leaves out the small batches that were late because their member worked on a far
// larger one. franz-go fetches those ahead, and they say nothing about the size that fits the lock.
func withoutBatchesQueuedBehindLarger(late []*ledger.LateBatch) []*ledger.LateBatch {
	return slices.DeleteFunc(slices.Clone(late), func(small *ledger.LateBatch) bool {
		return slices.ContainsFunc(late, func(large *ledger.LateBatch) bool {
			overlaps := small.Acquired < large.Acquired.Add(large.Hold) &&
				large.Acquired < small.Acquired.Add(small.Hold)
			return large.Member == small.Member && overlaps &&
				large.Records >= distinctBatchSizeRatio*max(small.Records, 1)
		})
	})
}
