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

// A delay stops the member's whole connection. While all its work fails, that costs nothing. Otherwise good records wait, and a record that always fails would cost them a delay in each of its deliveries. At first the two look alike: a streak of records fails without an Accept. So a member that also accepts has three accounts for delays, by the evidence for an outage. Records that always fail can empty the first two, and still leave the third for an outage. Only a long streak needs none.
const (
	noRun = iota // the request is about no record of the present streak
	oneRecord
	several
	accounts
)

// refillShare is the part of the time that the delays of each account may take in the long run. Idle time refills all in full.
var refillShare = [accounts]float64{noRun: 0.025, oneRecord: 0.025, several: 0.05}

const (
	// smallBudget is the size of the account noRun while few records fail. The others have what one record needs to survive.
	smallBudget = time.Second
	// fullBudget applies if so many fail that a part of the work may be down, or if the member has too few records to tell.
	fullBudget   = maxDelay
	manyFailures = 0.04
	// roundTrip is the part of a wait for records that is not idle time.
	roundTrip = 200 * time.Millisecond

	// longRun is how many first deliveries must fail in a row for delays without a limit. They keep an outage from burning a backlog.
	longRun = 10
	// Bad records can come in streaks, too. That shows only afterwards: the next Accept is not for a record that has failed. For badRunMemory, a streak must then be twice as long.
	badRunMemory = 10 * time.Minute

	// The share of failures is that of about the last second, and counts for little below sampleSize records.
	halfLife   = time.Second
	sampleSize = 30

	maxBudgets = 1 << 14 // members; one that is forgotten starts anew
	maxDelays  = 64      // how many delays a budget remembers one by one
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

// of is findForMember, but creates a budget if there is none.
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

	accepts       bool    // it has accepted a record since its first failure
	first, failed float64 // its recent first deliveries, and those of them that have failed
	spent         [accounts]time.Duration

	badRun   int64 // the length of the longest streak of bad records
	badRunAt time.Time

	run    run
	delays []pastDelay // the oldest first
}

// run is what has happened since a member's latest Accept.
type run struct {
	length  int64      // first deliveries that have failed
	records []recordID // the first longRun of them
	lost    bool       // since the first of them, a record has failed in its last delivery

	spent      [accounts]time.Duration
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
		p := &r.Partitions[i]
		before := len(failures)
		countBefore := failureCount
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
		b.run.sinceFirst = 0
	}
	b.run.length += failureCount
	b.run.records = append(b.run.records, failures[:min(len(failures), longRun-len(b.run.records))]...)
}

// noteLastFailure notes that a record has failed, and will not come again.
func (b *budget) noteLastFailure() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.run.lost = b.run.length > 0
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
	for i, share := range refillShare {
		b.spent[i] = max(0, b.spent[i]-idle-time.Duration(float64(elapsed)*share))
	}
	decay := math.Exp2(-float64(elapsed) / float64(halfLife))
	b.first *= decay
	b.failed *= decay
	if r.Received.Sub(b.badRunAt) > badRunMemory {
		b.badRun = 0
	}
	b.updated = later(b.updated, r.Received)
	b.busyUntil = later(b.busyUntil, r.Received)
}

// endFailureStreak is called for an Accept. recovered says that a record was accepted that had failed before.
func (b *budget) endRun(recovered bool) {
	switch r := &b.run; {
	case !recovered && r.length >= longRun:
		b.badRun = max(b.badRun, r.length)
		b.badRunAt = b.updated
	case recovered && !r.lost && r.length > 1: // an outage was bridged, and the next may come soon
		for i := range b.spent {
			b.spent[i] = max(0, b.spent[i]-r.spent[i])
		}
	}
	b.accepts = true
	b.run = run{records: b.run.records[:0]}
}

func (b *budget) hasLongRun() bool { return b.run.length >= max(longRun, 2*b.badRun) }

// continuesRun reports whether a request is about a record that has failed since the latest Accept.
func (b *budget) continuesRun(r *policy.Request) bool {
	return b.run.length >= longRun || slices.ContainsFunc(b.run.records, func(id recordID) bool {
		return acknowledges(r, id.partition, &policy.Acquisition{First: id.offset, Last: id.offset})
	})
}

// grant is a delay that a budget allows.
type grant struct {
	delay   time.Duration
	account int // accountCount: no account is charged
}

// fullestAccount returns the most that a request can get from one account. neededDelay is what one record needs to survive.
func (b *budget) fullestAccount(r *policy.Request, whole time.Duration, other otherWork) grant {
	size := smallBudget
	if b.first < 2*sampleSize || b.failed >= manyFailures*(b.first+sampleSize) {
		size = fullBudget
	}
	best := grant{size - b.spent[noRun], noRun}
	aboutToShow := b.run.length == 1 && !other.since.IsZero() // whether more than one record fails
	if !b.continuesRun(r) || aboutToShow {
		return best
	}
	account := oneRecord
	if b.run.length > 1 {
		account = several
	}
	if left := whole - b.spent[account]; left >= best.delay {
		return grant{left, account}
	}
	return best
}

// otherWork describes the records that a member holds beside those of a request, and has yet to acknowledge.
type otherWork struct {
	since     time.Time // when their oldest lock began; zero: there are none
	sameBatch bool      // some came with those of the request, and all of that are first deliveries
}

// allow returns the delay that a request gets for a record with a delivery count.
func (b *budget) allow(r *policy.Request, do *Do, count int16, other otherWork) grant {
	b.mu.Lock()
	defer b.mu.Unlock()
	// The rest of the batch is about to show whether all work fails. A delay would hold up its Accepts, and shorten its lock.
	if other.sameBatch && b.run.length < longRun {
		return grant{}
	}
	var g grant
	onlyFails := !b.accepts && b.run.length != 1 // a budget begins with a failure, so one record says nothing yet
	if onlyFails || b.hasLongRun() {
		g = grant{maxDelay, accounts}
	} else {
		g = b.fullestAccount(r, do.delaysUpTo(max(count, policy.DefaultDeliveryLimit-1)), other)
	}
	// Brokers deliver records one by one when they near their limit, and each would be delayed anew. Once records are being lost
	// all the same, the delays of the others count for it, too.
	if b.run.lost {
		g.delay = min(g.delay, do.delaysUpTo(count)-b.run.sinceFirst)
	}
	if !other.since.IsZero() {
		g.delay = min(g.delay, maxDelay-b.delayedSince(other.since))
	}
	g.delay = min(max(g.delay, 0)+b.running(r.Received), do.delayAt(count))
	return g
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
func (b *budget) spend(r *policy.Request, g grant) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delay := g.delay
	added := delay - b.running(r.Received)
	if added <= 0 {
		return
	}
	if g.account < accounts {
		b.spent[g.account] += added
		b.run.spent[g.account] += added
	}
	b.run.sinceFirst += added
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
