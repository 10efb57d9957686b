package journal

import "github.com/ackproxy/ackproxy/policy/audit/internal/tally"

// This file has the sequencer's side of the journal: it takes entries, and frees them when their lines are safe.

// Take moves the oldest entries to dst, as many as it has capacity for, and adds what was dropped to a tally.
func (j *Journal) Take(dst []*Entry, dropped *tally.Tally) []*Entry {
	j.mu.Lock()
	defer j.mu.Unlock()

	dst = dst[:0]
	for len(dst) < cap(dst) && j.queue.len() > 0 {
		dst = append(dst, j.queue.pop())
	}

	j.taken.Store(int64(len(dst) + j.retained))
	if j.dropped.Events() > 0 {
		dropped.Merge(&j.dropped)
		j.dropped.Reset()
		j.takenUnsaved += j.droppedUnsaved
		j.droppedUnsaved = 0
	}
	return dst
}

// WakeWhenQueued returns a channel that gets a token when the given number of entries is queued. It returns nil if that
// is already so. Dropped events count as one entry.
func (j *Journal) WakeWhenQueued(entries int) <-chan struct{} {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.shouldWakeSequencer(entries) || (entries == 1 && j.dropped.Events() > 0) {
		return nil
	}
	j.wakeAtEntries = int32(entries)
	return j.wake
}

// SaveUnqueued saves a record of the log itself without queueing it. If the process ends, the next one writes its line.
// The entry replaces an earlier one. Either may be nil. The caller must pass the result to SaveUnqueued or
// MarkSequenced.
func (j *Journal) SaveUnqueued(record []byte, earlier *Entry) *Entry {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.replaceDiskOnlyEntryLocked(record, earlier)
}

func (j *Journal) replaceDiskOnlyEntryLocked(record []byte, earlier *Entry) *Entry {
	var e *Entry
	if record != nil {
		e = j.newInternalEntry(record)
	}
	if earlier != nil && len(earlier.blocks) > 0 {
		j.records.eraseEntry(earlier)
		if e != nil && len(e.blocks) == 0 { // the disk is full, but now there are free blocks
			_ = j.records.addIgnoringLimits(e)
		}
	}
	return e
}

// SaveDroppedCount is SaveUnqueued for the record that counts all dropped events which Take has returned.
func (j *Journal) SaveDroppedCount(record []byte, earlier *Entry) *Entry {
	j.mu.Lock()
	defer j.mu.Unlock()

	e := j.replaceDiskOnlyEntryLocked(record, earlier)
	e.unsavedEvents = j.takenUnsaved
	j.takenUnsaved = 0

	if earlier != nil {
		e.unsavedEvents += earlier.unsavedEvents
	}
	if len(e.blocks) > 0 {
		j.subtractUnsavedEvents(e)
	}
	return e
}

// MarkSequenced says that entries have their lines. It must be called before any sink gets these.
func (j *Journal) MarkSequenced(entries []*Entry) {
	j.mu.Lock()
	defer j.mu.Unlock()

	var free freeList
	defer free.returnToPool()

	for _, e := range entries {
		j.memory.Return(e.memoryGrant)
		j.queuedFileBytes -= e.queuedFileBytes
		switch {
		case len(e.blocks) > 0:
			j.records.writeLastSeq(e)
			j.sequenced.push(e)
		case e.unsavedEvents > 0: // only its count has to wait
			j.sequenced.push(&Entry{LastSeq: e.LastSeq, unsavedEvents: e.unsavedEvents})
			free.add(e)
		default:
			free.add(e)
		}
	}

	j.releaseWaitersIfCaughtUp()
}

// MarkHandedToSinks says that the sinks' cursors have the lines of all entries that were taken, except for the given
// number that the sequencer retains.
func (j *Journal) MarkHandedToSinks(retained int) {
	j.retained = retained
	j.taken.Store(int64(retained))
}

// MaxRetainedBytes returns how many bytes of entries the sequencer may keep without slowing the connections.
func (j *Journal) MaxRetainedBytes() int64 { return j.pauseAtBytes / 4 }

// Settle says that the lines up to a number are safe: each sink has them, or keeps or counts them where the next run
// finds it. Their records leave the journal.
func (j *Journal) Settle(seq uint64) {
	if j.records == nil {
		return
	}

	j.mu.Lock()
	defer j.mu.Unlock()

	j.records.writeSettledSeq(seq)
	var free freeList
	defer free.returnToPool()

	for j.sequenced.len() > 0 && j.sequenced.peek().LastSeq <= seq {
		e := j.sequenced.pop()
		j.subtractUnsavedEvents(e)
		if len(e.blocks) > 0 {
			j.records.freeEntryBlocks(e)
			free.add(e)
		}
	}
}
