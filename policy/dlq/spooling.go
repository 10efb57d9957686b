package dlq

import (
	"context"
	"errors"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
	"github.com/ackproxy/ackproxy/policy/dlq/memory"
	"github.com/ackproxy/ackproxy/policy/dlq/produce"
	"github.com/ackproxy/ackproxy/policy/dlq/spool"
)

const (
	spoolRetry   = time.Second // between two attempts to open the spool, and between two checks of its files
	spoolPrefix  = "dlq-"      // prefix of the spool's directory in the state directory
	spoolPiece   = 1 << 20     // bytes that are written to the spool at a time; on a slow disk, some dead letters of a request are then saved in time
	refusedQueue = "!refused"  // suffix of queues with dead letters that their topic will never accept
)

// Waiting is a dead letter in a spool.
type Waiting struct {
	letter.Record
	Since   time.Time
	Refused bool // no topic will ever accept it; it waits for somebody to examine it
}

// ReadSpool calls each for the dead letters in a spool, and returns how many entries could not be read. It works while
// another process has the spool open, and changes nothing. If the directory is not a spool, the error wraps
// fs.ErrNotExist.
func ReadSpool(dir string, each func(*Waiting)) (unreadable int, err error) {
	err = spool.Read(dir, func(queue string, e spool.Entry) error {
		r, err := letter.Decode(e.Data)
		if err != nil {
			unreadable++
			return nil
		}
		each(&Waiting{Record: r, Since: e.Time, Refused: strings.HasSuffix(queue, refusedQueue)})
		return nil
	})
	return unreadable, err
}

// Spools returns the names of the policies that have dead letters in a spool in the state directory. It ignores
// directories that cannot be read.
func Spools(stateDir string) (policies []string) {
	waits := errors.New("a letter waits")
	entries, _ := os.ReadDir(stateDir)
	for _, e := range entries {
		escaped, is := strings.CutPrefix(e.Name(), spoolPrefix)
		name, err := url.PathUnescape(escaped)
		if !is || err != nil {
			continue
		}
		if err := spool.Read(SpoolDir(stateDir, name), func(string, spool.Entry) error { return waits }); errors.Is(err, waits) ||
			errors.Is(err, spool.ErrNewerFormat) {
			policies = append(policies, name)
		}
	}
	return policies
}

// SpoolDir returns the directory of a policy's spool.
func SpoolDir(stateDir, name string) string {
	return filepath.Join(stateDir, spoolPrefix+url.PathEscape(name))
}

// maxQueueName leaves room in a file name of 255 bytes for the prefix of the directory, and for refusedQueue.
const maxQueueName = 240

// queueName returns the name of the queue for a destination. Names of clusters and topics cannot contain @.
func (s *store) queueName(l *letter.Record) string {
	return shorten(s.destinations.queues(l.Cluster)+"@"+l.Topic, maxQueueName)
}

// store manages the spool of the policy, and delivers its dead letters. A nil store has no spool.
type store struct {
	dir       string
	options   spool.Options
	tasks     *tasks
	notify    func(string)
	metrics   *metrics
	senders   map[string]*produce.Sender
	maxRecord int64
	room      *memory.Room // for dead letters that are read back
	notices   *notifier
	clusters  map[string]Cluster
	delivered func(r *letter.Record, stripped bool)
	lost      func(policy.DeadLetterReport)

	destinations *destinations // set before spool
	unchecked    sync.Map      // names of the queues that an earlier process has left, until their cluster is confirmed
	diskFailed   atomic.Bool
	flushing     atomic.Bool           // the process is about to end
	reported     map[spool.Damage]bool // only tryOpen and then watch use it

	spool    atomic.Pointer[spool.Store] // nil until the spool is open
	draining sync.Map                    // names of the queues that are being delivered
}

// open opens the spool, and delivers what an earlier process has left. If it cannot be opened, open tries again in the
// background.
func (s *store) open() {
	err := s.tryOpen()
	if err == nil {
		return
	}
	s.notify("no spool for now: " + err.Error())
	s.tasks.run(func() {
		for s.tasks.sleep(spoolRetry) {
			if s.tryOpen() == nil {
				s.notify("the spool is open")
				return
			}
		}
	})
}

func (s *store) tryOpen() error {
	options := s.options
	options.Notify = s.notify
	options.Lost = s.reportLoss
	options.Label = labelOf
	options.Reclaim = s.reclaim
	opened, err := spool.Open(s.dir, options)
	if err != nil {
		return err
	}
	destinations, err := readDestinations(s.dir, opened, s.clusters, s.notify)
	if err != nil {
		return errors.Join(err, opened.Close())
	}
	s.destinations = destinations
	s.saveDestinations(opened)
	for name := range s.clusters {
		s.tasks.run(func() { s.identify(opened, name) })
	}
	s.reportDamage(opened)
	for _, q := range opened.Queues() {
		s.unchecked.Store(q.Name(), true)
	}
	s.spool.Store(opened)
	s.drainAll(opened)
	s.tasks.run(func() { s.watch(opened) })
	return nil
}

func (s *store) drainAll(opened *spool.Store) {
	for _, q := range opened.Queues() {
		if q.Waiting() > 0 {
			s.drain(q)
		}
	}
}

// opened returns the spool, or nil if there is none or if it is not open yet.
func (s *store) opened() *spool.Store {
	if s == nil {
		return nil
	}
	return s.spool.Load()
}

func (s *store) close() error {
	if opened := s.opened(); opened != nil {
		return opened.Close()
	}
	return nil
}

// backlog reports whether earlier dead letters for the same topic wait in the spool. New ones then go there as well.
// That keeps the order, and no request waits for a topic that accepts nothing.
func (s *store) backlog(l *letter.Record) bool {
	opened := s.opened()
	return opened != nil && opened.Waiting(s.queueName(l))
}

// save writes the dead letters of items to the spool, grouped by topic. Items that could not be written stay pending.
// The others no longer need their memory.
func (s *store) save(ctx context.Context, items []*item) {
	if s.opened() == nil {
		for _, it := range items {
			it.err = &spoolError{it.err, errSpoolClosed}
		}
		return
	}
	byQueue := make(map[string][]*item)
	for _, it := range items {
		name := s.queueName(&it.record)
		byQueue[name] = append(byQueue[name], it)
	}
	for name, left := range byQueue {
		for len(left) > 0 {
			some := left[:piece(left)]
			left = left[len(some):]
			err := s.write(ctx, name, some)
			if err != nil {
				err = s.failed(err, some[0].record.Size())
			}
			for _, it := range some {
				if err != nil {
					it.err = &spoolError{it.err, err}
					continue
				}
				it.fate = spooled
				it.drop()
			}
		}
	}
}

// piece returns how many of the items to write at a time.
func piece(items []*item) (n int) {
	for bytes := 0; n < len(items); n++ {
		if bytes += items[n].record.Size(); bytes > spoolPiece {
			return max(n, 1)
		}
	}
	return n
}

// write writes the dead letters of some items for one topic. It writes all or none.
func (s *store) write(ctx context.Context, queue string, items []*item) error {
	q, err := s.opened().Queue(queue)
	if err != nil {
		return err
	}
	letters := make([]io.WriterTo, len(items))
	for i, it := range items {
		it.hold.Use()
		record := it.record
		letters[i] = &record
	}
	written := func() { // if the disk hangs, this may be long after ctx has ended
		for _, it := range items {
			it.hold.End()
		}
		s.drain(q) // deliver what is in the spool now, even if the request has given up
	}
	return q.Write(ctx, letters, written)
}
