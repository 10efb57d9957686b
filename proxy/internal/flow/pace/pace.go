// Package pace measures the members whose fetches are capped, and gives the gate its inputs: how many records fit their
// lock, when a quota lets them fetch again, and whether they are in slow start. It decides nothing itself. Start with
// [Members].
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
	// idleTimeout is after how long without a request a member is forgotten.
	idleTimeout = 10 * time.Minute
	// defaultLockDuration stands in until a response has stated the lock.
	defaultLockDuration = 30 * time.Second
)

// Members has the measurements. Only responses of brokers create them. The zero value is ready, and is safe for
// concurrent use.
type Members struct {
	hasEntries atomic.Bool

	mu       sync.Mutex
	byKey    *simplelru.LRU[fetchlimit.MemberKey, *member]
	backlogs map[fetchlimit.MemberKey]backlog // a whole group's key has no member id
}

// member is one member over all its connections.
type member struct {
	workload
	brokers      map[string]*brokerStats // by address
	lockDuration time.Duration
	lastSeenAt   time.Time
	slowStart    slowStart
}

// Any reports whether anything is known about any member. It takes no lock.
func (ms *Members) Any() bool { return ms.hasEntries.Load() }

// initLocked prepares the zero value, before something is added. The caller holds the lock.
func (ms *Members) initLocked() {
	if ms.byKey == nil {
		ms.byKey, _ = simplelru.NewLRU[fetchlimit.MemberKey, *member](maxMembers, nil) // fails only for sizes below 1
		ms.backlogs = map[fetchlimit.MemberKey]backlog{}
	}
	ms.hasEntries.Store(true)
}

// Inputs returns what the gate needs for a fetch of a member from a broker. Call it only if Any is true.
func (ms *Members) Inputs(key fetchlimit.MemberKey, upstream string) (p gate.Pace) {
	ms.mu.Lock()
	defer ms.mu.Unlock()

	now := time.Now()
	m, known := ms.byKey.Get(key)
	if !known {
		return p
	}

	m.lastSeenAt = now
	p.Measured = true
	p.Fit, p.WholeBatches = m.batchSizeLimit()

	if b := m.brokers[upstream]; b != nil {
		if m.mayCauseThrottle(now) {
			p.QuotaWait = max(0, b.nextFetchAt.Sub(now))
		}
		p.MoreElsewhere = m.mayShortenFetchWait(b) && b.lastFullAt.IsZero() && m.hasBacklog(now)
	}
	return p
}

// mayShortenFetchWait reports whether a fetch from b may get a short MaxWaitMs. It keeps a member from spinning on an
// idle broker while it works, or while the broker with the backlog hangs. librdkafka fetches from a broker once for
// each partition, and may begin that before the proxy has seen its acknowledgements.
func (m *member) mayShortenFetchWait(b *brokerStats) bool {
	const maxPartitions = 100
	return b.shortResponses == 0 || (len(m.held) == 0 && b.shortResponses < maxPartitions)
}

// hasBacklog reports whether a broker has filled the member's latest fetch, and may be asked again.
func (m *member) hasBacklog(now time.Time) bool {
	for _, b := range m.brokers {
		if now.Sub(b.lastFullAt) < m.lockDuration && !b.nextFetchAt.After(now) {
			return true
		}
	}
	return false
}

// Forget drops the measurements of a member whose fetches are no longer capped, unless slow start would then begin
// anew.
func (ms *Members) Forget(key fetchlimit.MemberKey) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	if m, known := ms.byKey.Peek(key); known && !m.slowStart.limit.FitLock {
		ms.byKey.Remove(key)
	}
}

// FetchResponse is the response to a fetch that could take records, and was capped or in slow start.
type FetchResponse struct {
	Upstream  string
	Cap       int32            // the most offsets that the fetch could take, or gate.Unlimited
	SlowStart fetchlimit.Limit // the slow start that applied to the fetch
	Delivered []leases.Delivery
	Bytes     int
	Lock      time.Duration // 0: unknown
	Throttled bool
}

// RecordResponse measures a response. It reports whether a quota has emptied it: the broker has then acquired records
// that the member never gets. abandoned says that the member's slow start has ended because its cap cannot rise.
func (ms *Members) RecordResponse(key fetchlimit.MemberKey, resp FetchResponse) (emptied, abandoned bool) {
	delivery := newDelivery(resp.Delivered, resp.Cap) // without the lock, because it reads the headers of the batches
	ms.mu.Lock()
	defer ms.mu.Unlock()

	now := time.Now()
	m, b := ms.getOrCreateLocked(key, resp.Upstream)
	if m.lastSeenAt.IsZero() {
		m.setSlowStart(resp.SlowStart)
	}

	m.lastSeenAt = now
	if resp.Lock > 0 {
		m.lockDuration = resp.Lock
	}

	m.advanceClock(m.lockDuration, now)
	isCapped := resp.Cap != gate.Unlimited
	isThrottledAndEmpty := resp.Throttled && delivery.offsets == 0

	emptied = isThrottledAndEmpty && isCapped && m.mayCauseThrottle(now)
	switch {
	case emptied:
		b.backOffAfterThrottle(now)
	case delivery.offsets > 0:
		b.recordDeliveredBytes(resp.Bytes, now)
		m.addDelivery(delivery, resp.Delivered, now)
	}

	if delivery.full {
		if b.lastFullAt.IsZero() {
			b.fullSince = now
		}
		b.lastFullAt = now
		for _, each := range m.brokers {
			each.shortResponses = 0
		}
	} else if !emptied {
		b.lastFullAt = time.Time{}
		b.shortResponses++
	}

	return emptied, ms.advanceSlowStart(m, delivery.full || emptied, now)
}

// getOrCreateLocked returns the state of a member and of one of its brokers, and creates them. The caller holds the
// lock.
func (ms *Members) getOrCreateLocked(key fetchlimit.MemberKey, upstream string) (*member, *brokerStats) {
	ms.initLocked()
	m, known := ms.byKey.Get(key)
	if !known {
		m = &member{brokers: map[string]*brokerStats{}, lockDuration: defaultLockDuration}
		ms.byKey.Add(key, m)
	}
	if m.brokers[upstream] == nil {
		m.brokers[upstream] = new(brokerStats)
	}
	return m, m.brokers[upstream]
}

// RecordAcknowledgements measures a member's acknowledgements. They are only claims, but the key has the principal, so
// a member can mislead nobody else. Call it only if Any is true. decision may be nil. The result is as for
// RecordResponse.
func (ms *Members) RecordAcknowledgements(
	key fetchlimit.MemberKey,
	r *policy.Request,
	decision *policy.Decision,
) (abandoned bool) {
	ms.mu.Lock()
	known := ms.byKey.Contains(key)
	ms.mu.Unlock()
	if !known {
		return false
	}

	var acks []policy.Decided
	if decision != nil && decision.Edited() {
		acks = decision.Partitions
	} else {
		acks, _ = policy.Asked(r) // a request with too many pieces finishes nothing
	}

	ms.mu.Lock()
	defer ms.mu.Unlock()
	m, known := ms.byKey.Get(key)
	if !known {
		return false
	}
	now := time.Now()
	m.lastSeenAt = now
	m.advanceClock(m.lockDuration, now)
	finishedFull := m.applyAcksAndUpdateLimit(acks, m.lockDuration)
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
		_, oldest, ok := ms.byKey.GetOldest()
		if !ok || now.Sub(oldest.lastSeenAt) < idleTimeout {
			break
		}
		ms.byKey.RemoveOldest()
	}

	maps.DeleteFunc(ms.backlogs, func(_ fetchlimit.MemberKey, b backlog) bool { return now.After(b.until) })
	ms.hasEntries.Store(ms.byKey.Len()+len(ms.backlogs) > 0)
}
