package proxy

import (
	"sync/atomic"
	"time"
)

// A client that gives up on a broker closes its connection, as one that crashes does. This file tells the two apart.

// stallThreshold is how late a broker's response must be to explain why a client has closed its connection. franz-go
// gives up first, after 5 s.
const stallThreshold = 3 * time.Second

// stallDetector counts all times from the opening of its connection.
type stallDetector struct {
	busyUntil atomic.Int64 // a time.Duration
}

// recordBusyUntil records that the broker does not read the next request before a time, because of a fetch or a quota.
func (d *stallDetector) recordBusyUntil(afterOpen time.Duration) { d.busyUntil.Store(int64(afterOpen)) }

// isStalled reports whether the response to a member's request is seconds late.
func (d *stallDetector) isStalled(inFlight *inFlightQueue, sinceOpen time.Duration) bool {
	x, found := inFlight.oldestUnansweredMemberRequest()
	if !found {
		return false
	}

	readAfterOpen := max(x.sentAfterOpen, time.Duration(d.busyUntil.Load()))
	wait := time.Duration(max(x.maxWaitMs, 0)) * time.Millisecond
	return sinceOpen-readAfterOpen-wait >= stallThreshold
}
