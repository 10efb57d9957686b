package dlq

import (
	"cmp"
	"encoding/binary"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
)

// Limits of recentLetters. A redrive replays an evicted dead letter as if no Accept had been seen.
const (
	recentInAll       = 50_000
	recentLettersEach = 10_000 // for a partition: the most records that a broker keeps in flight
	recentAcceptsEach = 256
)

// recentLetters matches dead letters with Accepts of the same or a later delivery of their record. Such a dead letter comes from
// a Reject that the broker refused, or never got. Either can be seen first: a slow member may reject after another has accepted.
type recentLetters struct {
	// ends has the offset after the highest dead letter, for all partitions that share a slot. A first delivery is usually beyond it, so its Accept needs no lock. Writers hold mu.
	ends [1024]atomic.Int64

	mu         sync.Mutex
	partitions *simplelru.LRU[sharePartition, *recent]
	entries    int
}

type sharePartition struct {
	group string
	policy.PartitionID
}

type recent struct {
	letters []recentLetter       // sorted by offset
	accepts []policy.Acquisition // redeliveries only, since a first delivery has no earlier one
	late    []policy.Acquisition // accepted after their lock
}

type recentLetter struct {
	offset         int64
	acquired       time.Time // when the dead-lettered delivery began
	written        int64     // the time in the dead letter's header
	cluster, topic string
	late           bool // a late Accept was queued for the history topic
	cancelled      bool // a timely Accept was queued for the history topic
}

// cancellation says that a dead letter need not be replayed, or that its record was accepted late.
type cancellation struct {
	cluster, topic string // where the dead letter was written
	entry          history.Entry
}

func (l *recentLetter) cancel(kind history.Kind, at sharePartition, accepted *policy.Acquisition) cancellation {
	return cancellation{l.cluster, l.topic, history.Entry{Kind: kind, TopicID: at.Topic.String(), Partition: at.Index,
		Offset: l.offset, Group: at.group, Value: max(l.written, accepted.Acquired.UnixMilli())}}
}

func newRecentLetters() *recentLetters {
	r := &recentLetters{}
	r.partitions, _ = simplelru.NewLRU(recentInAll, func(_ sharePartition, p *recent) { r.entries -= p.size() }) // fails only for sizes below 1
	return r
}

func (p *recent) size() int { return len(p.letters) + len(p.accepts) + len(p.late) }

func (p *recent) find(offset int64) (int, bool) {
	return slices.BinarySearchFunc(p.letters, offset, func(l recentLetter, offset int64) int { return cmp.Compare(l.offset, offset) })
}

// end returns the slot of a partition in endOffsets. Topic ids are random, so they need no hashing.
func (r *recentLetters) end(at policy.PartitionID) *atomic.Int64 {
	return &r.ends[(binary.LittleEndian.Uint32(at.Topic[:])+uint32(at.Index))%uint32(len(r.ends))]
}

// mayMatch reports whether the Accept of a delivery can concern a dead letter, now or later.
func (r *recentLetters) mayMatch(at policy.PartitionID, a *policy.Acquisition) bool {
	return a.DeliveryCount > 1 || a.First < r.end(at).Load()
}

// update changes the entries of a partition, and then enforces the limits.
func (r *recentLetters) update(at sharePartition, create bool, change func(*recent)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p, known := r.partitions.Get(at)
	if !known && !create {
		return
	}
	if !known {
		p = &recent{}
		r.partitions.Add(at, p)
	}
	r.entries -= p.size()
	change(p)
	p.letters = p.letters[max(0, len(p.letters)-recentLettersEach):]
	p.accepts = p.accepts[max(0, len(p.accepts)-recentAcceptsEach):]
	p.late = p.late[max(0, len(p.late)-recentAcceptsEach):]
	for r.entries += p.size(); r.entries > recentInAll; {
		r.partitions.RemoveOldest()
	}
}

// written records a dead letter, and returns its cancellation if a later delivery was accepted already.
func (r *recentLetters) written(at sharePartition, l recentLetter) (due []cancellation) {
	r.update(at, true, func(p *recent) {
		end := r.end(at.PartitionID)
		end.Store(max(end.Load(), l.offset+1))
		i, found := p.find(l.offset)
		if found && p.letters[i].acquired.After(l.acquired) { // a cancellation covers all earlier dead letters of the record
			l.acquired = p.letters[i].acquired
		}
		for j := range p.accepts {
			if a := &p.accepts[j]; a.First <= l.offset && l.offset <= a.Last && a.Acquired.After(l.acquired) {
				due = append(due, l.cancel(history.Accepted, at, a))
				return
			}
		}
		if j := slices.IndexFunc(p.late, func(a policy.Acquisition) bool { return a.First <= l.offset && l.offset <= a.Last }); j >= 0 {
			l.late = true
			due = append(due, l.cancel(history.AcceptedLate, at, &p.late[j]))
		}
		if found {
			p.letters[i] = l
		} else {
			p.letters = slices.Insert(p.letters, i, l)
		}
	})
	return due
}

// accepted records a confirmed Accept of a delivery, and returns the cancellations for the dead letters of that and earlier deliveries.
func (r *recentLetters) accepted(at sharePartition, a policy.Acquisition) (due []cancellation) {
	r.update(at, a.DeliveryCount > 1, func(p *recent) {
		if a.DeliveryCount > 1 {
			p.accepts = append(p.accepts, a)
		}
		for i, _ := p.find(a.First); i < len(p.letters) && p.letters[i].offset <= a.Last; i++ {
			l := &p.letters[i]
			if a.Acquired.After(l.acquired) || a.Acquired.Equal(l.acquired) && !l.cancelled {
				due = append(due, l.cancel(history.Accepted, at, &a))
				l.acquired = a.Acquired // a repeated Accept cancels nothing
				l.cancelled = true
			}
		}
	})
	return due
}

// acceptedLate records an Accept that came after the lock expired, and returns the entries for the dead letters of its records.
func (r *recentLetters) acceptedLate(at sharePartition, a policy.Acquisition) (due []cancellation) {
	r.update(at, true, func(p *recent) {
		p.late = append(p.late, a)
		for i, _ := p.find(a.First); i < len(p.letters) && p.letters[i].offset <= a.Last; i++ {
			if l := &p.letters[i]; !l.late {
				l.late = true
				due = append(due, l.cancel(history.AcceptedLate, at, &a))
			}
		}
	})
	return due
}

// attempted reports whether a dead letter was begun for any offset from first to last.
func (r *recentLetters) attempted(at sharePartition, first, last int64) (found bool) {
	r.update(at, false, func(p *recent) {
		i, _ := p.find(first)
		found = i < len(p.letters) && p.letters[i].offset <= last
	})
	return found
}

// remember records the dead letter of an item. Even one that failed may have reached its topic.
func (p *Policy) remember(at sharePartition, it *item, written time.Time) {
	if it.durable() {
		p.written.set(at, it, writtenLetter{exists: true})
	}
	if it.topic != "" {
		p.cancel(p.recent.written(at, recentLetter{
			offset: it.offset, acquired: it.acquired, written: written.UnixMilli(), cluster: it.cluster, topic: it.topic,
		}))
	}
}

// cancelDeadLettersOnAccept handles a forwarded Accept from a member that was delivered the records. Brokers return no error to anyone who acknowledges archived records, so only an Accept within the lock cancels dead letters. A later Accept is recorded as late: it shows that the work was done, whatever the broker's response.
func (p *Policy) observeAccept(r *policy.Request, d *policy.Decided, piece *policy.Piece, confirmed bool) {
	partition := policy.PartitionID{Topic: d.TopicID, Index: d.Index}
	isLate := func(a policy.Acquisition) bool { return !a.LockUntil.IsZero() && !r.Received.Before(a.LockUntil) }
	matters := func(a policy.Acquisition) bool { return p.recent.mayMatch(partition, &a) || isLate(a) }
	for i := range r.Held {
		h := &r.Held[i]
		if h.TopicID != d.TopicID || h.Partition != d.Index || !slices.ContainsFunc(h.Acquired, matters) {
			continue
		}
		at := sharePartition{string(r.GroupID), partition}
		for _, a := range within(h.Acquired, policy.Range{First: piece.First, Last: piece.Last}) {
			switch {
			case a.Forwarded == policy.Release || a.Forwarded == policy.Reject:
			case isLate(a):
				p.cancel(p.recent.acceptedLate(at, a))
			case confirmed && r.Received.Before(a.LockUntil):
				p.cancel(p.recent.accepted(at, a))
			}
		}
	}
}
