package leases

import (
	"slices"

	"github.com/ackproxy/ackproxy/policy"
)

// maxLostRanges limits the memory for one member.
const maxLostRanges = 64

type lostRange struct {
	partition   policy.PartitionID
	first, last int64
}

// lostRecords are those that a member has lost with a connection, and may still work on.
type lostRecords struct {
	ranges   []lostRange
	unlisted bool // there are more, so no acknowledgement shows that the work is over
}

func (l *lostRecords) isEmpty() bool { return len(l.ranges) == 0 && !l.unlisted }

func (l *lostRecords) addRanges(more ...lostRange) {
	capacity := min(len(more), maxLostRanges-len(l.ranges))
	l.ranges = append(l.ranges, more[:capacity]...)
	l.unlisted = l.unlisted || capacity < len(more)
}

// removeAcknowledged removes what a request acknowledges, apart from renewals.
func (l *lostRecords) removeAcknowledged(r *policy.Request) {
	b := ackBufferPool.Get().(*ackBuffer)
	defer ackBufferPool.Put(b)
	for _, acked := range b.parseAcks(r) {
		partition := policy.PartitionID{Topic: acked.TopicID, Index: acked.Index}
		for _, p := range acked.Pieces {
			if p.Forwarded != policy.Renew {
				l.removeRange(lostRange{partition: partition, first: p.First, last: p.Last})
			}
		}
	}
}

func (l *lostRecords) removeRange(done lostRange) {
	overlaps := func(r lostRange) bool {
		return r.partition == done.partition && r.first <= done.last && done.first <= r.last
	}
	for i := slices.IndexFunc(l.ranges, overlaps); i >= 0; i = slices.IndexFunc(l.ranges, overlaps) {
		r := l.ranges[i]
		l.ranges = slices.Delete(l.ranges, i, i+1)
		if r.first < done.first {
			l.addRanges(lostRange{partition: r.partition, first: r.first, last: done.first - 1})
		}
		if r.last > done.last {
			l.addRanges(lostRange{partition: r.partition, first: done.last + 1, last: r.last})
		}
	}
}
