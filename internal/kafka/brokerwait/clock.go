package brokerwait

import "time"

// runningClock stands still while the process is suspended, as by Ctrl-Z. That time says nothing about the brokers.
// The clock takes a long gap between two readings for a suspension, so it must be read regularly.
type runningClock struct {
	maxStep time.Duration
	readAt  time.Time // by the system's clock
	now     time.Time
}

func newRunningClock(readInterval time.Duration) runningClock {
	const slack = 4 // a busy machine is late, too
	start := time.Now()
	return runningClock{maxStep: slack * readInterval, readAt: start, now: start}
}

// read advances the clock, and returns its time.
func (c *runningClock) read() time.Time {
	systemNow := time.Now()
	c.now = c.now.Add(min(systemNow.Sub(c.readAt), c.maxStep))
	c.readAt = systemNow
	return c.now
}
