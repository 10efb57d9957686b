package spool

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"strings"
)

// position is a place in a queue: the start of an entry, or the end of a segment.
type position struct {
	number uint64 // number of the segment; 0: before all segments
	at     int64  // offset in the segment, in bytes
}

// behind reports whether the position is after the entry at a place.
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
	q.mu.Lock()
	at, segments := q.read, append([]segment(nil), q.segments...)
	q.mu.Unlock()
	var all []Entry
	for _, s := range segments {
		if s.number < at.number || s.size <= int64(len(magic)) {
			continue
		}
		from := int64(0)
		if s.number == at.number {
			from = at.at
		}
		before := len(all)
		var whole bool
		var err error
		if all, whole, err = readSegment(s.path(q.dir), &s, from, maxBytes, all); err != nil && len(all) == 0 {
			return nil, fmt.Errorf("spool: %w", err)
		}
		for _, e := range all[before:] {
			maxBytes -= len(e.Data)
		}
		if !whole {
			break
		}
	}
	if len(all) > 0 {
		q.mu.Lock()
		q.oldest = all[0].Time
		q.mu.Unlock()
	}
	return all, nil
}

// readSegment reads entries of a segment, and appends them to before. It stops after maxBytes of data, but reads at
// least one entry if before is empty. whole reports whether it has reached the end.
func readSegment(path string, s *segment, from int64, maxBytes int, before []Entry) (all []Entry, whole bool, err error) {
	all, from = before, s.skip(from)
	if from >= s.size {
		return all, true, nil
	}
	file, err := os.Open(path)
	if err != nil {
		return all, false, err
	}
	defer file.Close()
	for from < s.size {
		f := readFrames(file, s.marker, from, s.until(from))
		for {
			e, err := f.next()
			if err == io.EOF {
				break
			}
			if err != nil {
				return all, false, fmt.Errorf("%s, at byte %d: %w; after a restart, ackproxy continues behind the damage", path, f.at, err)
			}
			if maxBytes -= len(e.Data); maxBytes < 0 && len(all) > 0 {
				return all, false, nil
			}
			all = append(all, e)
		}
		from = s.skip(f.at)
	}
	return all, true, nil
}

// Done marks entries as delivered. They must be the first ones that Next has returned.
func (q *Queue) Done(entries []Entry) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, e := range entries {
		q.step(int64(len(e.Data)))
	}
	q.waiting -= len(entries)
	err := q.mark()
	return errors.Join(err, q.remove())
}

// step moves the position past an entry with the given size of data.
func (q *Queue) step(data int64) {
	for i := range q.segments {
		s := &q.segments[i]
		if s.number > q.read.number {
			q.read = position{s.number, int64(len(magic))}
		}
		if s.number == q.read.number && q.read.at < s.size {
			q.read.at = s.skip(q.read.at) + s.marker.head() + data
			return
		}
	}
}

// remove deletes segments whose entries are all delivered. It keeps the last segment while something is being written.
func (q *Queue) remove() error {
	var errs []error
	for len(q.segments) > 0 {
		s := q.segments[0]
		if !q.delivered(s) {
			break
		}
		if len(q.segments) == 1 {
			if q.busy { // the entries may be written to this segment
				break
			}
			if q.file != nil {
				errs = append(errs, q.file.Close())
				q.file = nil
			}
		}
		path := s.path(q.dir)
		if s.damaged {
			errs = append(errs, keep(path))
		} else {
			errs = append(errs, os.Remove(path))
		}
		q.store.free(s.size - int64(len(magic)))
		q.segments = q.segments[1:]
	}
	return errors.Join(errs...)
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

func (q *Queue) delivered(s segment) bool {
	return s.size <= int64(len(magic)) || s.number < q.read.number || s.number == q.read.number && q.read.at >= s.size
}

func (p position) encode() []byte {
	b := binary.LittleEndian.AppendUint64(nil, p.number)
	b = binary.LittleEndian.AppendUint64(b, uint64(p.at))
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// writeCheckpoint records that everything before the position is delivered. It ignores errors, so that a spool on a full
// disk is still delivered. Without the checkpoint, entries are at worst delivered twice.
func (q *Queue) writeCheckpoint() {
	if f, err := os.OpenFile(filepath.Join(q.dir, checkpointFile), os.O_CREATE|os.O_WRONLY, fileMode); err == nil {
		_, _ = f.Write(q.read.encode())
		f.Close()
	}
}

// mark writes the position to its file.
func (q *Queue) mark() error {
	q.writeCheckpoint()
	if _, err := q.marks.WriteAt(q.read.encode(), 0); err != nil {
		return fmt.Errorf("spool: %w", err)
	}
	return nil
}

// readPosition reads a position file. If the file is missing or damaged, it returns the zero position.
func readPosition(dir, file string) position {
	b, err := os.ReadFile(filepath.Join(dir, file))
	if err != nil || len(b) != positionSize || crc32.Checksum(b[:16], castagnoli) != binary.LittleEndian.Uint32(b[16:]) {
		return position{}
	}
	return position{binary.LittleEndian.Uint64(b), int64(binary.LittleEndian.Uint64(b[8:]))}
}
