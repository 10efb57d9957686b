// Package pace measures the members whose fetches are capped, and gives the gate its inputs: how many records fit their lock, when a quota lets them fetch again, and whether they are in slow start. It decides nothing itself. Start with [Members].
package pace

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/ackproxy/ackproxy/internal/wiring/fetchlimit"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/proxy/internal/flow/gate"
	"github.com/ackproxy/ackproxy/proxy/internal/leases"
)

const (
	// maxMembers limits the memory. A member that is forgotten starts again with single records.
	maxMembers = 1 << 16
	// idleFor is after how long without a request a member is forgotten.
	idleFor = 10 * time.Minute
	// usualLock stands in until an answer has stated the lock.
	usualLock = 30 * time.Second
)

// Members has the measurements. Only answers of brokers create them. The zero value is ready, and is safe for concurrent use.
type Members struct {
	any atomic.Bool

	mu       sync.Mutex
	all      *simplelru.LRU[fetchlimit.MemberKey, *member]
	backlogs map[fetchlimit.MemberKey]backlog // a whole group's key has no member id
}

// member is one member over all its connections.
type member struct {
	work
	brokers   map[string]*broker // by address
	lock      time.Duration
	seen      time.Time
	slowStart slowStart
}

// Any reports whether anything is known about any member. It takes no lock.
func (ms *Members) Any() bool { return ms.any.Load() }

// begin prepares the zero value, before something is added. The caller holds the lock.
func (ms *Members) begin() {
	if ms.all == nil {
		ms.all, _ = simplelru.NewLRU[fetchlimit.MemberKey, *member](maxMembers, nil) // fails only for sizes below 1
		ms.backlogs = map[fetchlimit.MemberKey]backlog{}
	}
	ms.any.Store(true)
}

// Inputs returns what the gate needs for a fetch of a member from a broker. Call it only if Any is true.
func (ms *Members) Inputs(key fetchlimit.MemberKey, upstream string) (p gate.Pace) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	now := time.Now()
	m, known := ms.all.Get(key)
	if !known {
		return p
	}
	m.seen = now
	p.Measured = true
	p.Fit, p.WholeBatches = m.batchSize()
	if b := m.brokers[upstream]; b != nil {
		if m.mayCauseThrottle(now) {
			p.QuotaWait = max(0, b.next.Sub(now))
		}
		p.MoreElsewhere = m.mayHurry(b) && b.full.IsZero() && m.hasBacklog(now)
	}
	return p
}

// mayShortenPoll reports whether a fetch from b may get a short MaxWaitMs. It keeps a member from spinning on an idle broker while it works, or while the broker with the backlog hangs. librdkafka fetches from a broker once for each partition, and may begin that before the proxy has seen its acknowledgements.
func (m *member) mayHurry(b *broker) bool {
	const mostPartitions = 100
	return b.shortAnswers == 0 || len(m.held) == 0 && b.shortAnswers < mostPartitions
}

// hasBacklog reports whether a broker has filled the member's latest fetch, and may be asked again.
func (m *member) hasBacklog(now time.Time) bool {
	for _, b := range m.brokers {
		if now.Sub(b.full) < m.lock && !b.next.After(now) {
			return true
		}
	}
	return false
}

// Forget drops the measurements of a member whose fetches are no longer capped, unless slow start would then begin anew.
func (ms *Members) Forget(key fetchlimit.MemberKey) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	if m, known := ms.all.Peek(key); known && !m.slowStart.limit.FitLock {
		ms.all.Remove(key)
	}
}

// Answer is the answer to a fetch that could take records, and was capped or in slow start.
type Answer struct {
	Upstream  string
	Cap       int32            // the most offsets that the fetch could take, or gate.Unlimited
	SlowStart fetchlimit.Limit // the slow start that applied to the fetch
	Delivered []leases.Delivery
	Bytes     int
	Lock      time.Duration // 0: unknown
	Throttled bool
}

// NoteAnswer measures an answer. It reports whether a quota has emptied it: the broker has then acquired records that the member never gets. abandoned says that the member's slow start has ended because its cap cannot rise.
func (ms *Members) NoteAnswer(key fetchlimit.MemberKey, a Answer) (emptied, givenUp bool) {
	delivery := newDelivery(a.Delivered, a.Cap) // without the lock, because it reads the headers of the batches
	ms.mu.Lock()
	defer ms.mu.Unlock()
	now := time.Now()
	m, b := ms.find(key, a.Upstream)
	if m.seen.IsZero() {
		m.setSlowStart(a.SlowStart)
	}
	m.seen = now
	if a.Lock > 0 {
		m.lock = a.Lock
	}
	m.tick(m.lock, now)
	isCapped := a.Cap != gate.Unlimited
	isThrottledAndEmpty := a.Throttled && delivery.offsets == 0
	emptied = isThrottledAndEmpty && isCapped && m.mayCauseThrottle(now)
	switch {
	case emptied:
		b.noteThrottle(now)
	case delivery.offsets > 0:
		b.noteBytes(a.Bytes, now)
		m.receive(delivery, a.Delivered, now)
	}
	if delivery.full {
		if b.full.IsZero() {
			b.fullSince = now
		}
		b.full = now
		for _, each := range m.brokers {
			each.shortAnswers = 0
		}
	} else if !emptied {
		b.full = time.Time{}
		b.shortAnswers++
	}
	return emptied, ms.advanceSlowStart(m, delivery.full || emptied, now)
}

// find returns the state of a member and of one of its brokers, and creates them. The caller holds the lock.
func (ms *Members) find(key fetchlimit.MemberKey, upstream string) (*member, *broker) {
	ms.begin()
	m, known := ms.all.Get(key)
	if !known {
		m = &member{brokers: map[string]*broker{}, lock: usualLock}
		ms.all.Add(key, m)
	}
	if m.brokers[upstream] == nil {
		m.brokers[upstream] = new(broker)
	}
	return m, m.brokers[upstream]
}

// NoteAcknowledgements measures a member's acknowledgements. They are only claims, but the key has the principal, so a member can mislead nobody else. Call it only if Any is true. decision may be nil. The result is as for NoteAnswer.
func (ms *Members) NoteAcknowledgements(key fetchlimit.MemberKey, r *policy.Request, decision *policy.Decision) (givenUp bool) {
	ms.mu.Lock()
	known := ms.all.Contains(key)
	ms.mu.Unlock()
	if !known {
		return false
	}

	var asked []policy.Decided
	if decision != nil && decision.Edited() {
		asked = decision.Partitions
	} else {
		asked, _ = policy.Asked(r) // a request with too many pieces finishes nothing
	}

	ms.mu.Lock()
	defer ms.mu.Unlock()
	m, known := ms.all.Get(key)
	if !known {
		return false
	}
	now := time.Now()
	m.seen = now
	m.tick(m.lock, now)
	finishedFull := m.acknowledge(asked, m.lock)
	return ms.advanceSlowStart(m, finishedFull, now)
}

// Sweep forgets what is no longer used. Call it about once a second.
func (ms *Members) Sweep(now time.Time) {
	if !ms.Any() {
		return
	}
	ms.mu.Lock()
	defer ms.mu.Unlock()
	for {
		_, oldest, ok := ms.all.GetOldest()
		if !ok || now.Sub(oldest.seen) < idleFor {
			break
		}
		ms.all.RemoveOldest()
	}
	maps.DeleteFunc(ms.backlogs, func(_ fetchlimit.MemberKey, b backlog) bool { return now.After(b.until) })
	ms.any.Store(ms.all.Len()+len(ms.backlogs) > 0)
}
