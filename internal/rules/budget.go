package rules

import (
	"hash/maphash"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/ackproxy/ackproxy/internal/util/times"
	"github.com/ackproxy/ackproxy/policy"
)

// A delay stops the member's whole connection. While all its work fails, that costs nothing. Otherwise good records
// wait, and a record that always fails would cost them a delay in each of its deliveries. At first the two look alike:
// a streak of records fails without an Accept. So a member that also accepts has three accounts for delays, by the
// evidence for an outage. Records that always fail can empty the first two, and still leave the third for an outage.
// Only a long streak needs none.
const (
	accountNoStreak = iota // the request is about no record of the present streak
	accountOneRecord
	accountSeveral
	accountCount
)

// refillShare is the part of the time that the delays of each account may take in the long run. Idle time refills all
// in full.
var refillShare = [accountCount]float64{accountNoStreak: 0.025, accountOneRecord: 0.025, accountSeveral: 0.05}

const (
	// smallBudget is the size of the account accountNoStreak while few records fail. The others have what one record
	// needs to survive.
	smallBudget = time.Second
	// fullBudget applies if so many fail that a part of the work may be down, or if the member has too few records to
	// tell.
	fullBudget       = maxDelay
	highFailureShare = 0.04
	// roundTrip is the part of a wait for records that is not idle time.
	roundTrip = 200 * time.Millisecond

	// longStreak is how many first deliveries must fail in a row for delays without a limit. They keep an outage from
	// burning a backlog.
	longStreak = 10
	// Bad records can come in streaks, too. That shows only afterwards: the next Accept is not for a record that has
	// failed. For badStreakRetention, a streak must then be twice as long.
	badStreakRetention = 10 * time.Minute

	// The share of failures is measured over about the last second, and counts for little below sampleSize records.
	halfLife   = time.Second
	sampleSize = 30

	maxBudgets = 1 << 14 // members; one that is forgotten starts anew
	maxDelays  = 64      // how many delays a budget remembers one by one
)

// delayBudgets has a budget for each member that a rule with a delay has matched.
type delayBudgets struct {
	seed       maphash.Seed
	byMember   *lru.Cache[uint64, *delayBudget]
	hasEntries atomic.Bool
}

func newDelayBudgets() *delayBudgets {
	b := &delayBudgets{seed: maphash.MakeSeed()}
	b.byMember, _ = lru.New[uint64, *delayBudget](maxBudgets) // fails only for sizes below 1
	return b
}

// hashMember includes the principal, because others can claim a member's group and id.
func (b *delayBudgets) hashMember(r *policy.Request) uint64 {
	names := [...]uint64{maphash.String(b.seed, r.Principal.Name), maphash.Bytes(b.seed, r.GroupID),
		maphash.Bytes(b.seed, r.MemberID)}
	return maphash.Comparable(b.seed, names)
}

// findForMember returns the budget of the member that has sent a request, or nil.
func (b *delayBudgets) findForMember(r *policy.Request) *delayBudget {
	if !b.hasEntries.Load() {
		return nil
	}
	found, _ := b.byMember.Get(b.hashMember(r))
	return found
}

// getOrCreate is findForMember, but creates a budget if there is none.
func (b *delayBudgets) getOrCreate(r *policy.Request) *delayBudget {
	if found := b.findForMember(r); found != nil {
		return found
	}
	created := &delayBudget{updatedAt: r.Received, busyUntil: r.Received}
	b.hasEntries.Store(true)
	if existing, found, _ := b.byMember.PeekOrAdd(b.hashMember(r), created); found {
		return existing
	}
	return created
}

// delayBudget is what one member has lately acknowledged, and how long it was delayed, over all its brokers.
type delayBudget struct {
	mu        sync.Mutex
	updatedAt time.Time
	busyUntil time.Time // its latest request, or the end of its latest delay

	hasAccepted                       bool    // it has accepted a record since its first failure
	firstDeliveries, failedDeliveries float64 // its recent first deliveries, and how many of them have failed
	spent                             [accountCount]time.Duration

	badStreak   int64 // the length of the longest streak of bad records
	badStreakAt time.Time

	streak failureStreak
	delays []pastDelay // the oldest first
}

// failureStreak is what has happened since a member's latest Accept.
type failureStreak struct {
	length  int64      // first deliveries that have failed
	records []recordID // the first longStreak of them
	lost    bool       // since the first of them, a record has failed in its last delivery

	spent      [accountCount]time.Duration
	sinceFirst time.Duration // the delays since the latest first delivery that has failed
}

type recordID struct {
	partition policy.PartitionID
	offset    int64
}

type pastDelay struct {
	end    time.Time
	length time.Duration
}

// forEachAckedDelivery calls f for each known delivery that a request acknowledges, with its type.
func forEachAckedDelivery(p *policy.Partition, f func(a *policy.Acquisition, ack int8)) {
	ranges := p.Ranges
	for i := range p.Acquired {
		a := &p.Acquired[i]
		for ranges[0].Last < a.First { // each delivery lies within one range
			ranges = ranges[1:]
		}
		f(a, ranges[0].Type)
	}
}

// recordAcks learns from the acknowledgements of a request, before any rule acts on them.
func (b *delayBudget) recordAcks(r *policy.Request) {
	b.mu.Lock()
	defer b.mu.Unlock()

	b.refillForElapsedTime(r)
	var accepted, acceptedAgain bool
	var failures []recordID // that follow the last Accept of their partition
	var failureCount int64
	for i := range r.Partitions {
		p := &r.Partitions[i]
		before := len(failures)
		countBefore := failureCount
		forEachAckedDelivery(p, func(a *policy.Acquisition, ack int8) {
			failed := ack == policy.Release || ack == policy.Reject
			if ack == policy.Accept {
				accepted = true
				acceptedAgain = acceptedAgain || a.DeliveryCount > 1
				failures = failures[:before]
				failureCount = countBefore
			}
			if a.DeliveryCount > 1 || (!failed && ack != policy.Accept) {
				return
			}

			b.firstDeliveries += float64(a.Last - a.First + 1)
			if !failed {
				return
			}

			b.failedDeliveries += float64(a.Last - a.First + 1)
			failureCount += a.Last - a.First + 1
			for offset := a.First; offset <= a.Last && len(failures) < longStreak; offset++ {
				failures = append(failures, recordID{
					partition: policy.PartitionID{Topic: p.TopicID, Index: p.Index},
					offset:    offset,
				})
			}
		})
	}

	if accepted {
		b.endFailureStreak(acceptedAgain)
	}
	if failureCount > 0 {
		b.streak.sinceFirst = 0
	}

	b.streak.length += failureCount
	b.streak.records = append(b.streak.records, failures[:min(len(failures), longStreak-len(b.streak.records))]...)
}

// recordLastDeliveryFailure records that a record has failed, and will not come again.
func (b *delayBudget) recordLastDeliveryFailure() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.streak.lost = b.streak.length > 0
}

// refillForElapsedTime refills the budget for the time up to a request.
func (b *delayBudget) refillForElapsedTime(r *policy.Request) {
	delivered := r.Received
	for i := range r.Partitions {
		for _, a := range r.Partitions[i].Acquired {
			delivered = times.Earlier(delivered, a.Acquired)
		}
	}

	idle := max(0, delivered.Sub(b.busyUntil)-roundTrip)
	elapsed := max(0, r.Received.Sub(b.updatedAt))
	for i, share := range refillShare {
		b.spent[i] = max(0, b.spent[i]-idle-time.Duration(float64(elapsed)*share))
	}

	decay := math.Exp2(-float64(elapsed) / float64(halfLife))
	b.firstDeliveries *= decay
	b.failedDeliveries *= decay

	if r.Received.Sub(b.badStreakAt) > badStreakRetention {
		b.badStreak = 0
	}

	b.updatedAt = times.Later(b.updatedAt, r.Received)
	b.busyUntil = times.Later(b.busyUntil, r.Received)
}

// endFailureStreak is called for an Accept. recovered says that a record was accepted that had failed before.
func (b *delayBudget) endFailureStreak(recovered bool) {
	switch streak := &b.streak; {
	case !recovered && streak.length >= longStreak:
		b.badStreak = max(b.badStreak, streak.length)
		b.badStreakAt = b.updatedAt
	case recovered && !streak.lost && streak.length > 1: // an outage was bridged, and the next may come soon
		for i := range b.spent {
			b.spent[i] = max(0, b.spent[i]-streak.spent[i])
		}
	}
	b.hasAccepted = true
	b.streak = failureStreak{records: b.streak.records[:0]}
}

func (b *delayBudget) hasLongFailureStreak() bool {
	return b.streak.length >= max(longStreak, 2*b.badStreak)
}

// continuesFailureStreak reports whether a request is about a record that has failed since the latest Accept.
func (b *delayBudget) continuesFailureStreak(r *policy.Request) bool {
	return b.streak.length >= longStreak || slices.ContainsFunc(b.streak.records, func(id recordID) bool {
		return acknowledgesWholeLease(r, id.partition, &policy.Acquisition{First: id.offset, Last: id.offset})
	})
}

// delayGrant is a delay that a budget allows.
type delayGrant struct {
	delay   time.Duration
	account int // accountCount: no account is charged
}

// grantFromFullestAccount returns the most that a request can get from one account. neededDelay is what one record
// needs to survive.
func (b *delayBudget) grantFromFullestAccount(
	r *policy.Request,
	neededDelay time.Duration,
	other otherHeldRecords,
) delayGrant {
	size := smallBudget
	if b.firstDeliveries < 2*sampleSize || b.failedDeliveries >= highFailureShare*(b.firstDeliveries+sampleSize) {
		size = fullBudget
	}

	best := delayGrant{delay: size - b.spent[accountNoStreak], account: accountNoStreak}
	aboutToShow := b.streak.length == 1 && !other.since.IsZero() // whether more than one record fails
	if !b.continuesFailureStreak(r) || aboutToShow {
		return best
	}

	account := accountOneRecord
	if b.streak.length > 1 {
		account = accountSeveral
	}
	if left := neededDelay - b.spent[account]; left >= best.delay {
		return delayGrant{delay: left, account: account}
	}
	return best
}

// otherHeldRecords describes the records that a member holds beside the records of a request, and has yet to
// acknowledge.
type otherHeldRecords struct {
	since     time.Time // when their oldest lock began; zero: there are none
	sameBatch bool      // some came with the records of the request, and all of that are first deliveries
}

// grantDelay returns the delay that a request gets for a record with a delivery count.
func (b *delayBudget) grantDelay(r *policy.Request, do *Do, deliveryCount int16, other otherHeldRecords) delayGrant {
	b.mu.Lock()
	defer b.mu.Unlock()

	// The rest of the batch is about to show whether all work fails. A delay would hold up its Accepts, and shorten its
	// lock.
	if other.sameBatch && b.streak.length < longStreak {
		return delayGrant{}
	}

	var g delayGrant
	// a budget begins with a failure, so one record says nothing yet
	onlyFails := !b.hasAccepted && b.streak.length != 1
	if onlyFails || b.hasLongFailureStreak() {
		g = delayGrant{delay: maxDelay, account: accountCount}
	} else {
		g = b.grantFromFullestAccount(r, do.totalDelayUpTo(max(deliveryCount, policy.DefaultDeliveryLimit-1)), other)
	}

	// Brokers deliver records one by one when they near their limit, and each would be delayed anew. Once records are
	// being lost all the same, the delays of the others count for it, too.
	if b.streak.lost {
		g.delay = min(g.delay, do.totalDelayUpTo(deliveryCount)-b.streak.sinceFirst)
	}
	if !other.since.IsZero() {
		g.delay = min(g.delay, maxDelay-b.totalDelaySince(other.since))
	}

	g.delay = min(max(g.delay, 0)+b.remainingActiveDelay(r.Received), do.delayForDelivery(deliveryCount))
	return g
}

// remainingActiveDelay returns what is left of the delays on the member's other connections. A delay beside them costs
// nothing more.
func (b *delayBudget) remainingActiveDelay(now time.Time) time.Duration {
	if len(b.delays) == 0 {
		return 0
	}
	return max(0, b.delays[len(b.delays)-1].end.Sub(now))
}

func (b *delayBudget) totalDelaySince(t time.Time) (total time.Duration) {
	for _, d := range b.delays {
		total += min(d.length, max(0, d.end.Sub(t)))
	}
	return total
}

// chargeDelay counts the delay of a request.
func (b *delayBudget) chargeDelay(r *policy.Request, g delayGrant) {
	b.mu.Lock()
	defer b.mu.Unlock()

	delay := g.delay
	added := delay - b.remainingActiveDelay(r.Received)
	if added <= 0 {
		return
	}
	if g.account < accountCount {
		b.spent[g.account] += added
		b.streak.spent[g.account] += added
	}

	b.streak.sinceFirst += added
	end := r.Received.Add(delay)
	b.busyUntil = times.Later(b.busyUntil, end.Add(delay/10)) // the empty response of a delayed fetch waits, too

	if len(b.delays) == maxDelays { // the sum stays right for a lock that is older than both
		b.delays[1].length += b.delays[0].length
		b.delays = slices.Delete(b.delays, 0, 1)
	}
	b.delays = append(b.delays, pastDelay{end: end, length: added})
}
