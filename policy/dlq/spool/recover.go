package spool

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// openQueue opens the directory of a queue, and creates it if necessary. It cuts off an incomplete entry that a crash
// has left.
func openQueue(s *Store, name string) (*Queue, error) {
	q := &Queue{store: s, name: name, dir: queueDir(s.dir, name), marker: newMarker()}
	if err := os.Mkdir(q.dir, dirMode); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, err
	}
	files, err := readQueueFiles(q.dir)
	if err == nil {
		err = files.repair()
	}
	if err != nil {
		return nil, err
	}
	q.read, q.number = files.position, files.highestNumber()
	if q.read != files.checkpoint {
		q.writeCheckpoint()
	}
	for i, n := range files.segments {
		if err := q.recover(n, i == len(files.segments)-1); err != nil {
			return nil, err
		}
	}
	if q.marks, err = os.OpenFile(filepath.Join(q.dir, positionFile), os.O_CREATE|os.O_RDWR, fileMode); err != nil {
		return nil, err
	}
	return q, nil
}

// recover adds a segment from an earlier process.
func (q *Queue) recover(name segmentName, last bool) error {
	path := name.path(q.dir)
	found, err := scan(path, name.marker, last, func(e Entry, at int64) {
		if q.read.behind(name.number, at) {
			return
		}
		if q.waiting == 0 {
			q.oldest = e.Time
		}
		q.waiting++
		q.largest = max(q.largest, int64(len(e.Data)))
	})
	if err != nil {
		return err
	}
	switch {
	case found.torn && found.size == 0: // not even the file header was written
		return os.Remove(path)
	case found.torn && len(found.gaps) == 0: // a segment with other damage is kept unchanged
		if err := truncate(path, found.size); err != nil {
			return fmt.Errorf("cutting off a torn tail: %w", err)
		}
	}
	unreadable := found.unreadable()
	for _, g := range unreadable {
		q.damage = append(q.damage, Damage{File: path, At: g.from, Bytes: g.to - g.from})
	}
	q.segments = append(q.segments, segment{name, max(found.size, int64(len(magic))), found.gaps, len(unreadable) > 0})
	return nil
}

// truncate shortens a file, and syncs it before the next segment is written. Otherwise, after another crash, the
// incomplete entry could appear in a segment that is not the last one, and would count as damage.
func truncate(path string, size int64) error {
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

// Damaged returns what could not be read when the spool was opened.
func (s *Store) Damaged() []Damage {
	var all []Damage
	for _, q := range s.Queues() {
		all = append(all, q.damage...)
	}
	return all
}

// Read calls each for the undelivered entries of a spool: queue by queue, oldest first. It works while another process
// has the spool open, and changes nothing. It is meant for people: entries that are written or delivered in the
// meantime may be missing or still present. If the directory is not a spool, the error wraps fs.ErrNotExist.
func Read(dir string, each func(queue string, e Entry) error) error {
	if _, err := os.Stat(filepath.Join(dir, lockFile)); err != nil {
		return fmt.Errorf("spool: %w", err)
	}
	if err := checkVersions(dir); err != nil {
		return fmt.Errorf("spool: %w", err)
	}
	names, err := queueNames(dir)
	if err != nil {
		return fmt.Errorf("spool: %w", err)
	}
	for _, name := range names {
		if err := readQueue(queueDir(dir, name), func(e Entry) error { return each(name, e) }); err != nil {
			return err
		}
	}
	return nil
}

func readQueue(dir string, each func(Entry) error) error {
	files, err := readQueueFiles(dir)
	if err != nil {
		return fmt.Errorf("spool: %w", err)
	}
	inPlace, requeue := files.split()
	names := append(inPlace, requeue...)
	for i, n := range names {
		var failed error
		_, err := scan(n.path(dir), n.marker, i == len(names)-1, func(e Entry, at int64) {
			if failed == nil && (i >= len(inPlace) || !files.position.behind(n.number, at)) {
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
