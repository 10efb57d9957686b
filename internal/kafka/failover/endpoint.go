package failover

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/ackproxy/ackproxy/internal/util/backoff"
)

const (
	// A probe that gets a TCP connection costs the broker a handshake, even if it is abandoned. So such probes back
	// off. With jitter, maxProbeGap must stay below SlowResponseTimeout, or a slow broker would seem unresponsive.
	minProbeGap    = 3 * time.Second
	maxProbeGap    = 20 * time.Second
	probeGapFactor = 3

	// slowExpiry is for how long a late response shows that a broker is slow, and not frozen.
	slowExpiry = time.Minute
	// promptProbesToRecover is more than one, because an overloaded broker is prompt now and then.
	promptProbesToRecover = 3

	// clientHeadStart covers the reconnect backoff of Kafka's clients, which is about a second by default.
	clientHeadStart = 2 * time.Second
)

// sharedEndpoints has an *endpoint for each endpointKey.
var sharedEndpoints sync.Map

type endpointKey struct{ transport, address string }

// endpoint is what all Monitors of a process know about one address: when it may be probed, whether it is slow, and
// which connections to it are being set up.
type endpoint struct {
	suspicions   sync.Map    // the *Health of each *suspicion
	hasResponded atomic.Bool // at any time, on any connection
	isFollowed   atomic.Bool // a Monitor runs probeWhileSlow

	mu sync.Mutex

	probeGap       time.Duration
	nextProbeAt    time.Time
	lastProbeAt    time.Time // when the latest probe got its connection
	lastProbeWaits bool      // the latest probe has no result yet
	probeSuccessAt time.Time

	slowSince      time.Time
	lateResponseAt time.Time
	promptProbes   int // since lateResponseAt

	handshakes   int       // in progress, without probes
	backgroundAt time.Time // no background connection to a slow broker begins earlier
}

// endpointFor returns the state of an address. Without a transport, the state is not shared.
func endpointFor(transport, address string) *endpoint {
	if transport == "" {
		return new(endpoint)
	}
	shared, _ := sharedEndpoints.LoadOrStore(endpointKey{transport: transport, address: address}, new(endpoint))
	return shared.(*endpoint)
}

// isProbeDue reports whether the backoff is over, or whether no probe has begun since neededSince, which may be zero.
func (e *endpoint) isProbeDue(neededSince time.Time) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.isProbeDueLocked(neededSince)
}

func (e *endpoint) isProbeDueLocked(neededSince time.Time) bool {
	return !time.Now().Before(e.nextProbeAt) || e.lastProbeAt.Before(neededSince)
}

// beginProbe records a probe that has got its TCP connection. It returns false if another probe was quicker.
func (e *endpoint) beginProbe(neededSince time.Time) (startedAt time.Time, ok bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.isProbeDueLocked(neededSince) {
		return time.Time{}, false
	}

	e.probeGap = min(max(probeGapFactor*e.probeGap, minProbeGap), maxProbeGap)
	e.lastProbeAt = time.Now()
	e.lastProbeWaits = true
	e.nextProbeAt = e.lastProbeAt.Add(backoff.Jitter(e.probeGap))
	return e.lastProbeAt, true
}

func (e *endpoint) endProbe(startedAt time.Time, succeeded bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if startedAt.Equal(e.lastProbeAt) {
		e.lastProbeWaits = false
	}
	if succeeded {
		e.probeSuccessAt = time.Now()
		e.hasResponded.Store(true)
	}
}

func (e *endpoint) recordLateResponse() {
	e.mu.Lock()
	defer e.mu.Unlock()
	now := time.Now()
	if !e.isSlowLocked() {
		e.slowSince = now
		e.backgroundAt = now.Add(clientHeadStart) // the clients that were refused are about to return
	}
	e.lateResponseAt = now
	e.promptProbes = 0
}

// recordFastProbeAndResetBackoff ends the backoff, because the broker has time for probes.
func (e *endpoint) recordFastProbeAndResetBackoff() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.promptProbes++
	e.probeGap = 0
	e.nextProbeAt = time.Time{}
	if e.isSlowLocked() {
		e.nextProbeAt = time.Now().Add(backoff.Jitter(minProbeGap))
	}
}

// recordClosedPort ends a slow period, because the process that was slow is gone.
func (e *endpoint) recordClosedPort() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.lateResponseAt = time.Time{}
	e.probeGap = 0
	e.nextProbeAt = time.Time{}
}

// slowPeriod returns since when the address is slow, if it is.
func (e *endpoint) slowPeriod() (since time.Time, isSlow bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.slowSince, e.isSlowLocked()
}

func (e *endpoint) isSlow() bool {
	_, isSlow := e.slowPeriod()
	return isSlow
}

func (e *endpoint) isSlowLocked() bool {
	return e.promptProbes < promptProbesToRecover && time.Since(e.lateResponseAt) < slowExpiry
}

// awaitsFirstResponse reports whether the address accepts connections, and nothing is known yet about its speed.
func (e *endpoint) awaitsFirstResponse() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.lastProbeWaits && !e.hasResponded.Load()
}

func (e *endpoint) lastProbeSuccess() time.Time {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.probeSuccessAt
}

func (e *endpoint) endSilencePeriods() {
	for s, health := range e.suspicions.Range {
		health.(*Health).clearSilencePeriod(s.(*silencePeriod))
	}
}

// adjustPendingHandshakeCount counts handshakes that begin or end. A client often opens its next connection right after
// the last one.
func (e *endpoint) adjustPendingHandshakeCount(delta int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.handshakes += delta
	e.backgroundAt = time.Now().Add(clientHeadStart)
}

// tryReserveBackgroundDial reports whether background work may connect now. If so, other background work has to wait.
func (e *endpoint) tryReserveBackgroundDial() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.isSlowLocked() {
		isStalled := e.lastProbeWaits && time.Since(e.lastProbeAt) > HedgeDelay
		return !isStalled
	}
	if e.handshakes > 0 || time.Now().Before(e.backgroundAt) {
		return false
	}
	e.backgroundAt = time.Now().Add(clientHeadStart)
	return true
}
