package record

import "time"

// epoch is where monotonic readings begin.
var epoch = time.Now()

// Time keeps both readings of a time.Time, which cannot be stored with its monotonic one. So durations stay right if
// the wall clock is set. Only times of one run can be compared. The zero value is the zero time.
type Time struct {
	wall      int64 // nanoseconds since 1970
	monotonic time.Duration
	set       bool
}

// NewTime converts a time.
func NewTime(t time.Time) Time {
	if t.IsZero() {
		return Time{}
	}
	return Time{wall: t.UnixNano(), monotonic: t.Sub(epoch), set: true}
}

// IsZero reports whether t is the zero time.
func (t Time) IsZero() bool { return !t.set }

// Wall returns the reading of the wall clock.
func (t Time) Wall() time.Time {
	if !t.set {
		return time.Time{}
	}
	return time.Unix(0, t.wall)
}

// Sub returns the duration from earlier to t.
func (t Time) Sub(earlier Time) time.Duration {
	if !t.set || !earlier.set {
		return t.Wall().Sub(earlier.Wall())
	}
	return t.monotonic - earlier.monotonic
}
