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

// label identifies an entry after its bytes are gone.
type label struct {
	at    int64 // offset of the entry in its segment
	value any
}

// label returns the label of an entry, or nil if it would not be kept.
func (s *Store) label(entry io.WriterTo) any {
	if s.options.Label == nil || s.labels.Load() >= maxLabels {
		return nil
	}
	return s.options.Label(entry)
}

func (s *Store) keepLabel(in *segment, at int64, value any) {
	if value != nil {
		in.labels = append(in.labels, label{at, value})
		s.labels.Add(1)
	}
}

// dropLabel removes the label of a segment's first undelivered entry.
func (s *Store) dropLabel(in *segment, at int64) {
	if len(in.labels) > 0 && in.labels[0].at == at {
		in.labels[0] = label{}
		in.labels = in.labels[1:]
		s.labels.Add(-1)
	}
}

// rescanChanged counts the entries of segments that somebody else has written to. It leaves the queue alone between Next and Done, because Done relies on the entries' offsets, and they may still be delivered.
func (q *Queue) rescanChanged() {
	q.files.Lock()
	defer q.files.Unlock()
	if q.handedOut {
		return
	}
	found := false
	for i := range q.segments {
		s := &q.segments[i]
		if s.waiting > 0 && s.changed() {
			found = true
			_ = q.rescan(s) // the disk has failed, which Next reports
		}
	}
	if found {
		_ = q.remove() // the next process removes or keeps the file
	}
}

// rescan reads a segment again, and reports the entries that are no longer in it.
func (q *Queue) rescan(s *segment) error {
	if s == q.last() {
		q.seal()
	}
	info, err := s.file.Stat()
	if err != nil {
		return err
	}
	first := q.firstWaiting(s)
	readable := map[int64]bool{}
	found, err := scanFile(s.file, min(info.Size(), s.size), s.marker, false, func(_ Entry, at int64) {
		if at >= first {
			readable[at] = true
		}
	})
	if err != nil {
		return err
	}

	loss := Loss{File: s.path(q.dir), Entries: s.waiting - len(readable), Cause: errOverwritten}
	var kept []label
	for _, l := range s.labels {
		if readable[l.at] {
			kept = append(kept, l)
		} else {
			loss.Labels = append(loss.Labels, l.value)
		}
	}
	size := max(found.size, int64(len(magic)))
	q.store.free(s.size - size)
	q.store.labels.Add(-int64(len(loss.Labels)))

	q.mu.Lock()
	s.written = info
	s.size = size
	s.gaps = found.gaps
	s.damaged = s.damaged || len(found.unreadable()) > 0
	s.labels = kept
	s.waiting = len(readable)
	q.waiting -= loss.Entries
	q.mu.Unlock()

	q.store.report(loss)
	return nil
}

// abandon reports the entries that the next process will not find, because the last repair has failed.
func (q *Queue) abandon(cause error) {
	q.files.Lock()
	defer q.files.Unlock()
	for i := range q.segments {
		s := &q.segments[i]
		loss := Loss{File: s.path(q.dir), Entries: s.waiting, Cause: cause}
		// The name has a random marker, so a file with that name and size is the segment or a copy of it.
		info, err := os.Stat(loss.File)
		if err == nil && info.Size() >= s.size {
			continue
		}
		for _, l := range s.labels {
			loss.Labels = append(loss.Labels, l.value)
		}
		q.store.report(loss)
	}
}

func (s *Store) report(loss Loss) {
	if loss.Entries > 0 && s.options.Lost != nil {
		s.options.Lost(loss)
	}
}
