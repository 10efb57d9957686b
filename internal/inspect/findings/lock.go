package findings

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// lateWorkThresholds says how often work must outlast the lock to be a habit, and not a pause of a process or a
// network. The fewer the occasions, the larger must be the share of late batches.
var lateWorkThresholds = []struct {
	occasions int
	share     float64
}{{2, 0.5}, {3, 0.05}, {5, 0.01}, {20, 0}}

// findLockTooShort returns a finding if the work on a topic outlasts the lock. Only a late acknowledgement shows that a
// member has finished its work, and did not hang.
func findLockTooShort(v *ledger.View, t *ledger.Topic, excludedMembers map[*ledger.Member]bool) []Finding {
	late := slices.DeleteFunc(slices.Clone(t.Late), func(b *ledger.LateBatch) bool { return excludedMembers[b.Member] })
	if len(late) == 0 {
		return nil
	}

	total := sumSeries(slices.DeleteFunc(slices.Clone(v.Series[t]), func(s *ledger.Series) bool {
		return excludedMembers[s.Member]
	}))
	if total.LateBatches == 0 {
		return nil
	}

	// The share is measured over a few occasions in a row, so healthy hours around them change nothing.
	seen := nonOverlappingLateBatches(late)
	for _, enough := range lateWorkThresholds {
		for i, last := range seen[min(enough.occasions-1, len(seen)):] {
			during := t.Work().SumOverlapping(seen[i].Acquired, last.Acquired.Add(last.Hold).Add(1))
			// Large batches are few, and have most of the records.
			byRecords := float64(during.Late) / float64(max(during.Late+during.Accepted, 1))
			if max(float64(during.LateBatches)/float64(max(during.Batches, 1)), byRecords) >= enough.share {
				return []Finding{newLockTooShortFinding(v, t, &total, late)}
			}
		}
	}

	return nil
}

// nonOverlappingLateBatches returns the largest set of batches that did not overlap in time. One stall makes all
// members late at once.
func nonOverlappingLateBatches(late []*ledger.LateBatch) (apart []*ledger.LateBatch) {
	slices.SortFunc(late, func(a, b *ledger.LateBatch) int {
		return cmp.Compare(a.Acquired.Add(a.Hold), b.Acquired.Add(b.Hold))
	})

	end := micros.Time(math.MinInt64)
	for _, b := range late {
		// A client may fetch ahead, so a batch can begin before the previous one ends. Its lock expires after that.
		if b.Acquired.Add(b.Lock/2) >= end {
			apart = append(apart, b)
			end = b.Acquired.Add(b.Hold)
		}
	}
	return apart
}

// headroom is what a suggested lock or batch size leaves beyond what was needed.
const headroom = 1.2

func newLockTooShortFinding(v *ledger.View, t *ledger.Topic, total *ledger.Cell, late []*ledger.LateBatch) Finding {
	latest := late[len(late)-1]
	longest := slices.MaxFunc(late, func(a, b *ledger.LateBatch) int { return cmp.Compare(a.Hold, b.Hold) })
	lock := latest.Lock
	enough := roundUpLockDuration(time.Duration(float64(longest.Hold)*headroom) * time.Microsecond)

	since, size := latest.Acquired, maxBatchSizeWithinLock(v, t, late)
	clients := map[*ledger.Client]bool{}
	for _, b := range late {
		since = min(since, b.Acquired)
		clients[b.Member.Client] = true
	}

	f := Finding{
		Kind:    LockTooShort,
		Group:   t.Group.Name,
		Topic:   t.Title(),
		Basis:   Seen,
		Records: total.Distinct.Late.Records(),
		span: spanOfEvents(v, t, since, latest.Acquired.Add(latest.Hold),
			int64(len(nonOverlappingLateBatches(late)))),
		Example:         longest.Example.Partition.Record(longest.Example.Offset),
		LockMs:          lock.Milliseconds(),
		EnoughLockMs:    enough.Milliseconds(),
		EnoughBatchSize: size,
	}

	var needed []string
	if enough > absoluteMaxLock {
		f.EnoughLockMs = 0
	} else {
		needed = append(needed, "a lock duration of "+FormatDuration(enough))
	}
	if size > 0 {
		needed = append(needed, "batches of at most "+english.GroupedCount(size, "record"))
	}

	f.Advice = "The lock duration is the group's setting share.record.lock.duration.ms. " +
		"The timeline shows whether hold times, batch sizes or the lock duration have changed."
	f.Text = fmt.Sprintf("Processing in %s %s longer than the lock duration (%s)",
		topicName(t.Title()), presentOrPast(f.span, "is taking", "took"), formatMicros(lock))
	if needed != nil {
		f.Text += ": " + strings.Join(needed, " or ") + " would have been enough"
	}

	f.Text += "."
	f.appendAdvice(lockLimitAdvice(enough))

	by := english.GroupedCount(int64(len(clients)), "client")
	if len(clients) == 1 {
		by = clientDisplayName(v, latest.Member.Client.ClientKey)
	}

	f.Evidence = []string{
		fmt.Sprintf("%s of %s (%s) %s acknowledged after the lock had expired, by %s.",
			english.GroupDigits(total.LateBatches), english.GroupedCount(max(total.Batches, total.LateBatches),
				"batch"), english.GroupedCount(total.Late, "delivery"),
			english.OneOrMany(total.LateBatches, "was", "were"), by),
		fmt.Sprintf("The slowest batch had %s and took %s.",
			english.GroupedCount(longest.Records, "record"), formatMicros(longest.Hold)),
	}

	if isWorkInBulk(v, t, late) {
		f.addEvidence("The hold time hardly depends on the size of the batch, so a batch size limit would not help.")
	}
	f.Evidence = append(f.Evidence, describeLatestRefusedAck(t, v.From)...)
	if lockWasRaised(t, latest) {
		f.Evidence = append(f.Evidence,
			fmt.Sprintf("Since then, the lock duration has been raised to %s.", formatMicros(t.Lock)))
	} else if size > 0 {
		suggestBatchSizeLimit(v, t, &f, size)
	}
	return f
}

// The values of group.share.max.record.lock.duration.ms: its default, and the highest that a broker starts with.
const defaultMaxLock, absoluteMaxLock = time.Minute, time.Hour

// lockLimitAdvice says what keeps brokers from allowing a lock, or returns "".
func lockLimitAdvice(lock time.Duration) string {
	switch {
	case lock > absoluteMaxLock:
		return fmt.Sprintf("No broker allows a lock above %s, so members have to renew the locks of such long work.",
			FormatDuration(absoluteMaxLock))
	case lock > defaultMaxLock:
		return fmt.Sprintf("By default, brokers allow a lock duration of at most %s. For a longer one, first raise "+
			"the broker setting group.share.max.record.lock.duration.ms. Or let the consumers renew their "+
			"locks.", FormatDuration(defaultMaxLock))
	}
	return ""
}

// maxBatchSizeWithinLock returns how many records each of some batches would have finished within its lock. That may be
// none.
func maxBatchSizeWithinLock(v *ledger.View, t *ledger.Topic, late []*ledger.LateBatch) int64 {
	if isWorkInBulk(v, t, late) {
		return 0
	}

	size := int64(math.MaxInt64)
	for _, b := range withoutBatchesQueuedBehindLarger(late) {
		size = min(size, int64(float64(b.Records)*float64(b.Lock)/(float64(b.Hold)*headroom)))
	}
	return size
}

func lockWasRaised(t *ledger.Topic, since *ledger.LateBatch) bool {
	return t.Lock > since.Lock && t.LockAt > since.Acquired
}

// roundUpLockDuration rounds to a length that somebody would set.
func roundUpLockDuration(d time.Duration) time.Duration {
	step := time.Second
	switch {
	case d > 2*time.Minute:
		step = 30 * time.Second
	case d > 10*time.Second:
		step = 5 * time.Second
	}
	return (d + step - 1).Truncate(step)
}
