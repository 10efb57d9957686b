package spool

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"sync"
	"time"
)

// Entry is one entry of a queue.
type Entry struct {
	Time time.Time // when it was appended, in milliseconds
	Data []byte
}

// Queue holds the entries for one destination, oldest first. Many goroutines may append, and one delivers.
type Queue struct {
	store  *Store
	name   string
	dir    string
	marker entryMarker // the marker for new segments

	// filesMu is held while the queue's files are read or written. It is taken before mu.
	filesMu       sync.Mutex
	file          *os.File  // the last segment, for writing; nil: the next write starts a new one
	segments      []segment // in ascending order; changed under both mutexes
	highestNumber uint64    // the highest segment number that was ever used
	readPos       position  // position of the oldest undelivered entry
	savedPos      position  // what the position file should contain
	needsRepair   bool      // another process may have used the directory, and no repair has succeeded since
	handedOut     bool      // Next has returned entries, and Done was not called since

	emptySince time.Time // guarded by filesMu; zero after a write
	removed    bool      // guarded by filesMu; see removeDirIfIdle

	mu             sync.Mutex
	damage         []Damage // found when segments were opened
	waiting        int
	maxEntrySize   int64     // size of the largest undelivered entry, or of an earlier one
	oldestAt       time.Time // when the oldest undelivered entry was appended, or earlier
	pending        *batch    // entries that wait to be written
	unwrittenCount int       // entries that are pending or being written, and in no segment yet
	writerRunning  bool      // a goroutine writes batches
	closed         bool

	writerWG sync.WaitGroup // tracks the goroutine that writes batches
}

// batch is a group of entries that are written and synced together.
type batch struct {
	frames    []frame
	size      int64    // total size in bytes
	onWritten []func() // callbacks of the callers
	done      chan struct{}
	err       error
}

// Name returns the name of the queue.
func (q *Queue) Name() string { return q.name }

func (q *Queue) hasSetAsideSuffix() bool {
	return q.store.options.Aside != "" && strings.HasSuffix(q.name, q.store.options.Aside)
}

// Waiting returns the number of undelivered entries.
func (q *Queue) Waiting() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.waiting
}

// Bytes returns the size of the queue on disk.
func (q *Queue) Bytes() int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.totalSegmentBytes()
}

// Age returns how long the oldest entry has waited. The result may be too high if entries were delivered since the last
// call of Next.
func (q *Queue) Age() time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.oldestAgeLocked()
}

func (q *Queue) oldestAgeLocked() time.Duration {
	if q.waiting == 0 {
		return 0
	}
	return max(q.store.options.Now().Sub(q.oldestAt), 0)
}

// Largest returns an upper limit for the size of undelivered entries, in bytes.
func (q *Queue) Largest() int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.maxEntrySize
}

// Append writes one entry; see Write.
func (q *Queue) Append(ctx context.Context, data []byte) error {
	return q.Write(ctx, []io.WriterTo{Bytes(data)}, func() {})
}

// Write writes all entries or none. It returns nil once they are on disk. Entries that are written at the same time
// share one sync. After an error, the entries may still have been written.
//
// Entries are not copied. WriteTo is called at least twice for each, first for the checksum, and must write the same
// bytes each time. written is called once, when the entries are no longer needed. If ctx ends first, that may be after
// Write has returned.
func (q *Queue) Write(ctx context.Context, entries []io.WriterTo, written func()) error {
	return q.enqueueAndAwaitSync(ctx, entries, written, q.store.options.Now(), true)
}

// Move writes an entry of another queue in the same store, with its time. The caller then removes it from the other
// queue. After a crash between these steps, both queues have the entry. MaxBytes and MaxAge do not apply, because the
// entry is already in the spool and has no other place. So the spool may exceed MaxBytes by the entries that were moved
// from segments not yet removed: about SegmentBytes, or one entry, for each queue.
func (q *Queue) Move(ctx context.Context, e Entry) error {
	return q.enqueueAndAwaitSync(ctx, []io.WriterTo{Bytes(e.Data)}, func() {}, e.Time, false)
}

// enqueueAndAwaitSync implements Write and Move.
func (q *Queue) enqueueAndAwaitSync(
	ctx context.Context,
	entries []io.WriterTo,
	onWritten func(),
	appendedAt time.Time,
	enforceLimits bool,
) error {
	b, err := q.addToPendingBatch(entries, onWritten, appendedAt, enforceLimits)
	if err != nil {
		onWritten()
		return err
	}
	select {
	case <-b.done:
		return b.err
	case <-ctx.Done():
		return fmt.Errorf("spool: %w", ctx.Err())
	}
}

// addToPendingBatch adds entries to the next batch, and makes sure that it is written.
func (q *Queue) addToPendingBatch(
	entries []io.WriterTo,
	onWritten func(),
	appendedAt time.Time,
	enforceLimits bool,
) (*batch, error) {
	frames := make([]frame, len(entries))
	size := int64(0)
	for i, e := range entries {
		var err error
		if frames[i], err = newFrame(q.marker, appendedAt, e); err != nil {
			return nil, err
		}
		frames[i].label = q.store.makeEntryLabel(e)
		size += frames[i].size
	}

	limit := q.store.activeAgeLimit()
	if err := q.store.reserveBytes(size, enforceLimits); err != nil {
		return nil, err
	}

	q.mu.Lock()
	defer q.mu.Unlock()

	switch {
	case q.closed:
		q.store.releaseBytes(size)
		return nil, ErrClosed
	case enforceLimits && limit > 0 && q.oldestAgeLocked() > limit:
		q.store.releaseBytes(size)
		return nil, ErrAge
	case q.pending == nil:
		q.pending = &batch{done: make(chan struct{})}
	}

	b := q.pending
	b.frames = append(b.frames, frames...)
	b.size = b.size + size
	b.onWritten = append(b.onWritten, onWritten)
	q.unwrittenCount += len(frames)

	if !q.writerRunning {
		q.writerRunning = true
		q.writerWG.Go(q.writePendingBatches)
	}
	return b, nil
}

// writePendingBatches writes batches until none is waiting.
func (q *Queue) writePendingBatches() {
	for more := true; more; {
		q.mu.Lock()
		b := q.pending
		q.pending = nil
		q.mu.Unlock()

		b.err = q.writeBatch(b)
		if b.err == ErrDisplaced {
			b.err = q.repairAndWrite(b)
		}
		more = q.completeBatch(b)
	}
}

// repairAndWrite writes a batch that has met displaced files. It is enough that this queue was repaired.
func (q *Queue) repairAndWrite(b *batch) error {
	q.store.layoutMu.Lock()
	repairErr := q.store.repairUnlessJustFailed()
	q.store.layoutMu.Unlock()

	err := q.writeBatch(b)
	if err == ErrDisplaced && repairErr != nil {
		return repairErr
	}
	return err
}

// writeBatch appends a batch to the last segment or to a new one. It returns ErrDisplaced itself if a repair may help.
func (q *Queue) writeBatch(b *batch) error {
	q.filesMu.Lock()
	defer q.filesMu.Unlock()

	q.recreateDirIfRemoved()
	if !q.wouldWriteSurviveRestart() {
		return ErrDisplaced
	}

	if q.file == nil || q.lastSegment().size >= q.store.options.SegmentBytes ||
		q.lastSegment().wasModifiedExternally() {
		err := q.startNewSegment()
		if errors.Is(err, fs.ErrNotExist) { // the directory was removed after the check
			return ErrDisplaced
		}
		if err != nil {
			return err
		}
	}

	seg := q.lastSegment()
	err := q.writeAndSyncFrames(b.frames, seg.size)
	// The Reject follows this write. So the check is repeated for what happened during the sync.
	if err == nil && (!q.wouldWriteSurviveRestart() || seg.fileSize() != seg.size+b.size) {
		q.sealLastSegment()
		err = ErrDisplaced
	}
	if err != nil {
		q.dropLastSegmentIfEmpty()
		return err
	}

	seg.recordFileInfo()
	q.accountWrittenBatch(seg, b)
	return nil
}

func (q *Queue) lastSegment() *segment { return &q.segments[len(q.segments)-1] }

// sealLastSegment ends the writing to the last segment, and cuts off bytes that were not confirmed to any caller.
func (q *Queue) sealLastSegment() {
	if q.file == nil {
		return
	}
	if q.lastSegment().fileSize() > q.lastSegment().size {
		_ = q.file.Truncate(q.lastSegment().size) // if this fails, a refused entry may be delivered, which Write allows
	}
	q.file.Close() // everything in it is already synced
	q.file = nil
}

// dropLastSegmentIfEmpty removes the last segment if a write has failed before its first entry. Otherwise each failure
// would leave an open file.
func (q *Queue) dropLastSegmentIfEmpty() {
	seg := *q.lastSegment()
	if seg.size > int64(len(magic)) || seg.damaged {
		return
	}
	q.mu.Lock()
	q.segments = q.segments[:len(q.segments)-1]
	q.mu.Unlock()
	_ = q.closeAndRemoveSegment(&seg) // the next process removes an empty segment, too
}

// startNewSegment closes the last segment, and starts a new one.
func (q *Queue) startNewSegment() error {
	q.sealLastSegment()
	q.highestNumber++ // also after an error: if a file with this number exists, the next attempt uses another number
	seg := segment{segmentName: segmentName{number: q.highestNumber, marker: q.marker}, size: int64(len(magic))}
	path := seg.path(q.dir)

	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, fileMode)
	if err != nil {
		return fmt.Errorf("spool: %w", err)
	}

	_, err = f.WriteString(magic)
	if err == nil {
		err = f.Sync()
	}
	if err == nil {
		err = syncDir(q.dir)
	}
	if err == nil {
		seg.file, err = os.Open(path)
	}
	if err != nil {
		return fmt.Errorf("spool: %w", errors.Join(err, f.Close(), os.Remove(path)))
	}

	seg.recordFileInfo()
	q.file = f

	q.mu.Lock()
	defer q.mu.Unlock()

	q.segments = append(q.segments, seg)
	return nil
}

// writeAndSyncFrames writes frames and syncs them to disk. If that fails, the segment is never written to again,
// because a later successful sync would not prove that the earlier bytes are on disk.
func (q *Queue) writeAndSyncFrames(frames []frame, offset int64) error {
	w := bufio.NewWriterSize(io.NewOffsetWriter(q.file, offset), writeBufferSize)
	var err error
	for i := range frames {
		if err = frames[i].writeTo(w); err != nil {
			break
		}
	}

	if err == nil {
		err = w.Flush()
	}
	if err == nil {
		err = q.file.Sync()
	}
	if err != nil {
		err = fmt.Errorf("spool: %w", errors.Join(err, q.file.Truncate(offset), q.file.Close()))
		q.file = nil
	}

	return err
}

// accountWrittenBatch adds the entries of a batch that is on disk to its segment.
func (q *Queue) accountWrittenBatch(seg *segment, b *batch) {
	q.mu.Lock()
	defer q.mu.Unlock()

	if q.waiting == 0 {
		q.oldestAt = q.store.options.Now()
		q.maxEntrySize = 0
	}

	for i := range b.frames {
		f := &b.frames[i]
		q.store.attachLabel(seg, seg.size, f.label)
		seg.size += f.size
		q.maxEntrySize = max(q.maxEntrySize, f.size)
	}

	seg.waiting += len(b.frames)
	q.waiting += len(b.frames)
	q.unwrittenCount -= len(b.frames)
}

// completeBatch reports the result to the callers, and returns whether another batch is waiting.
func (q *Queue) completeBatch(b *batch) (hasNextBatch bool) {
	q.mu.Lock()
	q.writerRunning = q.pending != nil
	hasNextBatch = q.writerRunning

	if b.err != nil {
		q.unwrittenCount -= len(b.frames)
	}
	q.mu.Unlock()

	if b.err != nil {
		q.store.releaseBytes(b.size)
	}

	for _, written := range b.onWritten {
		written()
	}

	close(b.done)
	return hasNextBatch
}

// totalSegmentBytes returns the total size of the segments without their file headers.
func (q *Queue) totalSegmentBytes() (n int64) {
	for i := range q.segments {
		n += q.segments[i].size - int64(len(magic))
	}
	return n
}

// stopWriting refuses further entries, and waits until the others are written.
func (q *Queue) stopWriting() {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	q.writerWG.Wait()

	q.filesMu.Lock()
	defer q.filesMu.Unlock()
	q.handedOut = false // no Done follows
}

func (q *Queue) closeFiles() error {
	q.filesMu.Lock()
	defer q.filesMu.Unlock()

	var errs []error
	if q.file != nil {
		errs = append(errs, q.file.Close())
		q.file = nil
	}

	for _, seg := range q.segments {
		errs = append(errs, seg.file.Close())
	}

	q.mu.Lock()
	defer q.mu.Unlock()

	q.closed = true
	return errors.Join(errs...)
}
