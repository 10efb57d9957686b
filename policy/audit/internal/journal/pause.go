package journal

import "time"

// This file slows the connections while the sequencer is behind.

const (
	// While the sequencer is behind, an intent pauses after each pauseEvery entries of the usual size. The pause lasts
	// basePause once the queue has twice the size at which pauses begin.
	pauseEvery = 32
	basePause  = time.Millisecond
	// maxPause limits the wait of one intent, including that for the pauses of others. Its records stay locked
	// meanwhile.
	maxPause = 250 * time.Millisecond
	// pauseStep is how often an intent that waits checks whether the sequencer has caught up.
	pauseStep = 2 * time.Millisecond
)

// awaitSequencerCatchUp waits until the sequencer has caught up, but no longer than a pause.
func (j *Journal) awaitSequencerCatchUp(maxWait time.Duration) {
	end := time.Now().Add(maxWait)
	for left := maxWait; left > 0 && j.isSequencerBehind(); left = time.Until(end) {
		time.Sleep(min(left, pauseStep))
	}
}

// isSequencerBehind reports whether the queue is so long that connections are slowed.
func (j *Journal) isSequencerBehind() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.memory.Used() > j.pauseAtBytes
}

// takeBackpressureDelay slows the connections in proportion to the queue, so that they cannot outrun the sequencer. The
// sequencer waits for no sink, so the queue grows only while the processor is the limit. Deliveries count too, because
// one request can cause dozens. Pauses follow each other, because requests that have waited for a policy each come on a
// goroutine of their own. The caller holds j.mu.
func (j *Journal) takeBackpressureDelay() time.Duration {
	excess := j.memory.Used() - j.pauseAtBytes
	if excess <= 0 {
		j.arrivals = 0
		j.resumeAt = time.Time{}
		return 0
	}
	if j.arrivals < pauseEvery {
		return 0
	}

	delay := float64(basePause) * float64(excess) / float64(j.pauseAtBytes) * float64(j.arrivals) / pauseEvery
	j.arrivals = 0
	now := time.Now()
	wait := min(max(0, j.resumeAt.Sub(now))+time.Duration(delay), maxPause)
	j.resumeAt = now.Add(wait)
	return wait
}
