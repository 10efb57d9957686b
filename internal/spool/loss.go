package spool

import (
	"errors"
	"io"
	"os"
)

// maxLabels limits the labels that a store keeps in memory. Further entries have none.
const maxLabels = 50_000

// errOverwritten is the cause of a Loss from a segment whose content has changed.
var errOverwritten = errors.New("the file was cut or overwritten")

// Loss describes entries of one segment that were accepted, and can no longer be delivered.
type Loss struct {
	File    string
	Entries int
	Labels  []any // from Options.Label, oldest first; a store keeps labels for 50,000 entries at a time
	Cause   error
}

// entryLabel identifies an entry after its bytes are gone.
type entryLabel struct {
	offset int64 // offset of the entry in its segment
	value  any
}

// makeEntryLabel returns the label of an entry, or nil if it would not be kept.
func (s *Store) makeEntryLabel(entry io.WriterTo) any {
	if s.options.Label == nil || s.labelCount.Load() >= maxLabels {
		return nil
	}
	return s.options.Label(entry)
}

func (s *Store) attachLabel(seg *segment, offset int64, value any) {
	if value != nil {
		seg.labels = append(seg.labels, entryLabel{offset: offset, value: value})
		s.labelCount.Add(1)
	}
}

// dropLabel removes the label of a segment's first undelivered entry.
func (s *Store) dropLabel(seg *segment, offset int64) {
	if len(seg.labels) > 0 && seg.labels[0].offset == offset {
		seg.labels[0] = entryLabel{}
		seg.labels = seg.labels[1:]
		s.labelCount.Add(-1)
	}
}

// rescanModifiedSegments counts the entries of segments that somebody else has written to. It leaves the queue alone
// between Next and Done, because Done relies on the entries' offsets, and they may still be delivered.
func (q *Queue) rescanModifiedSegments() {
	q.filesMu.Lock()
	defer q.filesMu.Unlock()

	if q.handedOut {
		return
	}

	found := false
	for i := range q.segments {
		seg := &q.segments[i]
		if seg.waiting > 0 && seg.wasModifiedExternally() {
			found = true
			_ = q.rescanAndReportLoss(seg) // the disk has failed, which Next reports
		}
	}

	if found {
		_ = q.removeDeliveredSegments() // the next process removes or keeps the file
	}
}

// rescanAndReportLoss reads a segment again, and reports the entries that are no longer in it.
func (q *Queue) rescanAndReportLoss(seg *segment) error {
	if seg == q.lastSegment() {
		q.sealLastSegment()
	}

	info, err := seg.file.Stat()
	if err != nil {
		return err
	}

	first := q.firstUndeliveredOffset(seg)
	readable := map[int64]bool{}
	found, err := scanSegmentOrFailOnReadError(seg.file, min(info.Size(), seg.size), seg.marker, false,
		func(_ Entry, offset int64) {
			if offset >= first {
				readable[offset] = true
			}
		})
	if err != nil {
		return err
	}

	loss := Loss{File: seg.path(q.dir), Entries: seg.waiting - len(readable), Cause: errOverwritten}
	var kept []entryLabel
	for _, l := range seg.labels {
		if readable[l.offset] {
			kept = append(kept, l)
		} else {
			loss.Labels = append(loss.Labels, l.value)
		}
	}

	size := max(found.size, int64(len(magic)))
	q.store.releaseBytes(seg.size - size)
	q.store.labelCount.Add(-int64(len(loss.Labels)))

	q.mu.Lock()
	seg.knownInfo = info
	seg.size = size
	seg.gaps = found.gaps
	seg.damaged = seg.damaged || len(found.damagedSections()) > 0
	seg.labels = kept
	seg.waiting = len(readable)
	q.waiting -= loss.Entries
	q.mu.Unlock()

	q.store.reportLoss(loss)
	return nil
}

// reportUnsavedEntriesLost reports the entries that the next process will not find, because the last repair has failed.
func (q *Queue) reportUnsavedEntriesLost(cause error) {
	q.filesMu.Lock()
	defer q.filesMu.Unlock()

	for i := range q.segments {
		seg := &q.segments[i]
		loss := Loss{File: seg.path(q.dir), Entries: seg.waiting, Cause: cause}
		// The name has a random marker, so a file with that name and size is the segment or a copy of it.
		info, err := os.Stat(loss.File)
		if err == nil && info.Size() >= seg.size {
			continue
		}
		for _, l := range seg.labels {
			loss.Labels = append(loss.Labels, l.value)
		}
		q.store.reportLoss(loss)
	}
}

func (s *Store) reportLoss(loss Loss) {
	if loss.Entries > 0 && s.options.Lost != nil {
		s.options.Lost(loss)
	}
}
