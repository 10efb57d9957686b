package journal

import "time"

// This file slows the connections while the sequencer is behind. The sequencer waits for no sink, so that happens only
// while the processor is the limit. There are two stages:
//
//   - Some intents pause, in proportion to the queue. That is enough for a few busy connections, and costs the others
//     little.
//   - Many members can still outrun a sequencer that has to share its processor with all of them. So while the queue
//     crowds the file, every intent waits.

const (
	// While the sequencer is behind, an intent pauses after each pauseEvery entries of the usual size. The pause lasts
	// basePause once the queue has twice the size at which pauses begin.
	pauseEvery = 32
	basePause  = time.Millisecond
	// maxPause limits the wait of one intent, including that for the pauses of others. Its records stay locked
	// meanwhile.
	maxPause = 250 * time.Millisecond
	// The queue may take one part in crowdedParts of the room that it has. The rest is for the deliveries of the requests
	// that are on their way, which cannot wait.
	crowdedParts = 4
)

// waiters are the intents that wait for one condition. The Journal's lock guards it.
type waiters struct {
	released chan struct{} // nil while nobody waits
}

// join returns a channel that the next release closes.
func (w *waiters) join() <-chan struct{} {
	if w.released == nil {
		w.released = make(chan struct{})
	}
	return w.released
}

func (w *waiters) release() {
	close(w.released)
	w.released = nil
}

// awaitRelease waits without j.mu, which the caller holds. It reports whether the release came in time.
func (j *Journal) awaitRelease(w *waiters, maxWait time.Duration) bool {
	released := w.join()
	j.mu.Unlock()
	defer j.mu.Lock()

	timer := time.NewTimer(maxWait)
	defer timer.Stop()
	select {
	case <-released:
		return true
	case <-timer.C:
		return false
	}
}

// releaseWaitersIfCaughtUp follows each batch of the sequencer. The caller holds j.mu.
func (j *Journal) releaseWaitersIfCaughtUp() {
	j.sequencedBatches++
	j.isStalled = false

	if j.paused.released != nil && j.memory.Used() <= j.pauseAtBytes {
		j.paused.release()
	}
	if j.crowdedOut.released != nil && !j.isCrowded() {
		j.crowdedOut.release()
	}
}

// isCrowded reports whether the queue takes too much of the memory, or of the part of the file that the requests in
// flight leave. A queue for which the sequencer would not even wake up crowds nothing. The caller holds j.mu.
func (j *Journal) isCrowded() bool {
	if j.memory.Used() <= j.pauseAtBytes/2 {
		return false
	}
	room := j.records.quota.Limit - j.records.quota.Used() + j.queuedFileBytes
	return j.queuedFileBytes > room/crowdedParts || j.memory.Used() > j.memory.Limit/2
}

// waitWhileCrowded reports whether it has waited. The caller holds j.mu.
func (j *Journal) waitWhileCrowded() (hasWaited bool) {
	// A sequencer that hangs on its disk makes no room, and the waits of all connections on an event loop would add up.
	if j.isStalled || !j.isCrowded() {
		return false
	}

	// After a release, the intents that run first may crowd the file again.
	deadline := time.Now().Add(maxPause)
	batchesBefore := j.sequencedBatches
	for j.awaitRelease(&j.crowdedOut, time.Until(deadline)) {
		if !j.isCrowded() {
			break
		}
	}
	j.isStalled = j.sequencedBatches == batchesBefore
	return true
}

// takeBackpressureDelay returns the pause of an intent. Deliveries count too, because one request can cause dozens.
// Pauses follow each other, because requests that have waited for a policy each come on a goroutine of their own. The
// caller holds j.mu.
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
