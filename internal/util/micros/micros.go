// Package micros has instants and durations in microseconds, the precision of the audit log. Readers of the log keep
// millions of instants, and a [Time] takes a third of the memory of a time.Time.
package micros

import "time"

// Time is an instant, in microseconds since 1970-01-01 UTC. Compare instants with the usual operators. By convention, 0
// means that the time is unknown.
type Time int64

// Duration is the time between two instants, in microseconds.
type Duration int64

// Common durations.
const (
	Millisecond Duration = 1000
	Second               = 1000 * Millisecond
	Minute               = 60 * Second
)

// FromTime converts t. The zero time.Time becomes an instant long before 1970, and not 0.
func FromTime(t time.Time) Time { return Time(t.UnixMicro()) }

// FromDuration converts d, and drops fractions of a microsecond.
func FromDuration(d time.Duration) Duration { return Duration(d.Microseconds()) }

// FromMillis converts a number of milliseconds, as in the fields of audit events.
func FromMillis[N int64 | float64](millis N) Duration { return Duration(millis * N(Millisecond)) }

// Add returns the instant that is d later than t.
func (t Time) Add(d Duration) Time { return t + Time(d) }

// Sub returns how much later t is than earlier.
func (t Time) Sub(earlier Time) Duration { return Duration(t - earlier) }

// Truncate returns the start of the interval that contains t.
func (t Time) Truncate(width Duration) Time { return t - t%Time(width) }

// Intervals returns the number of whole intervals between 1970 and t.
func (t Time) Intervals(width Duration) int64 { return int64(t) / int64(width) }

// UnixMilli returns the whole milliseconds since 1970.
func (t Time) UnixMilli() int64 { return t.Intervals(Millisecond) }

// Std returns t as a time.Time in the local zone.
func (t Time) Std() time.Time { return time.UnixMicro(int64(t)) }

// Milliseconds returns the whole milliseconds in d.
func (d Duration) Milliseconds() int64 { return int64(d / Millisecond) }

// Std returns d as a time.Duration.
func (d Duration) Std() time.Duration { return time.Duration(d) * time.Microsecond }

// Per divides d evenly among count things. count must not be 0.
func (d Duration) Per(count int64) Duration { return d / Duration(count) }
