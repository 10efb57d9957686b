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

// retryAfter is how long writes do not repeat a repair that has failed. A repair can copy many bytes before it fails.
const retryAfter = time.Second

// Repair makes sure that the next process finds all undelivered entries. Call it regularly.
//
// If files or directories were removed or replaced, Repair locks the directory again, and writes the segments again from
// the open files. It takes over the entries that another process has left there. If that fails, the error wraps
// ErrDisplaced, and writes fail until a repair works. Next and Done still work.
//
// If a segment was cut or overwritten, Repair reports the entries that are gone to Options.Lost. It also removes the
// directories of queues that have been empty for a minute.
func (s *Store) Repair() error {
	s.making.Lock()
	defer s.making.Unlock()
	if s.closed { // it changes only while layoutMu is held
		return ErrClosed
	}
	for _, q := range s.Queues() {
		q.removeIfIdle()
	}
	return s.repair()
}

// Problem returns the error of the last repair, or nil.
func (s *Store) Problem() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.problem
}

// Locked reports whether the store's lock is still in its directory. If not, another process may be using the directory.
func (s *Store) Locked() bool {
	s.mu.Lock()
	lock := s.lock
	s.mu.Unlock()
	return lock.InPlace()
}

// isAt reports whether a path leads to an open file.
func isAt(file *os.File, path string) bool {
	open, err := file.Stat()
	return err == nil && dirlock.LeadsTo(path, open)
}

// repairForWrite repairs the store, unless that has just failed. The caller holds layoutMu.
func (s *Store) repairForWrite() error {
	problem := s.Problem()
	if problem != nil && time.Since(s.failedAt) < retryAfter {
		return problem
	}
	return s.repair()
}

// repair implements Repair. The caller holds layoutMu.
func (s *Store) repair() error {
	for _, q := range s.Queues() {
		q.rescanChanged()
	}
	err := s.restore()
	if err != nil {
		err = fmt.Errorf("%w, and cannot be written again: %w", ErrDisplaced, err)
		s.failedAt = time.Now()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.problem = err
	return err
}

// restore writes again what was removed or replaced.
func (s *Store) restore() error {
	queues := s.Queues()
	locked := s.Locked()
	if locked && !s.unknown && !slices.ContainsFunc(queues, (*Queue).displaced) {
		writeLayoutVersion(s.dir)
		return nil
	}
	s.unknown = true
	if err := s.claim(locked); err != nil {
		return err
	}

	var errs []error
	saved := 0
	for _, q := range queues {
		n, err := q.restore()
		saved += n
		errs = append(errs, err)
	}
	errs = append(errs, s.load())
	if err := errors.Join(errs...); err != nil {
		return err
	}
	s.unknown = false
	s.options.Notify(fmt.Sprintf("files of the spool in %s were removed or replaced, and are written again; dead letters that were saved again: %d", s.dir, saved))
	return nil
}

// claim checks that the store may use what is in its directory now, and locks the directory if it is not locked.
func (s *Store) claim(locked bool) error {
	if locked {
		return s.checkContent()
	}
	lock, err := lockDir(s.dir)
	if err != nil {
		return err
	}
	if err := s.checkContent(); err != nil {
		return errors.Join(err, lock.Close())
	}
	// Another process may have used the files. Writes must wait until their queue is restored.
	for _, q := range s.Queues() {
		q.files.Lock()
		q.suspect = true
		q.files.Unlock()
	}
	s.mu.Lock()
	former := s.lock
	s.lock = lock
	s.mu.Unlock()
	former.Close()
	return nil
}

func (s *Store) checkContent() error {
	if err := checkVersions(s.dir); err != nil {
		return err
	}
	if s.options.Reclaim == nil {
		return nil
	}
	return s.options.Reclaim()
}

// ownsPosition reports whether the queue's directory is locked, and has the position that this process has written.
func (q *Queue) ownsPosition() bool {
	if q.suspect || !q.store.Locked() {
		return false
	}
	info, err := os.Stat(q.dir)
	return err == nil && info.IsDir() && readPosition(q.dir, positionFile) == q.marked
}

// findable reports whether the next process would deliver an entry that is written now.
func (q *Queue) findable() bool {
	return q.ownsPosition() && (q.file == nil || isAt(q.last().file, q.last().path(q.dir)))
}

// displaced reports whether one of the queue's files is not as this process has left it.
func (q *Queue) displaced() bool {
	q.files.Lock()
	defer q.files.Unlock()
	if q.removed {
		return false
	}
	return !q.findable() || slices.ContainsFunc(q.segments, func(s segment) bool { return s.waiting > 0 && !isAt(s.file, s.path(q.dir)) })
}

// restore makes the queue's directory match the queue. It returns how many entries it has saved again.
func (q *Queue) restore() (saved int, err error) {
	q.files.Lock()
	defer q.files.Unlock()
	q.removed = false // another process may have left entries there
	if !q.findable() {
		q.seal()
		q.suspect = true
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
		case slices.ContainsFunc(q.segments, func(s segment) bool { return s.segmentName == name }):
		case name.marker == q.marker: // this process has written it, so its entries are delivered or in an open file
			obsolete = append(obsolete, name)
		default:
			foreign = append(foreign, name)
		}
	}

	// The order matters after a crash. The position passes no foreign segment before that has a higher number, and no
	// copy is removed before the segments are saved.
	q.number = max(q.number, files.highestNumber())
	for i, name := range foreign {
		if err := q.adopt(name, &files, i == len(foreign)-1); err != nil {
			return 0, err
		}
	}
	if files.position != q.read {
		q.writeCheckpoint()
		if err := q.writePosition(positionFile, os.O_SYNC); err != nil {
			return 0, err
		}
	}
	q.marked = q.read
	for i := range q.segments {
		s := &q.segments[i]
		if s.waiting == 0 || isAt(s.file, s.path(q.dir)) {
			continue
		}
		if err := q.saveAgain(s); err != nil {
			return saved, err
		}
		saved += s.waiting
	}
	for _, name := range obsolete {
		_ = os.Remove(name.path(q.dir)) // at worst, the next process delivers its entries again
	}
	if err := errors.Join(syncDir(q.dir), syncDir(q.store.dir)); err != nil {
		return saved, err
	}
	q.suspect = false
	return saved, nil
}

// adopt appends a segment of another process to the queue.
func (q *Queue) adopt(name segmentName, files *queueFiles, last bool) error {
	q.seal()
	q.number++
	renamed := segmentName{q.number, name.marker}
	// The position on disk may be about another segment with the same number. In doubt, entries are delivered twice.
	var from position
	if files.position != q.marked && files.position.number == name.number && files.atEntry(name) {
		from = position{renamed.number, files.position.at}
	}
	if err := os.Rename(name.path(q.dir), renamed.path(q.dir)); err != nil {
		return err
	}
	return q.recover(renamed, from, last)
}

// saveAgain copies a segment from its open file to its path. Delivered entries are copied, too, so that offsets stay.
func (q *Queue) saveAgain(s *segment) error {
	if s == q.last() {
		q.seal()
	}
	path := s.path(q.dir)
	temporary := path + ".new"
	copied, err := os.OpenFile(temporary, os.O_CREATE|os.O_TRUNC|os.O_RDWR, fileMode)
	if err != nil {
		return err
	}
	wasChanged := s.changed()
	_, err = io.Copy(copied, io.NewSectionReader(s.file, 0, s.size))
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
	s.file.Close()
	s.file = copied
	s.written = nil
	if !wasChanged { // otherwise the entries must still be counted again
		s.noteWritten()
	}
	return nil
}
