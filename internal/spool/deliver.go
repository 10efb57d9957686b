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
	offset int64  // offset in the segment, in bytes
}

// isAfter reports whether the position is after the entry at an offset of the numbered segment.
func (p position) isAfter(segmentNumber uint64, offset int64) bool {
	return segmentNumber < p.number || (segmentNumber == p.number && offset < p.offset)
}

const (
	positionFile     = "position"
	checkpointFile   = "checkpoint"
	positionSize     = 20
	damagedExtension = ".damaged"
)

// Next returns the oldest undelivered entries, in order. Together they have at most maxBytes of data, but there is at
// least one, if the queue has any. The same entries are returned again until Done is called.
func (q *Queue) Next(maxBytes int) ([]Entry, error) {
	q.filesMu.Lock()
	defer q.filesMu.Unlock()

	var entries []Entry
	for i := range q.segments {
		seg := &q.segments[i]
		before := len(entries)
		var reachedEnd bool
		var err error
		entries, reachedEnd, err = q.appendUndeliveredEntries(seg, maxBytes, entries)
		if len(entries) == 0 && (errors.Is(err, errTorn) || errors.Is(err, errDamaged)) {
			err = q.rescanAndReportLoss(seg)
			if err == nil {
				entries, reachedEnd, err = q.appendUndeliveredEntries(seg, maxBytes, entries)
			}
		}

		if err != nil && len(entries) == 0 {
			return nil, fmt.Errorf("spool: %w", err)
		}

		for _, e := range entries[before:] {
			maxBytes -= len(e.Data)
		}

		if !reachedEnd {
			break
		}
	}

	q.handedOut = len(entries) > 0
	if len(entries) == 0 {
		return nil, q.removeDeliveredSegments() // damage may have left segments without entries
	}

	q.mu.Lock()
	defer q.mu.Unlock()

	q.oldestAt = entries[0].Time
	return entries, nil
}

// Each calls f for the undelivered entries, oldest first, until f fails. It reads the queue's open files, one entry at
// a time. Only the goroutine that delivers may call it. f may call Next and Done, and gets the entries that are added
// meanwhile, too.
func (q *Queue) Each(f func(Entry) error) error {
	var pos position
	for {
		e, found, err := q.readEntryAndAdvance(&pos)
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

// readEntryAndAdvance returns the first undelivered entry from a position on, and moves the position past it.
func (q *Queue) readEntryAndAdvance(pos *position) (e Entry, found bool, err error) {
	q.filesMu.Lock()
	defer q.filesMu.Unlock()

	for i := range q.segments {
		seg := &q.segments[i]
		e, found, err = q.readEntryInSegment(seg, pos)
		if errors.Is(err, errTorn) || errors.Is(err, errDamaged) {
			err = q.rescanAndReportLoss(seg)
			if err == nil {
				e, found, err = q.readEntryInSegment(seg, pos)
			}
		}
		if found || err != nil {
			break
		}
	}

	return e, found, err
}

func (q *Queue) readEntryInSegment(seg *segment, pos *position) (e Entry, found bool, err error) {
	if seg.waiting == 0 || seg.number < pos.number {
		return e, false, nil
	}

	from := q.firstUndeliveredOffset(seg)
	if seg.number == pos.number {
		from = max(from, seg.nextReadableOffset(pos.offset))
	}
	if from >= seg.size {
		return e, false, nil
	}

	f := newFrameReader(seg.file, seg.marker, from, seg.readableSectionEnd(from))
	e, err = f.readEntry()
	if err != nil {
		return e, false, fmt.Errorf("%s, at byte %d: %w", seg.path(q.dir), f.offset, mapEOFToTorn(err))
	}

	*pos = position{number: seg.number, offset: f.offset}
	return e, true, nil
}

// appendUndeliveredEntries reads undelivered entries of a segment, and appends them to before. It stops after maxBytes
// of data, but reads at least one entry if before is empty. reachedEnd is true if the segment has no more entries.
func (q *Queue) appendUndeliveredEntries(
	seg *segment,
	maxBytes int,
	before []Entry,
) (entries []Entry, reachedEnd bool, err error) {
	entries = before
	if seg.waiting == 0 {
		return entries, true, nil
	}

	for from := q.firstUndeliveredOffset(seg); from < seg.size; {
		until := seg.readableSectionEnd(from)
		f := newFrameReader(seg.file, seg.marker, from, until)
		for f.offset < until {
			e, err := f.readEntry()
			if err != nil {
				return entries, false, fmt.Errorf("%s, at byte %d: %w", seg.path(q.dir), f.offset, mapEOFToTorn(err))
			}
			maxBytes -= len(e.Data)
			if maxBytes < 0 && len(entries) > 0 {
				return entries, false, nil
			}
			entries = append(entries, e)
		}

		from = seg.nextReadableOffset(f.offset)
	}

	return entries, true, nil
}

// firstUndeliveredOffset returns the offset of the first undelivered entry, in a segment that has one.
func (q *Queue) firstUndeliveredOffset(seg *segment) int64 {
	if seg.number == q.readPos.number {
		return seg.nextReadableOffset(q.readPos.offset)
	}
	return seg.nextReadableOffset(0)
}

// Done marks entries as delivered. They must be the first ones that Next has returned.
func (q *Queue) Done(entries []Entry) error {
	q.filesMu.Lock()
	defer q.filesMu.Unlock()
	q.handedOut = false
	q.mu.Lock()
	for _, e := range entries {
		q.advanceReadPosition(int64(len(e.Data)))
	}
	q.mu.Unlock()

	var err error
	if len(entries) > 0 && q.ownsPositionFile() { // otherwise a repair writes the position
		err = q.saveReadPosition()
	}
	return errors.Join(err, q.removeDeliveredSegments())
}

// advanceReadPosition moves the position past an entry with the given size of data.
func (q *Queue) advanceReadPosition(dataSize int64) {
	for i := range q.segments {
		seg := &q.segments[i]
		if seg.waiting == 0 {
			continue
		}
		offset := q.firstUndeliveredOffset(seg)
		q.readPos = position{number: seg.number, offset: offset + seg.marker.entryHeaderSize() + dataSize}
		q.store.dropLabel(seg, offset)
		seg.waiting--
		q.waiting--
		return
	}
}

// removeDeliveredSegments deletes the oldest segments while they have no undelivered entries.
func (q *Queue) removeDeliveredSegments() error {
	var errs []error
	for len(q.segments) > 0 && q.segments[0].waiting == 0 {
		seg := q.segments[0]
		if len(q.segments) == 1 {
			q.mu.Lock()
			unwritten := q.unwrittenCount
			q.mu.Unlock()
			if unwritten > 0 && q.file != nil { // the next entries can use this segment
				break
			}
			q.sealLastSegment()
		}

		q.mu.Lock()
		q.segments = q.segments[1:]
		q.mu.Unlock()
		errs = append(errs, q.closeAndRemoveSegment(&seg))
	}

	return errors.Join(errs...)
}

// closeAndRemoveSegment closes a segment that has left the queue, and removes its file. Files in a directory that
// another process may have locked stay.
func (q *Queue) closeAndRemoveSegment(seg *segment) error {
	defer seg.file.Close()
	q.store.releaseBytes(seg.size - int64(len(magic)))
	path := seg.path(q.dir)
	switch {
	case !q.store.Locked() || !isFileAtPath(seg.file, path):
		return nil
	case seg.damaged:
		return renameAsDamaged(path)
	}
	return os.Remove(path)
}

// renameAsDamaged renames a damaged segment, so that somebody can examine it. It chooses a name that is not in use.
func renameAsDamaged(path string) error {
	base := strings.TrimSuffix(path, segmentExtension)
	name := base + damagedExtension
	for i := 2; ; i++ {
		if _, err := os.Lstat(name); err != nil {
			return os.Rename(path, name)
		}
		name = fmt.Sprintf("%s-%d%s", base, i, damagedExtension)
	}
}

func (p position) encode() []byte {
	b := binary.LittleEndian.AppendUint64(nil, p.number)
	b = binary.LittleEndian.AppendUint64(b, uint64(p.offset))
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// writeCheckpoint records that everything before the position is delivered. It ignores errors, so that a spool on a
// full disk is still delivered. Without the checkpoint, entries are at worst delivered twice.
func (q *Queue) writeCheckpoint() {
	_ = q.writePositionFile(checkpointFile, 0)
}

// saveReadPosition writes the position to its file.
func (q *Queue) saveReadPosition() error {
	q.writeCheckpoint()
	if err := q.writePositionFile(positionFile, 0); err != nil {
		return fmt.Errorf("spool: %w", err)
	}
	q.savedPos = q.readPos
	return nil
}

// writePositionFile overwrites a file in place, which also works on a full disk. flags are further flags for
// os.OpenFile.
func (q *Queue) writePositionFile(file string, flags int) error {
	f, err := os.OpenFile(filepath.Join(q.dir, file), os.O_CREATE|os.O_WRONLY|flags, fileMode)
	if err != nil {
		return err
	}
	_, err = f.Write(q.readPos.encode())
	if err == nil {
		err = f.Truncate(positionSize) // a damaged file may be longer
	}
	return errors.Join(err, f.Close())
}

// readPosition reads a position file. If the file is missing or damaged, it returns the zero position.
func readPosition(dir, file string) position {
	b, err := os.ReadFile(filepath.Join(dir, file))
	if err != nil || len(b) != positionSize ||
		crc32.Checksum(b[:16], castagnoli) != binary.LittleEndian.Uint32(b[16:]) {
		return position{}
	}
	return position{number: binary.LittleEndian.Uint64(b), offset: int64(binary.LittleEndian.Uint64(b[8:]))}
}
