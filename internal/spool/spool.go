// Package spool keeps entries in files until they can be delivered. Once Append has returned nil, the entry survives
// the end of the process and a power failure.
//
// A Store is a directory that only one process uses at a time. It has a Queue for each destination, in its own
// subdirectory. So a destination that accepts nothing does not delay the others, and each destination gets its entries
// in order. A queue consists of segment files:
//
//	ackspl01                                                                            8 bytes
//	length, 4 bytes | CRC-32C, 4 bytes | marker, 8 bytes | time, 8 bytes | entry        repeated; little-endian
//
// The length and the CRC cover marker, time and entry. The marker is random, and is also part of the segment's file
// name. Earlier versions wrote no marker.
//
// Only one process ever writes to a segment. After a crash, the next process cuts off what an interrupted write has
// left at the end of the last segment. That is the start of one entry, and maybe zero bytes, if the file had grown
// before its data was on disk. Everything else that does not match its checksum is damage. The marker helps to find the
// entries around it, which are still delivered. The segment is then kept as *.damaged, so that somebody can examine it.
// Damaged reports it. Without a marker, entries after the damage cannot be recognised, and the rest of the segment is
// only kept.
//
// The file named position says which entry is the next to deliver. It is not synced to disk, so some entries may be
// delivered again after a power failure. Segments are removed after all their entries are delivered.
// The file named checkpoint is a copy of the position that earlier releases do not write, so it shows whether one of
// them has run in between. The file named version, beside the queues, has the version of this layout.
//
// Somebody can remove or replace any of these files while the store is open. So the store keeps each segment open
// until it is delivered, and a write succeeds only if its segment is then at the path where the next process looks for
// it. Repair writes missing files again.
//
// This package is plumbing. docs/library.md lists the packages for users.
package spool

import (
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ackproxy/ackproxy/internal/util/dirlock"
)

// Options limit a Store.
type Options struct {
	MaxBytes int64 // total size of all segments; Write refuses to exceed it, but Move does not
	// greatest age of the oldest entry in a queue; an older one makes the queue refuse new entries; 0: no limit
	MaxAge       time.Duration
	MaxAgeAbove  int64            // MaxAge applies only while the segments have more bytes than this; 0: always
	SegmentBytes int64            // size at which a new segment is started; 0: 16 MiB
	Now          func() time.Time // nil: time.Now
	// Aside is the suffix of names of queues that are not delivered. Their entries were moved there from other queues,
	// and wait for somebody to examine them. No limit applies to them. Empty: there are no such queues.
	Aside string

	// The following functions may be nil. They must not call methods of the store or its queues.

	// Notify gets a sentence for the log when the store has repaired something.
	Notify func(text string)
	// Lost is called when entries that were accepted can no longer be delivered.
	Lost func(Loss)
	// Label returns a small value that identifies an entry in a Loss. It gets what Write was given, or Bytes.
	Label func(entry io.WriterTo) any
	// Reclaim is called before Repair changes files, while the directory is locked. The directory may then have entries
	// of another process, which the store would deliver as its own. An error prevents the repair.
	Reclaim func() error
}

// Errors of Write. The entry is normally not stored, but it may be. So nothing that was accepted is lost, but an entry
// that was refused may still be delivered.
var (
	ErrFull   = errors.New("the spool is full")
	ErrAge    = errors.New("the oldest entry of the spool has waited too long")
	ErrClosed = errors.New("the spool is closed")
	ErrLocked = errors.New("another process has the spool")
	// ErrDisplaced means that the entry would not be in a file that the next process finds.
	ErrDisplaced = errors.New("files of the spool were removed or replaced")
)

const (
	lockFile            = dirlock.File
	queuePrefix         = "q-"
	defaultSegmentBytes = 16 << 20
	dirMode             = 0o700
	fileMode            = 0o600
)

// Store is an open spool. It is safe for concurrent use.
type Store struct {
	dir        string
	options    Options
	labelCount atomic.Int64 // number of labels in all segments
	closeMu    sync.Mutex   // held during Close

	// layoutMu is held while a queue is created or the store is repaired, which may take long if the disk hangs. It is
	// taken before the mutexes of a queue.
	layoutMu              sync.Mutex
	mayHaveUnopenedQueues bool      // guarded by layoutMu
	repairFailedAt        time.Time // guarded by layoutMu

	mu        sync.Mutex    // never held during disk access
	lock      *dirlock.Lock // Repair replaces it
	repairErr error         // result of the last repair
	queues    map[string]*Queue
	bytes     int64 // size of all segments, and of entries that are being written
	closed    bool
}

// Open opens and locks the spool in a directory, and creates it if necessary. It returns ErrLocked if another process
// uses the spool, and ErrNewerFormat if a newer program has written to it.
func Open(dir string, options Options) (*Store, error) {
	if options.SegmentBytes == 0 {
		options.SegmentBytes = defaultSegmentBytes
	}
	if options.Now == nil {
		options.Now = time.Now
	}
	if options.Notify == nil {
		options.Notify = func(string) {}
	}

	lock, err := lockDir(dir)
	if err != nil {
		return nil, fmt.Errorf("spool: %w", err)
	}

	s := &Store{dir: dir, options: options, lock: lock, queues: make(map[string]*Queue)}
	if err := s.openQueuesOnDisk(); err != nil {
		return nil, errors.Join(fmt.Errorf("spool: %w", err), s.closeFiles())
	}
	return s, nil
}

// lockDir creates the directory of a spool if necessary, and locks it.
func lockDir(dir string) (*dirlock.Lock, error) {
	if runtime.GOOS == "windows" { // the spool renames and removes open files
		return nil, fmt.Errorf("%s: %w", dir, errors.ErrUnsupported)
	}

	lock, err := dirlock.Acquire(dir, os.O_RDWR)
	if errors.Is(err, dirlock.ErrLocked) {
		err = ErrLocked
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", dir, err)
	}

	// The directory and its parent may be new. Errors are ignored, because the directories above need not be readable.
	parent := filepath.Dir(dir)
	_ = syncDir(parent)
	_ = syncDir(filepath.Dir(parent))
	return lock, nil
}

// openQueuesOnDisk opens the queues in the directory that are not open yet.
func (s *Store) openQueuesOnDisk() error {
	if err := checkVersions(s.dir); err != nil {
		return err
	}

	writeLayoutVersion(s.dir)
	names, err := listQueueNames(s.dir)
	if err != nil {
		return err
	}

	for _, name := range names {
		if s.queues[name] != nil {
			continue
		}

		q, err := openQueue(s, name)
		if err != nil {
			return err
		}

		err = q.removeDeliveredSegments()
		s.addQueue(q)
		if err != nil {
			return err
		}
	}

	return nil
}

func (s *Store) addQueue(q *Queue) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.queues[q.name] = q
}

// listQueueNames returns the names of the queues in a directory.
func listQueueNames(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}

	var names []string
	for _, e := range entries {
		if len(e.Name()) > len(queuePrefix) && e.Name()[:len(queuePrefix)] == queuePrefix && e.IsDir() {
			if name, err := url.PathUnescape(e.Name()[len(queuePrefix):]); err == nil {
				names = append(names, name)
			}
		}
	}
	return names, nil
}

func queueDir(dir, name string) string { return filepath.Join(dir, queuePrefix+url.PathEscape(name)) }

// Queue returns the queue with this name, and creates it if necessary. Only creating a queue waits for the disk.
func (s *Store) Queue(name string) (*Queue, error) {
	if q, err := s.lookupOpenQueue(name); q != nil || err != nil {
		return q, err
	}

	s.layoutMu.Lock()
	defer s.layoutMu.Unlock()

	if q, err := s.lookupOpenQueue(name); q != nil || err != nil {
		return q, err
	}

	if s.mayHaveUnopenedQueues || !s.Locked() {
		if err := s.repairUnlessJustFailed(); err != nil {
			return nil, err
		}
		if q, err := s.lookupOpenQueue(name); q != nil || err != nil { // the repair may have found it
			return q, err
		}
	}

	q, err := openQueue(s, name)
	if err != nil {
		return nil, fmt.Errorf("spool: %w", err)
	}

	s.addQueue(q)
	return q, nil
}

// lookupOpenQueue returns the queue with this name, or nil if it does not exist yet.
func (s *Store) lookupOpenQueue(name string) (*Queue, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, ErrClosed
	}
	return s.queues[name], nil
}

// Queues returns all queues, sorted by name.
func (s *Store) Queues() []*Queue {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := make([]*Queue, 0, len(s.queues))
	for _, q := range s.queues {
		all = append(all, q)
	}
	sort.Slice(all, func(i, j int) bool { return all[i].name < all[j].name })
	return all
}

// Waiting reports whether a queue has undelivered entries. It returns false if the queue does not exist.
func (s *Store) Waiting(name string) bool {
	s.mu.Lock()
	q := s.queues[name]
	s.mu.Unlock()
	return q != nil && q.Waiting() > 0
}

// Size returns the size of the spool on disk, and how long its oldest entry has waited. Entries that were set aside do
// not count for the age.
func (s *Store) Size() (bytes int64, oldest time.Duration) {
	for _, q := range s.Queues() {
		if !q.hasSetAsideSuffix() {
			oldest = max(oldest, q.Age())
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.bytes, oldest
}

// reserveBytes claims n bytes. If enforceLimits is true, it returns an error if that would exceed the limit.
func (s *Store) reserveBytes(n int64, enforceLimits bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.closed:
		return ErrClosed
	case enforceLimits && s.bytes+n > s.options.MaxBytes:
		return ErrFull
	}
	s.bytes += n
	return nil
}

// activeAgeLimit returns the MaxAge that applies now, or 0.
func (s *Store) activeAgeLimit() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.bytes <= s.options.MaxAgeAbove {
		return 0
	}
	return s.options.MaxAge
}

// addUsedBytes claims n bytes that are on disk already.
func (s *Store) addUsedBytes(n int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.bytes += n
}

func (s *Store) releaseBytes(n int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.bytes -= n
}

// Close waits until everything is written, repairs the spool a last time, closes all files, and unlocks the spool.
// Entries that the next process would not find are reported as lost. Close may be called more than once.
func (s *Store) Close() error {
	s.closeMu.Lock()
	defer s.closeMu.Unlock()

	if !s.setClosed() {
		return nil
	}

	// A queue that is writing may need a repair, so layoutMu is not held yet.
	for _, q := range s.Queues() {
		q.stopWriting()
	}

	s.layoutMu.Lock()
	defer s.layoutMu.Unlock()

	if err := s.repairLocked(); err != nil {
		for _, q := range s.Queues() {
			q.reportUnsavedEntriesLost(err)
		}
	}
	return s.closeFiles()
}

// setClosed waits for a queue that is being created, and refuses later ones. It reports whether the store was open.
func (s *Store) setClosed() (hadBeenOpen bool) {
	s.layoutMu.Lock()
	defer s.layoutMu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	wasOpen := !s.closed
	s.closed = true
	return wasOpen
}

func (s *Store) closeFiles() error {
	var errs []error
	for _, q := range s.Queues() {
		errs = append(errs, q.closeFiles())
	}
	return errors.Join(append(errs, s.lock.Close())...) // unlocks the spool
}

// syncDir syncs a directory, so that new file names survive a power failure.
func syncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
