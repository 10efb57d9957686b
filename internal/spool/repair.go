package spool

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/util/dirlock"
)

// repairRetryInterval is how long writes do not repeat a repair that has failed. A repair can copy many bytes before it
// fails.
const repairRetryInterval = time.Second

// Repair makes sure that the next process finds all undelivered entries. Call it regularly.
//
// If files or directories were removed or replaced, Repair locks the directory again, and writes the segments again
// from the open files. It takes over the entries that another process has left there. If that fails, the error wraps
// ErrDisplaced, and writes fail until a repair works. Next and Done still work.
//
// If a segment was cut or overwritten, Repair reports the entries that are gone to Options.Lost. It also removes the
// directories of queues that have been empty for a minute.
func (s *Store) Repair() error {
	s.layoutMu.Lock()
	defer s.layoutMu.Unlock()
	if s.closed { // it changes only while layoutMu is held
		return ErrClosed
	}
	for _, q := range s.Queues() {
		q.removeDirIfIdle()
	}
	return s.repairLocked()
}

// Problem returns the error of the last repair, or nil.
func (s *Store) Problem() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.repairErr
}

// Locked reports whether the store's lock is still in its directory. If not, another process may be using the
// directory.
func (s *Store) Locked() bool {
	s.mu.Lock()
	lock := s.lock
	s.mu.Unlock()
	return lock.InPlace()
}

// isFileAtPath reports whether a path leads to an open file.
func isFileAtPath(file *os.File, path string) bool {
	open, err := file.Stat()
	return err == nil && dirlock.LeadsTo(path, open)
}

// repairUnlessJustFailed repairs the store, unless that has just failed. The caller holds layoutMu.
func (s *Store) repairUnlessJustFailed() error {
	problem := s.Problem()
	if problem != nil && time.Since(s.repairFailedAt) < repairRetryInterval {
		return problem
	}
	return s.repairLocked()
}

// repairLocked implements Repair. The caller holds layoutMu.
func (s *Store) repairLocked() error {
	for _, q := range s.Queues() {
		q.rescanModifiedSegments()
	}

	err := s.restoreRemovedOrReplacedFiles()
	if err != nil {
		err = fmt.Errorf("%w, and cannot be written again: %w", ErrDisplaced, err)
		s.repairFailedAt = time.Now()
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	s.repairErr = err
	return err
}

// restoreRemovedOrReplacedFiles writes again what was removed or replaced.
func (s *Store) restoreRemovedOrReplacedFiles() error {
	queues := s.Queues()
	locked := s.Locked()
	if locked && !s.mayHaveUnopenedQueues && !slices.ContainsFunc(queues, (*Queue).hasExternallyChangedFiles) {
		writeLayoutVersion(s.dir)
		return nil
	}

	s.mayHaveUnopenedQueues = true
	if err := s.relockAndCheckDir(locked); err != nil {
		return err
	}

	var errs []error
	saved := 0
	for _, q := range queues {
		n, err := q.restoreFiles()
		saved += n
		errs = append(errs, err)
	}

	errs = append(errs, s.openQueuesOnDisk())
	if err := errors.Join(errs...); err != nil {
		return err
	}

	s.mayHaveUnopenedQueues = false
	s.options.Notify(fmt.Sprintf("files of the spool in %s were removed or replaced, and are written again; dead letters that were saved again: %d",
		s.dir, saved))
	return nil
}

// relockAndCheckDir checks that the store may use what is in its directory now, and locks the directory if it is not
// locked.
func (s *Store) relockAndCheckDir(alreadyLocked bool) error {
	if alreadyLocked {
		return s.checkDirReclaimable()
	}

	lock, err := lockDir(s.dir)
	if err != nil {
		return err
	}
	if err := s.checkDirReclaimable(); err != nil {
		return errors.Join(err, lock.Close())
	}

	// Another process may have used the files. Writes must wait until their queue is restored.
	for _, q := range s.Queues() {
		q.filesMu.Lock()
		q.needsRepair = true
		q.filesMu.Unlock()
	}

	s.mu.Lock()
	former := s.lock
	s.lock = lock
	s.mu.Unlock()

	former.Close()
	return nil
}

func (s *Store) checkDirReclaimable() error {
	if err := checkVersions(s.dir); err != nil {
		return err
	}
	if s.options.Reclaim == nil {
		return nil
	}
	return s.options.Reclaim()
}

// ownsPositionFile reports whether the queue's directory is locked, and has the position that this process has written.
func (q *Queue) ownsPositionFile() bool {
	if q.needsRepair || !q.store.Locked() {
		return false
	}
	info, err := os.Stat(q.dir)
	return err == nil && info.IsDir() && readPosition(q.dir, positionFile) == q.savedPos
}

// wouldWriteSurviveRestart reports whether the next process would deliver an entry that is written now.
func (q *Queue) wouldWriteSurviveRestart() bool {
	return q.ownsPositionFile() && (q.file == nil || isFileAtPath(q.lastSegment().file, q.lastSegment().path(q.dir)))
}

// hasExternallyChangedFiles reports whether one of the queue's files is not as this process has left it.
func (q *Queue) hasExternallyChangedFiles() bool {
	q.filesMu.Lock()
	defer q.filesMu.Unlock()
	if q.removed {
		return false
	}
	return !q.wouldWriteSurviveRestart() || slices.ContainsFunc(q.segments, func(seg segment) bool {
		return seg.waiting > 0 && !isFileAtPath(seg.file, seg.path(q.dir))
	})
}

// restoreFiles makes the queue's directory match the queue. It returns how many entries it has saved again.
func (q *Queue) restoreFiles() (restoredEntries int, err error) {
	q.filesMu.Lock()
	defer q.filesMu.Unlock()

	q.removed = false // another process may have left entries there
	if !q.wouldWriteSurviveRestart() {
		q.sealLastSegment()
		q.needsRepair = true
	}
	if err := os.MkdirAll(q.dir, dirMode); err != nil {
		return 0, err
	}

	files, err := readQueueFiles(q.dir)
	if err != nil {
		return 0, err
	}

	var foreign, obsolete []segmentName
	for _, name := range files.segments {
		switch {
		case slices.ContainsFunc(q.segments, func(seg segment) bool { return seg.segmentName == name }):
		case name.marker == q.marker: // this process has written it, so its entries are delivered or in an open file
			obsolete = append(obsolete, name)
		default:
			foreign = append(foreign, name)
		}
	}

	// The order matters after a crash. The position passes no foreign segment before that has a higher number, and no
	// copy is removed before the segments are saved.
	q.highestNumber = max(q.highestNumber, files.highestSegmentNumber())

	for i, name := range foreign {
		if err := q.adoptForeignSegment(name, &files, i == len(foreign)-1); err != nil {
			return 0, err
		}
	}

	if files.position != q.readPos {
		q.writeCheckpoint()
		if err := q.writePositionFile(positionFile, os.O_SYNC); err != nil {
			return 0, err
		}
	}

	q.savedPos = q.readPos
	for i := range q.segments {
		seg := &q.segments[i]
		if seg.waiting == 0 || isFileAtPath(seg.file, seg.path(q.dir)) {
			continue
		}
		if err := q.rewriteSegmentFromOpenFile(seg); err != nil {
			return restoredEntries, err
		}
		restoredEntries += seg.waiting
	}

	for _, name := range obsolete {
		_ = os.Remove(name.path(q.dir)) // at worst, the next process delivers its entries again
	}

	if err := errors.Join(syncDir(q.dir), syncDir(q.store.dir)); err != nil {
		return restoredEntries, err
	}

	q.needsRepair = false
	return restoredEntries, nil
}

// adoptForeignSegment appends a segment of another process to the queue.
func (q *Queue) adoptForeignSegment(name segmentName, files *queueFiles, isLastSegment bool) error {
	q.sealLastSegment()
	q.highestNumber++
	renamed := segmentName{number: q.highestNumber, marker: name.marker}

	// The position on disk may be about another segment with the same number. In doubt, entries are delivered twice.
	var from position
	if files.position != q.savedPos && files.position.number == name.number && files.isPositionAtEntryStart(name) {
		from = position{number: renamed.number, offset: files.position.offset}
	}
	if err := os.Rename(name.path(q.dir), renamed.path(q.dir)); err != nil {
		return err
	}
	return q.recoverSegment(renamed, from, isLastSegment)
}

// rewriteSegmentFromOpenFile copies a segment from its open file to its path. Delivered entries are copied, too, so
// that offsets stay.
func (q *Queue) rewriteSegmentFromOpenFile(seg *segment) error {
	if seg == q.lastSegment() {
		q.sealLastSegment()
	}

	path := seg.path(q.dir)
	temporary := path + ".new"
	copied, err := os.OpenFile(temporary, os.O_CREATE|os.O_TRUNC|os.O_RDWR, fileMode)
	if err != nil {
		return err
	}

	wasChanged := seg.wasModifiedExternally()
	_, err = io.Copy(copied, io.NewSectionReader(seg.file, 0, seg.size))
	if err == nil {
		err = copied.Sync()
	}
	if err == nil {
		err = os.Rename(temporary, path)
	}

	if err != nil {
		copied.Close()
		os.Remove(temporary)
		return err
	}

	seg.file.Close()
	seg.file = copied
	seg.knownInfo = nil

	if !wasChanged { // otherwise the entries must still be counted again
		seg.recordFileInfo()
	}
	return nil
}
