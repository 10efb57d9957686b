// Package journal holds records from the moment in which they are made until their lines are safe, and keeps what must
// survive the end of the process. That is in a directory:
//
//	version    "1\n"; covers all files below
//	lock       locked by the process that uses the journal
//	owner      the sinks that the journal is for (Owner)
//	records    a copy of the records (Journal); after a clean stop, records.new keeps its room
//	head       the hashes of the safe lines that no digest covers yet (Head)
//	offered    the same, with the lines that are on their way to the sinks
//	SINK/      lines that wait for a sink (Backlog)
//
// Nothing is synced to disk, because a sync takes milliseconds and records are written on the request path. So the
// journal survives kill -9, but not a power failure. That is also why it does not use the spool of dead letters.
//
// Somebody may remove or replace any of these files. Each part has a Repair method, which notices and undoes that.
//
// Start with [Journal].
package journal

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/internal/fair"
	"github.com/ackproxy/ackproxy/policy/audit/internal/tally"
)

// responseReserveBytes is reserved with each intent, in bytes. It is enough for the usual response.
const responseReserveBytes = 64

// Config configures a Journal.
type Config struct {
	Dir         *Dir   // nil: records are only in memory
	Stream      string // id of this run's stream
	Intents     bool   // every record gets a copy in the file; otherwise only losses, and recovered ones
	FileBytes   int64
	MemoryBytes int64    // limit of the records that wait for the sequencer
	Recovered   [][]byte // records from an earlier run, which come first
}

// Journal is the queue between the connections and the sequencer. It is safe for concurrent use.
//
// An entry is open from Intend to Complete, queued until Take, and then has its lines. It stays in the file until
// Settle.
type Journal struct {
	// mu guards the fields up to wake. Connections add entries, the sequencer takes them, and sinks settle them. What
	// connections use comes first: each cache line of it moves between the processors.
	mu            sync.Mutex
	wakeAtEntries int32 // the sequencer waits for the token until so many entries are queued; 0: it does not wait
	closed        bool
	intents       bool        // does not change
	pauseAtBytes  int64       // bytes of queued entries from which connections are slowed; does not change
	records       *recordFile // nil without a directory
	queue         fifo
	memory        fair.Quota
	arrivals      int       // entries since the last pause; a large one counts as several
	resumeAt      time.Time // when the last pause ends

	queuedFileBytes    int64   // the part of the file that waits for the sequencer
	paused, crowdedOut waiters // the two stages of pause.go
	sequencedBatches   uint64
	isStalled          bool // no batch has ended during a whole wait, or since then

	open      map[*policy.Outcome]*Entry
	undecided map[*policy.Outcome]*Entry // requests that wait for a policy
	unsaved   map[*policy.Outcome]uint64 // the events of open requests that the file does not have
	sequenced fifo                       // entries with lines that are not safe yet
	dropped   tally.Tally                // events that found no room, since the last Take
	// The file's count of unsaved events includes dropped ones until another record has them.
	droppedUnsaved, takenUnsaved uint64

	wake     chan struct{} // one token, for the sequencer
	taken    atomic.Int64  // entries that the sequencer is working on; it writes this
	retained int           // the part of taken from earlier calls of Take; only the sequencer uses it
}

// New returns a journal, even with an error: the error means that it has no file for now. New replaces the files that
// the previous process has left, so cfg.Recovered must have their records. The caller must call Close.
func New(cfg Config) (*Journal, error) {
	j := &Journal{
		intents:      cfg.Intents && cfg.Dir != nil,
		pauseAtBytes: min(cfg.FileBytes, cfg.MemoryBytes) / 8,
		wake:         make(chan struct{}, 1),
		open:         make(map[*policy.Outcome]*Entry),
		unsaved:      make(map[*policy.Outcome]uint64),
		memory:       fair.Quota{Limit: cfg.MemoryBytes},
		undecided:    make(map[*policy.Outcome]*Entry),
	}

	if cfg.Dir == nil {
		return j, nil
	}

	j.records = &recordFile{dir: cfg.Dir, stream: cfg.Stream, maxBytes: cfg.FileBytes}
	j.records.quota.Limit = max(cfg.FileBytes, growBy)/growBy*growBy - headerSize - reservedBlocks*blockSize
	for _, record := range cfg.Recovered {
		e := j.newInternalEntry(record)
		j.enqueueLocked(e, e.MemorySize())
	}

	if !j.intents && !cfg.Dir.IsOpen() {
		return j, nil
	}
	return j, j.createRecordFile()
}

// createRecordFile also removes the file of earlier releases, whose intents are among the entries.
func (j *Journal) createRecordFile() error {
	if err := j.records.recreateFile(); err != nil {
		return err
	}
	if err := os.Remove(j.records.dir.Path(legacyName)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// newInternalEntry returns an entry of the log itself, which no limit applies to. The caller holds j.mu.
func (j *Journal) newInternalEntry(record []byte) *Entry {
	e := NewEntry(fair.Owner{Confirmed: true})
	e.Data = append(e.Data, record...)
	if j.records != nil {
		_ = j.records.addIgnoringLimits(e) // if the disk is full, the entry is only in memory
	}
	return e
}

// Intend saves the record of a request before it is forwarded. Complete must follow. After an error, the caller
// still owns the entry.
func (j *Journal) Intend(request *policy.Outcome, e *Entry) error {
	j.mu.Lock()
	defer j.mu.Unlock()

	hasWaited := j.waitWhileCrowded()
	err := j.records.addWithinQuota(e, responseReserveBytes)
	if j.eraseUndecidedRequestEntry(request) && err != nil { // that has made room
		err = j.records.addWithinQuota(e, responseReserveBytes)
	}
	if err == nil {
		j.open[request] = e
	}

	if pause := j.takeBackpressureDelay(); pause > 0 && !hasWaited {
		j.awaitRelease(&j.paused, pause)
	}
	return err
}

// CountUnsaved records that a request with the given number of events is forwarded although Intend has failed. If the
// process ends before they have lines, the next one knows their number.
func (j *Journal) CountUnsaved(request *policy.Outcome, events uint64, at time.Time) {
	j.mu.Lock()
	defer j.mu.Unlock()

	j.unsaved[request] = events
	u := &j.records.unsaved
	if u.Events == 0 || at.Before(u.From) {
		u.From = at
	}
	if at.After(u.To) {
		u.To = at
	}

	u.Events += events
	j.records.writeUnsavedEventCount()
}

// subtractUnsavedEvents takes the events of an entry out of the count. The caller holds j.mu.
func (j *Journal) subtractUnsavedEvents(e *Entry) {
	if e.unsavedEvents > 0 {
		j.records.unsaved.Events -= e.unsavedEvents
		j.records.writeUnsavedEventCount()
		e.unsavedEvents = 0
	}
}

// Complete adds the response to the record of a request, and queues it. confirmed says that the response confirms the
// request. Complete returns false if the request has no intent.
func (j *Journal) Complete(request *policy.Outcome, resp []byte, confirmed bool) bool {
	j.mu.Lock()
	defer j.mu.Unlock()

	e := j.open[request]
	if e == nil {
		return false
	}

	delete(j.open, request)
	e.Data = append(e.Data, resp...)
	if confirmed && !e.Owner.Confirmed {
		e.Owner.Confirmed = true
		j.records.renewQuotaGrant(e)
	}

	j.records.saveAppendedResponse(e)
	if !j.closed { // otherwise the next run finds it
		j.enqueueLocked(e, e.MemorySize())
	}
	return true
}

// Add queues a whole record. request is nil unless the record is about one. If there is no room, Add returns false, and
// the caller must count the events and call Drop.
func (j *Journal) Add(request *policy.Outcome, e *Entry) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	defer j.eraseUndecidedRequestEntry(request)

	if request != nil && len(j.unsaved) > 0 {
		e.unsavedEvents = j.unsaved[request]
		delete(j.unsaved, request)
	}

	size := e.MemorySize()
	if j.memory.IsNearlyEmpty() { // a record larger than any share is taken, because its memory is in use anyway
		size = min(size, j.memory.Limit/8)
	} else if !j.memory.Admit(e.Owner, size) {
		return false
	}
	if j.closed {
		return false
	}
	if j.intents && j.records.addWithinQuota(e, 0) == nil {
		j.subtractUnsavedEvents(e)
	}

	j.enqueueLocked(e, size)
	return true
}

// AddInternal queues an entry of the log itself. It always has room.
func (j *Journal) AddInternal(e *Entry) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.closed {
		return
	}
	if j.intents {
		_ = j.records.addIgnoringLimits(e) // if the disk is full, the entry is only in memory
	}
	j.enqueueLocked(e, 0)
}

// Drop counts the events of an entry that Add has refused, and frees the entry.
func (j *Journal) Drop(e *Entry, events *tally.Tally) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.droppedUnsaved += e.unsavedEvents
	e.Free()
	j.dropped.Merge(events)
	j.dropped.FirstSeq = 0 // the lines were never part of the log
	j.dropped.LastSeq = 0
	if j.wakeAtEntries == 1 {
		j.wakeSequencer()
	}
}

// enqueueLocked queues an entry. The caller holds j.mu.
func (j *Journal) enqueueLocked(e *Entry, size int64) {
	e.memoryGrant = j.memory.Charge(e.Owner, size)
	e.queuedFileBytes = int64(len(e.blocks)) * blockSize
	j.queuedFileBytes += e.queuedFileBytes
	j.queue.push(e)
	j.arrivals += min(1+len(e.Data)/inlineEntryBytes, pauseEvery)
	if j.wakeAtEntries > 0 && j.shouldWakeSequencer(int(j.wakeAtEntries)) {
		j.wakeSequencer()
	}
}

// shouldWakeSequencer reports whether the given number of entries is queued, or entries so large that connections would
// soon be slowed. The caller holds j.mu.
func (j *Journal) shouldWakeSequencer(entries int) bool {
	return j.queue.len() >= entries || (j.queue.len() > 0 && j.memory.Used() > j.pauseAtBytes/2)
}

// wakeSequencer wakes the sequencer. The caller holds j.mu.
func (j *Journal) wakeSequencer() {
	j.wakeAtEntries = 0
	select {
	case j.wake <- struct{}{}:
	default:
	}
}

// Repair writes the file again if it is missing or damaged. Only the sequencer calls it.
func (j *Journal) Repair() error {
	r := j.records
	if r == nil {
		return nil
	}

	j.mu.Lock()
	file := r.file
	size := r.size
	cause := r.err
	needed := j.intents || r.entryCount > 0
	j.mu.Unlock()

	if file != nil { // connections go on meanwhile
		cause = checkRecordFileIntact(file.file, size)
	}

	isIntact := file != nil && cause == nil
	if isIntact || (file == nil && !needed) {
		return nil
	}

	j.mu.Lock()
	defer j.mu.Unlock()

	if err := j.createRecordFile(); err != nil {
		return fmt.Errorf("%w; until that is repaired, a crash loses the last audit events", err)
	}
	if cause != nil {
		r.dir.report(fmt.Errorf("%w; the journal was written again from memory", cause))
	}
	return nil
}

// SavesAll reports whether the next run would find each record that is queued now, if the file has room.
func (j *Journal) SavesAll() bool { return j.intents && j.IsDurable() }

// IsDurable reports whether the next run would find what the journal holds now.
func (j *Journal) IsDurable() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.records != nil && j.records.file != nil
}

// IsEntryDurable reports whether the next run would find an entry. It tries a write to the disk, so it is for the end
// of a run.
func (j *Journal) IsEntryDurable(e *Entry) bool {
	j.mu.Lock()
	saved := e != nil && len(e.blocks) > 0 && j.records.file != nil
	j.mu.Unlock()
	return saved && j.records.dir.probeWritable()
}

// Queued returns the number and the size of the entries that wait for their lines.
func (j *Journal) Queued() (entries int, bytes int64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.queue.len() + int(j.taken.Load()), j.memory.Used()
}

// Stop makes the journal refuse further records. Those in the queue can still be taken.
func (j *Journal) Stop() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.closed = true
}

// Close closes the file. Records that are not settled stay in it.
func (j *Journal) Close() error {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.closed = true
	if j.records == nil {
		return nil
	}
	return j.records.close()
}
