package spool

import (
	"os"
	"path/filepath"
	"slices"
	"time"
)

// A program of layout version 1 does not see segments with a marker. After a rollback to it, it uses their numbers
// again, and moves the position past their entries. This file finds such segments, and gives them numbers after the
// position. In doubt, entries are delivered twice.

// minRollbackDuration is less than it takes to replace the program, and to spool and deliver an entry.
const minRollbackDuration = time.Second

// queueFiles is what the directory of a queue contains.
type queueFiles struct {
	dir        string
	position   position
	checkpoint position      // the last position of a program that is known to have seen all segments
	segments   []segmentName // by number
}

func readQueueFiles(dir string) (queueFiles, error) {
	f := queueFiles{dir: dir, position: readPosition(dir, positionFile), checkpoint: readPosition(dir, checkpointFile)}
	var err error
	f.segments, err = listSegments(dir)
	return f, err
}

// highestSegmentNumber returns the highest segment number that was used.
func (f *queueFiles) highestSegmentNumber() uint64 {
	highest := max(f.position.number, f.checkpoint.number)
	for _, n := range f.segments {
		highest = max(highest, n.number)
	}
	return highest
}

// splitSegmentsAfterRollback returns the segments to which the position applies, and those that must be delivered from
// their start after them. Without a rollback, requeue is empty.
func (f *queueFiles) splitSegmentsAfterRollback() (inPlace, requeue []segmentName) {
	first := slices.IndexFunc(f.segments, f.wasSkippedByOldRelease)
	if first < 0 {
		return f.segments, nil
	}

	var younger []segmentName // written during the rollback
	for _, n := range f.segments {
		switch {
		case n.number < f.segments[first].number:
			inPlace = append(inPlace, n)
		case n.marker != "":
			requeue = append(requeue, n)
		case n.number == f.position.number && f.isPositionAtEntryStart(n):
			inPlace = append(inPlace, n)
		default:
			younger = append(younger, n)
		}
	}

	return inPlace, append(requeue, younger...)
}

// wasSkippedByOldRelease reports whether a program that could not see the segment may have used its number.
func (f *queueFiles) wasSkippedByOldRelease(n segmentName) bool {
	switch {
	case n.marker == "":
		return false
	case slices.Contains(f.segments, segmentName{number: n.number}):
		return true
	case n.number > f.position.number, !f.position.isAfter(f.checkpoint.number, f.checkpoint.offset):
		return false
	}
	// A release without checkpoints has written the position. If it saw the segment, it has removed it after the last
	// entry, or has stopped at one of its entries.
	return n.number < f.position.number || !f.isPositionAtEntryStart(n) || f.mayHaveRemovalAfterPosition(n)
}

// isPositionAtEntryStart reports whether an entry of the segment begins at the offset of the position.
func (f *queueFiles) isPositionAtEntryStart(n segmentName) (found bool) {
	_, err := scanSegmentAtPath(n.path(f.dir), n.marker, true, func(_ Entry, offset int64) {
		found = found || offset == f.position.offset
	})
	return found && err == nil
}

// mayHaveRemovalAfterPosition reports whether a file may have been removed after the position was written. The end of
// another segment with the number of n can match an entry of n by chance, and only the directory's time is left of that
// segment.
func (f *queueFiles) mayHaveRemovalAfterPosition(n segmentName) bool {
	dir, dirErr := os.Stat(f.dir)
	position, positionErr := os.Stat(filepath.Join(f.dir, positionFile))
	segment, segmentErr := os.Stat(n.path(f.dir))
	if dirErr != nil || positionErr != nil || segmentErr != nil {
		return true
	}
	return !dir.ModTime().Before(position.ModTime()) && dir.ModTime().Sub(segment.ModTime()) >= minRollbackDuration
}

// renumberSkippedSegments renames the segments that splitSegmentsAfterRollback requeues. It begins with the last one,
// so that the next process still finds the first one skipped after a crash.
func (f *queueFiles) renumberSkippedSegments() error {
	inPlace, requeue := f.splitSegmentsAfterRollback()
	if len(requeue) == 0 {
		return nil
	}

	next := f.highestSegmentNumber() + 1
	for i, old := range slices.Backward(requeue) {
		requeue[i].number = next + uint64(i)
		if err := os.Rename(old.path(f.dir), requeue[i].path(f.dir)); err != nil {
			return err
		}
	}

	f.segments = append(inPlace, requeue...)
	return syncDir(f.dir)
}
