package rules

import (
	"hash/maphash"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/ackproxy/ackproxy/policy"
)

// A delay stops the member's whole connection. While all its work fails, that costs nothing. Otherwise good records wait, and a
// record that always fails would cost them a delay in each of its deliveries. So a member that also accepts has a budget.
const (
	// smallBudget is how long a member may be delayed at once while few of its records fail.
	smallBudget = time.Second
	// fullBudget applies if so many fail that a part of the work may be down, or if the member has had nothing to do.
	fullBudget   = maxDelay
	manyFailures = 0.04
	longIdle     = 500 * time.Millisecond
	// refillShare is the part of the time that delays may take in the long run. Idle time refills the budget in full.
	refillShare = 0.025
	// roundTrip is the part of a wait for records that is not idle time.
	roundTrip = 200 * time.Millisecond
	// shortestDelay keeps the budget from being spent in pieces that help no record.
	shortestDelay = 250 * time.Millisecond

	// A run of failed first deliveries without an Accept counts as an outage, whose delays have no budget. One record is enough,
	// and one more for each debtPerRecord that was spent in vain, up to longRun.
	debtPerRecord = 500 * time.Millisecond
	longRun       = 10
	// Bad records can come in runs, too. That shows only afterwards: they use up their deliveries, and none recovers. For
	// badRunMemory, only a longer run then counts as an outage.
	badRunMemory = 10 * time.Minute
	maxDebt      = 30 * time.Second

	// The share of failures is that of about the last second, and counts for little below sampleSize records.
	halfLife   = time.Second
	sampleSize = 20

	maxBudgets = 1 << 14 // members; one that is forgotten starts anew
	maxDelays  = 64      // that a budget remembers one by one
)

// budgets has a budget for each member that a rule with a delay has matched.
type budgets struct {
	seed maphash.Seed
	all  *lru.Cache[uint64, *budget]
	any  atomic.Bool
}

func newBudgets() *budgets {
	b := &budgets{seed: maphash.MakeSeed()}
	b.all, _ = lru.New[uint64, *budget](maxBudgets) // fails only for sizes below 1
	return b
}

// keyOf includes the principal, because others can claim a member's group and id.
func (b *budgets) keyOf(r *policy.Request) uint64 {
	names := [...]uint64{maphash.String(b.seed, r.Principal.Name), maphash.Bytes(b.seed, r.GroupID), maphash.Bytes(b.seed, r.MemberID)}
	return maphash.Comparable(b.seed, names)
}

// find returns the budget of the member that has sent a request, or nil.
func (b *budgets) find(r *policy.Request) *budget {
	if !b.any.Load() {
		return nil
	}
	found, _ := b.all.Get(b.keyOf(r))
	return found
}

// of is find, but begins a budget if there is none.
func (b *budgets) of(r *policy.Request) *budget {
	if found := b.find(r); found != nil {
		return found
	}
	made := &budget{updated: r.Received, busyUntil: r.Received}
	b.any.Store(true)
	if earlier, found, _ := b.all.PeekOrAdd(b.keyOf(r), made); found {
		return earlier
	}
	return made
}

// budget is what one member has lately acknowledged, and how long it was delayed, over all its brokers.
type budget struct {
	mu        sync.Mutex
	updated   time.Time
	busyUntil time.Time // its latest request, or the end of its latest delay

	accepts       bool          // it has accepted a record
	first, failed float64       // its recent first deliveries, and those of them that have failed
	debt          time.Duration // delays that have held up good records

	badRun   int64 // the longest run of bad records
	badRunAt time.Time

	// These count since the latest Accept.
	runLength  int64      // first deliveries that have failed
	run        []recordID // the first longRun of them
	lost       bool       // a record has failed in its last delivery, after delays without a budget
	idle       time.Duration
	outage     time.Duration // delays without a budget
	sinceFirst time.Duration // those since the latest first delivery that has failed
	outageHits int           // their number

	delays []pastDelay // the oldest first
}

type recordID struct {
	partition policy.PartitionID
	offset    int64
}

type pastDelay struct {
	end    time.Time
	length time.Duration
}

// eachDelivery calls f for each known delivery that a request acknowledges, with its type.
func eachDelivery(p *policy.Partition, f func(a *policy.Acquisition, ack int8)) {
	ranges := p.Ranges
	for i := range p.Acquired {
		a := &p.Acquired[i]
		for ranges[0].Last < a.First { // each delivery lies within one range
			ranges = ranges[1:]
		}
		f(a, ranges[0].Type)
	}
}

// note learns from the acknowledgements of a request, before any rule acts on them.
func (b *budget) note(r *policy.Request) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.advance(r)
	var accepted, acceptedAgain bool
	var failures []recordID // that follow the last Accept of their partition
	var failureCount int64
	for i := range r.Partitions {
		p, before, countBefore := &r.Partitions[i], len(failures), failureCount
		eachDelivery(p, func(a *policy.Acquisition, ack int8) {
			failed := ack == policy.Release || ack == policy.Reject
			if ack == policy.Accept {
				accepted = true
				acceptedAgain = acceptedAgain || a.DeliveryCount > 1
				failures = failures[:before]
				failureCount = countBefore
			}
			if a.DeliveryCount > 1 || !failed && ack != policy.Accept {
				return
			}
			b.first += float64(a.Last - a.First + 1)
			if !failed {
				return
			}
			b.failed += float64(a.Last - a.First + 1)
			failureCount += a.Last - a.First + 1
			for offset := a.First; offset <= a.Last && len(failures) < longRun; offset++ {
				failures = append(failures, recordID{policy.PartitionID{Topic: p.TopicID, Index: p.Index}, offset})
			}
		})
	}
	if accepted {
		b.endRun(acceptedAgain)
	}
	if failureCount > 0 {
		b.sinceFirst = 0
	}
	b.runLength += failureCount
	b.run = append(b.run, failures[:min(len(failures), longRun-len(b.run))]...)
}

// noteLastFailure notes that a record has failed, and will not come again.
func (b *budget) noteLastFailure() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.lost = b.lost || b.outage > 0
}

// stillOwed returns how much of the delays of a record's deliveries so far has yet to pass. Brokers deliver records one by one
// when they near their limit, and each would be delayed anew. Once records are being lost all the same, the delays of the others
// count for it, too.
func (b *budget) stillOwed(total time.Duration) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.lost {
		return total
	}
	return max(0, total-b.sinceFirst)
}

// advance refills the budget for the time up to a request.
func (b *budget) advance(r *policy.Request) {
	delivered := r.Received
	for i := range r.Partitions {
		for _, a := range r.Partitions[i].Acquired {
			delivered = earlier(delivered, a.Acquired)
		}
	}
	idle := max(0, delivered.Sub(b.busyUntil)-roundTrip)
	elapsed := max(0, r.Received.Sub(b.updated))
	b.idle += idle
	b.debt = max(0, b.debt-idle-time.Duration(float64(elapsed)*refillShare))
	decay := math.Exp2(-float64(elapsed) / float64(halfLife))
	b.first *= decay
	b.failed *= decay
	if r.Received.Sub(b.badRunAt) > badRunMemory {
		b.badRun = 0
	}
	b.updated = later(b.updated, r.Received)
	b.busyUntil = later(b.busyUntil, r.Received)
}

// endRun is for an Accept. The delays since the last one become debt, unless they have bridged a true outage. recovered says that
// a record was accepted that had failed before.
func (b *budget) endRun(recovered bool) {
	wereBad := b.lost && !recovered
	if wereBad {
		b.badRun = max(b.badRun, b.runLength)
		b.badRunAt = b.updated
	}
	wasOutage := b.runLength >= longRun && !wereBad || recovered && b.outageHits > 1 // other members may get the records that recover
	if !wasOutage {
		b.debt = min(b.debt+b.outage, maxDebt)
	}
	b.accepts = true
	b.lost = false
	b.sinceFirst = 0
	b.runLength = 0
	b.run = b.run[:0]
	b.idle = 0
	b.outage = 0
	b.outageHits = 0
}

// inOutage reports whether all work seems to fail, and a request is about that.
func (b *budget) inOutage(r *policy.Request) bool {
	switch {
	case !b.accepts || b.hasLongRun():
		return true
	case b.runLength <= max(b.badRun, int64(b.debt/debtPerRecord)):
		return false
	}
	return slices.ContainsFunc(b.run, func(id recordID) bool {
		return acknowledges(r, id.partition, &policy.Acquisition{First: id.offset, Last: id.offset})
	})
}

func (b *budget) hasLongRun() bool { return b.runLength >= longRun && b.runLength > b.badRun }

// otherWork describes the records that a member holds beside those of a request, and has yet to acknowledge.
type otherWork struct {
	since     time.Time // when their oldest lock began; zero: there are none
	sameBatch bool      // some came with those of the request, and all of that are first deliveries
}

// allows returns for how long a request may be delayed.
func (b *budget) allows(r *policy.Request, other otherWork) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	// The rest of the batch is about to show whether all work fails. A delay would hold up its Accepts, and shorten its lock.
	if other.sameBatch && !b.hasLongRun() {
		return 0
	}
	left := maxDelay
	if !b.inOutage(r) {
		left = smallBudget - b.debt
		if b.idle >= longIdle || b.failed >= manyFailures*(b.first+sampleSize) {
			left = fullBudget - b.debt
		}
	}
	if !other.since.IsZero() {
		left = min(left, maxDelay-b.delayedSince(other.since))
	}
	if left < shortestDelay {
		left = 0
	}
	return left + b.running(r.Received)
}

// running returns what is left of the delays on the member's other connections. A delay beside them costs nothing more.
func (b *budget) running(now time.Time) time.Duration {
	if len(b.delays) == 0 {
		return 0
	}
	return max(0, b.delays[len(b.delays)-1].end.Sub(now))
}

func (b *budget) delayedSince(t time.Time) (total time.Duration) {
	for _, d := range b.delays {
		total += min(d.length, max(0, d.end.Sub(t)))
	}
	return total
}

// spend counts the delay of a request.
func (b *budget) spend(r *policy.Request, delay time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	added := delay - b.running(r.Received)
	if added <= 0 {
		return
	}
	if b.inOutage(r) {
		b.outage += added
		b.sinceFirst += added
		b.outageHits++
	} else {
		b.debt += added
	}
	end := r.Received.Add(delay)
	b.busyUntil = later(b.busyUntil, end.Add(delay/10)) // the empty answer of a delayed fetch waits, too
	if len(b.delays) == maxDelays {                     // the sum stays right for a lock that is older than both
		b.delays[1].length += b.delays[0].length
		b.delays = slices.Delete(b.delays, 0, 1)
	}
	b.delays = append(b.delays, pastDelay{end, added})
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
