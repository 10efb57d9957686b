package spool

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"
)

// position is a place in a queue: the start of an entry, or the end of a segment.
type position struct {
	number uint64 // number of the segment; 0: before all segments
	at     int64  // offset in the segment, in bytes
}

// behind reports whether the position is after the entry at an offset of the numbered segment.
func (p position) behind(number uint64, at int64) bool {
	return number < p.number || number == p.number && at < p.at
}

const (
	positionFile   = "position"
	checkpointFile = "checkpoint"
	positionSize   = 20
	damaged        = ".damaged"
)

// Next returns the oldest undelivered entries, in order. Together they have at most maxBytes of data, but there is at
// least one, if the queue has any. The same entries are returned again until Done is called.
func (q *Queue) Next(maxBytes int) ([]Entry, error) {
	q.files.Lock()
	defer q.files.Unlock()
	var all []Entry
	for i := range q.segments {
		s := &q.segments[i]
		before := len(all)
		var whole bool
		var err error
		all, whole, err = q.readSegment(s, maxBytes, all)
		if len(all) == 0 && (errors.Is(err, errTorn) || errors.Is(err, errDamaged)) {
			err = q.rescan(s)
			if err == nil {
				all, whole, err = q.readSegment(s, maxBytes, all)
			}
		}
		if err != nil && len(all) == 0 {
			return nil, fmt.Errorf("spool: %w", err)
		}
		for _, e := range all[before:] {
			maxBytes -= len(e.Data)
		}
		if !whole {
			break
		}
	}
	q.handedOut = len(all) > 0
	if len(all) == 0 {
		return nil, q.remove() // damage may have left segments without entries
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.oldest = all[0].Time
	return all, nil
}

// Each calls f for the undelivered entries, oldest first, until f fails. It reads the queue's open files, one entry at a time.
// Only the goroutine that delivers may call it. f may call Next and Done, and gets the entries that are added meanwhile, too.
func (q *Queue) Each(f func(Entry) error) error {
	var at position
	for {
		e, found, err := q.entryFrom(&at)
		if err != nil {
			return fmt.Errorf("spool: %w", err)
		}
		if !found {
			return nil
		}
		if err := f(e); err != nil {
			return err
		}
	}
}

// entryFrom returns the first undelivered entry from a position on, and moves the position past it.
func (q *Queue) entryFrom(at *position) (e Entry, found bool, err error) {
	q.files.Lock()
	defer q.files.Unlock()
	for i := range q.segments {
		s := &q.segments[i]
		e, found, err = q.entryInSegment(s, at)
		if errors.Is(err, errTorn) || errors.Is(err, errDamaged) {
			err = q.rescan(s)
			if err == nil {
				e, found, err = q.entryInSegment(s, at)
			}
		}
		if found || err != nil {
			break
		}
	}
	return e, found, err
}

func (q *Queue) entryInSegment(s *segment, at *position) (e Entry, found bool, err error) {
	if s.waiting == 0 || s.number < at.number {
		return e, false, nil
	}
	from := q.firstWaiting(s)
	if s.number == at.number {
		from = max(from, s.skip(at.at))
	}
	if from >= s.size {
		return e, false, nil
	}
	f := readFrames(s.file, s.marker, from, s.until(from))
	e, err = f.next()
	if err != nil {
		return e, false, fmt.Errorf("%s, at byte %d: %w", s.path(q.dir), f.at, torn(err))
	}
	*at = position{s.number, f.at}
	return e, true, nil
}

// readSegment reads undelivered entries of a segment, and appends them to before. It stops after maxBytes of data, but reads at least one entry if before is empty. reachedEnd is true if the segment has no more entries.
func (q *Queue) readSegment(s *segment, maxBytes int, before []Entry) (all []Entry, whole bool, err error) {
	all = before
	if s.waiting == 0 {
		return all, true, nil
	}
	for from := q.firstWaiting(s); from < s.size; {
		until := s.until(from)
		f := readFrames(s.file, s.marker, from, until)
		for f.at < until {
			e, err := f.next()
			if err != nil {
				return all, false, fmt.Errorf("%s, at byte %d: %w", s.path(q.dir), f.at, torn(err))
			}
			maxBytes -= len(e.Data)
			if maxBytes < 0 && len(all) > 0 {
				return all, false, nil
			}
			all = append(all, e)
		}
		from = s.skip(f.at)
	}
	return all, true, nil
}

// firstWaiting returns the offset of the first undelivered entry, in a segment that has one.
func (q *Queue) firstWaiting(s *segment) int64 {
	if s.number == q.read.number {
		return s.skip(q.read.at)
	}
	return s.skip(0)
}

// Done marks entries as delivered. They must be the first ones that Next has returned.
func (q *Queue) Done(entries []Entry) error {
	q.files.Lock()
	defer q.files.Unlock()
	q.handedOut = false
	q.mu.Lock()
	for _, e := range entries {
		q.step(int64(len(e.Data)))
	}
	q.mu.Unlock()

	var err error
	if len(entries) > 0 && q.ownsPosition() { // otherwise a repair writes the position
		err = q.mark()
	}
	return errors.Join(err, q.remove())
}

// step moves the position past an entry with the given size of data.
func (q *Queue) step(data int64) {
	for i := range q.segments {
		s := &q.segments[i]
		if s.waiting == 0 {
			continue
		}
		at := q.firstWaiting(s)
		q.read = position{s.number, at + s.marker.head() + data}
		q.store.dropLabel(s, at)
		s.waiting--
		q.waiting--
		return
	}
}

// remove deletes the oldest segments while they have no undelivered entries.
func (q *Queue) remove() error {
	var errs []error
	for len(q.segments) > 0 && q.segments[0].waiting == 0 {
		s := q.segments[0]
		if len(q.segments) == 1 {
			q.mu.Lock()
			coming := q.coming
			q.mu.Unlock()
			if coming > 0 && q.file != nil { // the next entries can use this segment
				break
			}
			q.seal()
		}
		q.mu.Lock()
		q.segments = q.segments[1:]
		q.mu.Unlock()
		errs = append(errs, q.discard(&s))
	}
	return errors.Join(errs...)
}

// discard closes a segment that has left the queue, and removes its file. Files in a directory that another process
// may have locked stay.
func (q *Queue) discard(s *segment) error {
	defer s.file.Close()
	q.store.free(s.size - int64(len(magic)))
	path := s.path(q.dir)
	switch {
	case !q.store.Locked() || !isAt(s.file, path):
		return nil
	case s.damaged:
		return keep(path)
	}
	return os.Remove(path)
}

// keep renames a damaged segment, so that somebody can examine it. It chooses a name that is not in use.
func keep(path string) error {
	base := strings.TrimSuffix(path, extension)
	name := base + damaged
	for i := 2; ; i++ {
		if _, err := os.Lstat(name); err != nil {
			return os.Rename(path, name)
		}
		name = fmt.Sprintf("%s-%d%s", base, i, damaged)
	}
}

func (p position) encode() []byte {
	b := binary.LittleEndian.AppendUint64(nil, p.number)
	b = binary.LittleEndian.AppendUint64(b, uint64(p.at))
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// writeCheckpoint records that everything before the position is delivered. It ignores errors, so that a spool on a full
// disk is still delivered. Without the checkpoint, entries are at worst delivered twice.
func (q *Queue) writeCheckpoint() {
	_ = q.writePosition(checkpointFile, 0)
}

// mark writes the position to its file.
func (q *Queue) mark() error {
	q.writeCheckpoint()
	if err := q.writePosition(positionFile, 0); err != nil {
		return fmt.Errorf("spool: %w", err)
	}
	q.marked = q.read
	return nil
}

// writePosition overwrites a file in place, which also works on a full disk. flags are further flags for os.OpenFile.
func (q *Queue) writePosition(file string, flags int) error {
	f, err := os.OpenFile(filepath.Join(q.dir, file), os.O_CREATE|os.O_WRONLY|flags, fileMode)
	if err != nil {
		return err
	}
	_, err = f.Write(q.read.encode())
	if err == nil {
		err = f.Truncate(positionSize) // a damaged file may be longer
	}
	return errors.Join(err, f.Close())
}

// readPosition reads a position file. If the file is missing or damaged, it returns the zero position.
func readPosition(dir, file string) position {
	b, err := os.ReadFile(filepath.Join(dir, file))
	if err != nil || len(b) != positionSize || crc32.Checksum(b[:16], castagnoli) != binary.LittleEndian.Uint32(b[16:]) {
		return position{}
	}
	return position{binary.LittleEndian.Uint64(b), int64(binary.LittleEndian.Uint64(b[8:]))}
}
