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

func (l *lostRecords) add(more ...lostRange) {
	room := min(len(more), maxLostRanges-len(l.ranges))
	l.ranges = append(l.ranges, more[:room]...)
	l.unlisted = l.unlisted || room < len(more)
}

// finish removes what a request acknowledges, apart from renewals.
func (l *lostRecords) finish(r *policy.Request) {
	b := askedBuffers.Get().(*askedBuffer)
	defer askedBuffers.Put(b)
	for _, asked := range b.read(r) {
		at := policy.PartitionID{Topic: asked.TopicID, Index: asked.Index}
		for _, p := range asked.Pieces {
			if p.Forwarded != policy.Renew {
				l.remove(lostRange{at, p.First, p.Last})
			}
		}
	}
}

func (l *lostRecords) remove(done lostRange) {
	overlaps := func(r lostRange) bool {
		return r.partition == done.partition && r.first <= done.last && done.first <= r.last
	}
	for i := slices.IndexFunc(l.ranges, overlaps); i >= 0; i = slices.IndexFunc(l.ranges, overlaps) {
		r := l.ranges[i]
		l.ranges = slices.Delete(l.ranges, i, i+1)
		if r.first < done.first {
			l.add(lostRange{r.partition, r.first, done.first - 1})
		}
		if r.last > done.last {
			l.add(lostRange{r.partition, done.last + 1, r.last})
		}
	}
}
