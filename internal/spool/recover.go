package spool

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// openQueue opens the directory of a queue, and creates it if necessary. It cuts off an incomplete entry that a crash
// has left.
func openQueue(s *Store, name string) (*Queue, error) {
	q := &Queue{store: s, name: name, dir: queueDir(s.dir, name), marker: newMarker()}
	if err := os.Mkdir(q.dir, dirMode); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, err
	}
	if err := syncDir(s.dir); err != nil {
		return nil, err
	}

	files, err := readQueueFiles(q.dir)
	if err == nil {
		err = files.renumberSkippedSegments()
	}
	if err != nil {
		return nil, err
	}

	q.readPos = files.position
	q.savedPos = files.position
	q.highestNumber = files.highestSegmentNumber()

	if q.readPos != files.checkpoint {
		q.writeCheckpoint()
	}

	for i, n := range files.segments {
		if err := q.recoverSegment(n, q.readPos, i == len(files.segments)-1); err != nil {
			s.releaseBytes(q.totalSegmentBytes())
			return nil, errors.Join(err, q.closeFiles())
		}
	}

	q.createPositionFile()
	if q.waiting > 0 && files.isPositionFileDamaged() {
		s.options.Notify(filepath.Join(q.dir, positionFile) +
			" is damaged, as after a power cut: no dead letter is lost, but some may be delivered twice")
	}
	return q, nil
}

// isPositionFileDamaged reports whether a position was written, and cannot be read.
func (f *queueFiles) isPositionFileDamaged() bool {
	if f.position != (position{}) {
		return false
	}
	content, _ := os.ReadFile(filepath.Join(f.dir, positionFile))
	if len(content) == 0 {
		return f.checkpoint != position{}
	}
	return !bytes.Equal(content, position{}.encode())
}

// recoverSegment adds a segment from another process. The entries before from are delivered.
func (q *Queue) recoverSegment(name segmentName, from position, isLastSegment bool) error {
	path := name.path(q.dir)
	file, err := os.Open(path)
	if err != nil {
		return err
	}

	info, err := file.Stat()
	if err != nil {
		return errors.Join(err, file.Close())
	}

	seg := segment{segmentName: name, file: file}
	if from.number == name.number {
		seg.start = from.offset
	}

	var oldest time.Time
	var largest int64
	found, err := scanSegmentOrFailOnReadError(file, info.Size(), name.marker, isLastSegment,
		func(e Entry, offset int64) {
			if from.isAfter(name.number, offset) {
				return
			}
			if seg.waiting == 0 {
				oldest = e.Time
			}
			seg.waiting++
			largest = max(largest, int64(len(e.Data)))
			q.store.attachLabel(&seg, offset, q.store.makeEntryLabel(Bytes(e.Data)))
		})
	if err != nil {
		return errors.Join(err, file.Close())
	}

	// The header is synced before the first entry. So a longer file without a header has lost what it had.
	if found.size == 0 && found.tail.to > int64(len(magic)) {
		found.torn = false
	}

	switch {
	case found.torn && found.size == 0: // not even the file header was written
		return errors.Join(file.Close(), os.Remove(path))
	case found.torn && len(found.gaps) == 0: // a segment with other damage is kept unchanged
		if err := truncateAndSync(path, found.size); err != nil {
			return errors.Join(fmt.Errorf("cutting off a torn tail: %w", err), file.Close())
		}
		q.store.options.Notify(fmt.Sprintf("removed %d bytes of an unfinished write from the end of %s. "+
			"No Reject depended on them, unless the file was cut or the disk has lost data that it had confirmed",
			found.tail.to-found.tail.from, path))
	}

	unreadable := found.damagedSections()
	seg.size = max(found.size, int64(len(magic)))
	seg.gaps = found.gaps
	seg.damaged = len(unreadable) > 0
	seg.recordFileInfo()
	q.store.addUsedBytes(seg.size - int64(len(magic)))

	q.mu.Lock()
	defer q.mu.Unlock()

	for _, g := range unreadable {
		q.damage = append(q.damage, Damage{File: path, At: g.from, Bytes: g.to - g.from})
	}

	if seg.waiting > 0 && (q.waiting == 0 || oldest.Before(q.oldestAt)) {
		q.oldestAt = oldest
	}

	q.waiting += seg.waiting
	q.maxEntrySize = max(q.maxEntrySize, largest)
	q.segments = append(q.segments, seg)
	return nil
}

// truncateAndSync shortens a file, and syncs it before the next segment is written. Otherwise, after another crash, the
// incomplete entry could appear in a segment that is not the last one, and would count as damage.
func truncateAndSync(path string, size int64) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join(f.Truncate(size), f.Sync(), f.Close())
}

// Damage is a section of a segment that cannot be read, and that was not caused by an interrupted write.
type Damage struct {
	File      string // the segment; after its other entries are delivered, it is kept as *.damaged
	At, Bytes int64
}

// String describes the damage.
func (d Damage) String() string {
	return fmt.Sprintf("%s: %d bytes from byte %d on cannot be read", d.File, d.Bytes, d.At)
}

// Damaged returns what could not be read in the segments of other processes, when they were opened.
func (s *Store) Damaged() []Damage {
	var all []Damage
	for _, q := range s.Queues() {
		q.mu.Lock()
		all = append(all, q.damage...)
		q.mu.Unlock()
	}
	return all
}

// Read calls each for the undelivered entries of a spool: queue by queue, oldest first. It works while another process
// has the spool open, and changes nothing. It is meant for people: entries that are written or delivered in the
// meantime may be missing or still present. If the directory is not a spool, the error wraps fs.ErrNotExist.
// each may return fs.SkipDir to skip the rest of a queue.
func Read(dir string, each func(queue string, e Entry) error) error {
	names, err := listQueueNames(dir)
	if err == nil && len(names) == 0 { // a spool with queues needs no other sign: its lock may have been removed
		_, err = os.Stat(filepath.Join(dir, lockFile))
	}
	if err == nil {
		err = checkVersions(dir)
	}
	if err != nil {
		return fmt.Errorf("spool: %w", err)
	}

	for _, name := range names {
		err := forEachUndeliveredInDir(queueDir(dir, name), func(e Entry) error { return each(name, e) })
		if err != nil && !errors.Is(err, fs.SkipDir) {
			return err
		}
	}
	return nil
}

func forEachUndeliveredInDir(dir string, each func(Entry) error) error {
	files, err := readQueueFiles(dir)
	if errors.Is(err, fs.ErrNotExist) { // the store has just removed an empty queue
		return nil
	}
	if err != nil {
		return fmt.Errorf("spool: %w", err)
	}

	inPlace, requeue := files.splitSegmentsAfterRollback()
	names := append(inPlace, requeue...)
	for i, n := range names {
		var failed error
		_, err := scanSegmentAtPath(n.path(dir), n.marker, i == len(names)-1, func(e Entry, offset int64) {
			if failed == nil && (i >= len(inPlace) || !files.position.isAfter(n.number, offset)) {
				failed = each(e)
			}
		})

		switch {
		case failed != nil:
			return failed
		case err != nil && !errors.Is(err, fs.ErrNotExist): // it was delivered in the meantime
			return fmt.Errorf("spool: %w", err)
		}
	}

	return nil
}
