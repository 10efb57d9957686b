package tryout

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/ackproxy/ackproxy/internal/util/times"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/chaos"
)

// Place is the position of a record.
type Place struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
}

// String returns the form that "ackproxy explain" takes.
func (p Place) String() string { return fmt.Sprintf("%s/%d/%d", p.Topic, p.Partition, p.Offset) }

// entry is the state of a record.
type entry struct {
	Record
	place     Place
	delivered int
	count     int  // the highest delivery count
	result    int8 // Accept or Reject, if the broker got one for the latest delivery and has not refused it
	confirmed bool // the broker has responded to that acknowledgement
	finished  bool // the broker does not deliver it again

	firstDelivery time.Time
	lastDelivery  time.Time
	asked         bool      // the consumer has sent an acknowledgement for it
	settled       time.Time // when it was first confirmed or finished
}

func (e *entry) rejected() bool { return e.result == policy.Reject }
func (e *entry) givenUp() bool  { return e.finished && e.result == 0 }
func (e *entry) dropped() bool  { return e.rejected() || e.givenUp() }
func (e *entry) open() bool     { return !e.finished && e.result == 0 }

// book has the state of all records, and the times that expectations are measured by.
type book struct {
	entries    []*entry
	partitions [][]*entry // by partition and offset

	mu      sync.Mutex
	sent    map[int8]int // acknowledged records by type, whatever the response was
	clock   clock
	largest int // the most records in one delivery from a partition
}

type clock struct {
	progress   time.Time // when a record was last settled; zero before the first delivery
	began      time.Time
	firstFault time.Time
	fault      time.Time
	stall      time.Duration // the longest time without progress
	lock       time.Duration // as the broker reports it
}

// newBook gives each record its position in a new topic.
func newBook(t chaos.Traffic, records []Record) *book {
	b := &book{partitions: make([][]*entry, t.Partitions), sent: map[int8]int{}}
	for i, r := range records {
		p := i % t.Partitions
		e := &entry{Record: r, place: Place{t.Topic, int32(p), int64(i / t.Partitions)}}
		b.entries = append(b.entries, e)
		b.partitions[p] = append(b.partitions[p], e)
	}
	return b
}

// workable returns the records that the consumer has to work on.
func (b *book) workable() []*entry {
	return filter(b.entries, func(e *entry) bool { return !e.Poison })
}

// between returns the entries from first to last. Clients can claim any partition and offsets.
func (b *book) between(partition int32, first, last int64) []*entry {
	if partition < 0 || int(partition) >= len(b.partitions) {
		return nil
	}
	all := b.partitions[partition]
	first = max(first, 0)
	last = min(last, int64(len(all))-1)
	if first > last {
		return nil
	}
	return all[first : last+1]
}

func (b *book) times() clock {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.clock
}

func (b *book) fault(f chaos.Fault) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.clock.noteFault(f.At)
}

func (c *clock) noteFault(at time.Time) {
	if c.firstFault.IsZero() {
		c.firstFault = at
	}
	c.fault = at
}

// resetClock keeps the time so far from counting against the consumer, because the test itself has held it up.
func (b *book) resetClock() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if c := &b.clock; !c.progress.IsZero() {
		c.progress = time.Now()
		c.fault = time.Now()
	}
}

// markSettled records the progress that a settled record means. The caller holds the tracker's mutex.
func (b *book) advance(e *entry) {
	if e.settled.IsZero() {
		e.settled = time.Now()
	}
	if c := &b.clock; !c.progress.IsZero() {
		c.stall = max(c.stall, time.Since(c.progress))
		c.progress = time.Now()
	}
}

// recordDelivery returns the number of records in the delivery.
func (b *book) delivered(d *policy.Delivery) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.clock.progress.IsZero() {
		b.clock.progress = time.Now()
		b.clock.began = b.clock.progress
	}
	records := 0
	for _, a := range d.Acquired {
		b.clock.lock = max(b.clock.lock, a.LockUntil.Sub(a.Acquired))
		for _, e := range b.between(d.Partition, a.First, a.Last) {
			records++
			e.lastDelivery = time.Now()
			if e.delivered == 0 {
				e.firstDelivery = e.lastDelivery
			}
			e.delivered++
			if int(a.DeliveryCount) > e.count {
				e.count = int(a.DeliveryCount)
				e.result = 0
				e.confirmed = false
			}
			if e.Poison {
				b.clock.noteFault(time.Now())
			}
		}
	}
	b.largest = max(b.largest, records)
	return records
}

// largestDelivery returns the most records that the consumer has got from a partition at once.
func (b *book) largestDelivery() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.largest
}

// ask records acknowledgements that the consumer has sent. It returns copies of the records that had none before.
func (b *book) ask(p *policy.Partition) (first []entry) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, r := range p.Ranges {
		for _, e := range b.between(p.Index, r.First, r.Last) {
			if !e.asked && e.delivered > 0 && r.Type != policy.Renew {
				e.asked = true
				first = append(first, *e)
			}
		}
	}
	return first
}

// settledBetween counts the records that were settled after from, and not after to. It also returns when the last one was.
func (b *book) settledBetween(from, to time.Time) (records int, last time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, e := range b.entries {
		if e.settled.After(from) && !e.settled.After(to) {
			records++
			last = times.Later(last, e.settled)
		}
	}
	return records, last
}

// acknowledged records the acknowledgements for one partition, and reports whether the broker has applied an Accept.
func (b *book) acknowledged(o *policy.Outcome, d *policy.Decided, limit policy.DeliveryLimit) (accepted bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	code, answered := o.Reply.Code(d.TopicID, d.Index)
	for _, p := range d.Pieces {
		entries := b.between(d.Index, p.First, p.Last)
		b.sent[p.Asked] += len(entries)
		if code != 0 || p.Withheld || o.Decision.Close == policy.CloseBefore {
			continue
		}
		for _, e := range entries {
			switch {
			case e.confirmed:
			case p.Forwarded == policy.Accept || p.Forwarded == policy.Reject:
				e.result = p.Forwarded
				e.confirmed = answered
				if answered {
					accepted = accepted || e.result == policy.Accept
					b.advance(e)
				}
			case p.Forwarded == policy.Release && answered && e.hasReachedBrokerLimit(limit):
				e.finished = true
				b.advance(e)
			}
		}
	}
	return accepted
}

func (e *entry) hasReachedBrokerLimit(limit policy.DeliveryLimit) bool {
	return e.count >= limit.Count && limit.Source == policy.LimitFromBroker
}

// startsAt records the group's start offset, and reports whether the partition is settled. The broker has archived each earlier record that nobody has accepted or rejected.
func (b *book) startsAt(partition int32, offset int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, e := range b.between(partition, 0, offset-1) {
		if !e.finished && !e.confirmed {
			b.advance(e)
		}
		e.finished = true
	}
	return max(offset, 0) >= int64(len(b.partitions[partition]))
}

// caughtUp reports whether a partition is settled: each record is known to be, or was delivered and the group has no lag.
func (b *book) caughtUp(partition int32, noLag bool) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	mayBeUnsettled := func(e *entry) bool { return !e.confirmed && !e.finished && (!noLag || e.delivered == 0) }
	return !slices.ContainsFunc(b.partitions[partition], mayBeUnsettled)
}

// nearLimit reports whether another fault could help to use up the deliveries of a record.
func (b *book) nearLimit(limit int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.ContainsFunc(b.entries, func(e *entry) bool { return e.open() && e.count >= max(policy.MinDeliveryLimit, limit-2) })
}
