package findings

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/sharelag"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// lateBatch is a batch that its member finished after the lock had expired.
type lateBatch struct {
	member   *member
	example  example
	acquired int64
	hold     int64 // until its last acknowledgement
	lock     int64 // with renewals
	records  int64
}

// keptLateBatches is how many late batches of a topic are kept, to name a lock and a batch size.
const keptLateBatches = 200

// noteLate notes an acknowledgement after the lock.
func (b *batch) noteLate(d *part, status *story.LeaseStatus, at int64) {
	if b.late == nil {
		b.late = &lateBatch{member: b.member, example: example{d.partition, d.first, at}, acquired: b.acquired, lock: status.Until - b.acquired}
		t := d.partition.topic
		if len(t.late) >= 2*keptLateBatches {
			t.late = longestAndLatest(t.late)
		}
		t.late = append(t.late, b.late)
	}
	b.late.hold = max(b.late.hold, at-b.acquired)
	b.late.records = b.records
}

// longestAndLatest halves a list, and keeps the batch that decides which lock is enough.
func longestAndLatest(all []*lateBatch) []*lateBatch {
	old := all[:len(all)-keptLateBatches]
	longest := slices.MaxFunc(old, func(a, b *lateBatch) int { return cmp.Compare(a.hold, b.hold) })
	return append([]*lateBatch{longest}, all[len(old):]...)
}

// recurring says how often work must outlast the lock to be a habit, and not a pause of a process or a network. The
// fewer the occasions, the larger must be the share of late batches.
var recurring = []struct {
	occasions int
	share     float64
}{{2, 0.5}, {3, 0.05}, {5, 0.01}, {20, 0}}

// shortLock returns a finding if the work on a topic outlasts the lock. Only a late acknowledgement shows that a member has
// finished its work, and did not hang.
func (v *view) shortLock(t *topic) []Finding {
	late := slices.DeleteFunc(slices.Clone(t.late), func(b *lateBatch) bool { return v.abnormal[b.member] })
	var total cell
	for _, s := range v.series[t] {
		if len(late) > 0 && !v.abnormal[s.member] {
			total.add(new(s.sum()))
		}
	}
	if total.lateBatches == 0 {
		return nil
	}
	// The share is that of a few occasions in a row, so healthy hours around them change nothing.
	seen := occasions(late)
	for _, enough := range recurring {
		for i, last := range seen[min(enough.occasions-1, len(seen)):] {
			during := t.work().between(seen[i].acquired, last.acquired+last.hold+1)
			// Large batches are few, and have most of the records.
			byRecords := float64(during.Late) / float64(max(during.Late+during.Accepted, 1))
			if max(float64(during.lateBatches)/float64(max(during.batches, 1)), byRecords) >= enough.share {
				return []Finding{v.shortLockFinding(t, &total, late)}
			}
		}
	}
	return nil
}

// occasions returns the largest set of batches that did not overlap in time. One stall makes all members late at once.
func occasions(late []*lateBatch) (apart []*lateBatch) {
	slices.SortFunc(late, func(a, b *lateBatch) int { return cmp.Compare(a.acquired+a.hold, b.acquired+b.hold) })
	end := int64(math.MinInt64)
	for _, b := range late {
		// A client may fetch ahead, so a batch can begin before the previous one ends. Its lock expires after that.
		if b.acquired+b.lock/2 >= end {
			apart = append(apart, b)
			end = b.acquired + b.hold
		}
	}
	return apart
}

// headroom is what a suggested lock or batch size leaves beyond what was needed.
const headroom = 1.2

// longestBrokerLock is the default of the brokers' group.share.max.record.lock.duration.ms.
const longestBrokerLock = time.Minute

func (v *view) shortLockFinding(t *topic, total *cell, late []*lateBatch) Finding {
	latest := late[len(late)-1]
	longest := slices.MaxFunc(late, func(a, b *lateBatch) int { return cmp.Compare(a.hold, b.hold) })
	lock := latest.lock
	enough := roundUp(time.Duration(float64(longest.hold)*headroom) * time.Microsecond)
	since, size := latest.acquired, int64(math.MaxInt64)
	clients := map[*client]bool{}
	for _, b := range late {
		since = min(since, b.acquired)
		size = min(size, int64(float64(b.records)*float64(b.lock)/(float64(b.hold)*headroom)))
		clients[b.member.client] = true
	}
	f := Finding{
		Group: t.group.name, Topic: t.title(), Basis: Seen, Records: total.Late,
		span:    v.spanOfEvents(t, since, latest.acquired+latest.hold, int64(len(occasions(late)))),
		Example: longest.example.partition.record(longest.example.offset),
		LockMs:  lock / 1000, EnoughLockMs: enough.Milliseconds(), EnoughBatchSize: size,
	}
	remedy := "a lock of " + Duration(enough)
	f.Advice = fmt.Sprintf("Set the group's share.record.lock.duration.ms to %d", enough.Milliseconds())
	if enough > longestBrokerLock {
		f.Advice += " (above the brokers' default for group.share.max.record.lock.duration.ms)"
	}
	if size > 0 {
		remedy += " or batches of " + count(size, "record")
		f.Advice += ", or " + longest.member.library.batchSetting(size)
	}
	switch {
	case v.configOf(t)[sharelag.RenewEnabled] == "false" || t.refusal.ackType == event.AckRenew:
		f.Advice += ". Renewing the lock needs " + sharelag.RenewEnabled + "=true for the group"
	case longest.member.library.canRenew():
		f.Advice += ", or renew the lock during long work"
	}
	f.Advice += "."
	f.Text = fmt.Sprintf("Work on %s %s longer than the lock of %s: %s would have been enough.", name(t.title()), f.span.tense("takes", "took"), duration(lock), remedy)

	by := count(int64(len(clients)), "pod")
	if len(clients) == 1 {
		by = latest.member.client.title()
	}
	f.Evidence = []string{
		fmt.Sprintf("%s of %s, with %s, %s acknowledged after the lock had expired, by %s.",
			Number(total.lateBatches), count(max(total.batches, total.lateBatches), "batch"), count(total.Late, "record"), verb(total.lateBatches, "was", "were"), by),
		fmt.Sprintf("The slowest had %s and took %s.", count(longest.records, "record"), duration(longest.hold)),
	}
	f.Evidence = append(f.Evidence, t.refusal.evidence(v.from)...)
	if t.lock > lock && t.lockAt > latest.acquired {
		f.Evidence = append(f.Evidence, fmt.Sprintf("Since then, the lock has been raised to %s.", duration(t.lock)))
	}
	return f
}

// roundUp rounds to a length that somebody would set.
func roundUp(d time.Duration) time.Duration {
	step := time.Second
	switch {
	case d > 2*time.Minute:
		step = 30 * time.Second
	case d > 10*time.Second:
		step = 5 * time.Second
	}
	return (d + step - 1).Truncate(step)
}
