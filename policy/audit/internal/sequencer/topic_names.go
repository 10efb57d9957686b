package sequencer

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/kafka/topicname"
	"github.com/ackproxy/ackproxy/policy/audit/internal/join"
	"github.com/ackproxy/ackproxy/policy/audit/internal/journal"
	"github.com/ackproxy/ackproxy/policy/audit/internal/record"
)

// topicNameTimeout is how long a record waits for the names of its topics. Usually the proxy learns them within one
// round trip. But a client that acknowledges in a session which a restart has ended must first open a new one.
const topicNameTimeout = 5 * time.Second

// topicNameWaiters holds the records that wait for the name of a topic. They stay in the journal meanwhile. Records of
// other connections go past them, so that nobody can delay the log by inventing topic ids.
type topicNameWaiters struct {
	lookup   *record.Lookup
	expects  func(codec.UUID) bool // nil: no record waits
	maxBytes int64

	queues map[string]*connectionQueue // by connection; none is empty
	count  int                         // records in all queues
	bytes  int64
	added  uint64 // how many records have ever waited
}

// connectionQueue has the waiting records of one connection.
type connectionQueue struct {
	records []waitingRecord // oldest first
	bytes   int64
	ordered bool // at least one record is ordered
}

// waitingRecord is a record that waits.
type waitingRecord struct {
	entry   *journal.Entry
	number  uint64       // its position in the order of all connections
	missing []codec.UUID // empty if it waits only for an earlier record
	// ordered says that the later records of its connection stay behind it. That is so for a topic that the broker has
	// confirmed: an acknowledgement must not be counted before its delivery.
	ordered  bool
	deadline time.Time
}

// deferIfNameMissing reports whether a record has to wait. If so, it keeps the entry.
func (t *topicNameWaiters) deferIfNameMissing(
	entry *journal.Entry,
	r *record.Record,
	joined *join.Result,
	now func() time.Time,
) (wasDeferred bool) {
	namesTopics := r.Kind == record.KindExchange || r.Kind == record.KindLease
	if t.expects == nil || r.Origin != "" || !namesTopics {
		return false
	}

	missing, confirmed := t.findUnnamedTopics(r, joined)
	q := t.queues[entry.Owner.Connection]
	behind := q != nil && q.ordered
	if len(missing) == 0 && !behind {
		return false
	}

	t.enqueueRecord(waitingRecord{
		entry:    entry,
		missing:  missing,
		ordered:  confirmed || behind,
		deadline: now().Add(topicNameTimeout),
	})
	return true
}

// findUnnamedTopics returns the topics of a record whose names are worth waiting for, and whether the broker has
// confirmed one.
func (t *topicNameWaiters) findUnnamedTopics(r *record.Record, joined *join.Result) (ids []codec.UUID, confirmed bool) {
	if r.Kind == record.KindLease {
		if t.isNamePending(r.Lease.Topic) {
			return []codec.UUID{r.Lease.Topic}, true
		}
		return nil, false
	}

	for i := range joined.Partitions {
		p := &joined.Partitions[i]
		if p.TopicName != "" || !t.expects(p.Topic) {
			continue
		}
		if !p.Confirmed && slices.ContainsFunc(p.Acks, func(a join.Ack) bool {
			return topicname.Denied(a.Verdict.Code)
		}) {
			continue
		}

		confirmed = confirmed || p.Confirmed
		if !slices.Contains(ids, p.Topic) {
			ids = append(ids, p.Topic)
		}
	}

	return ids, confirmed
}

// isNamePending reports whether the name of a topic is unknown, but may still come.
func (t *topicNameWaiters) isNamePending(id codec.UUID) bool {
	return t.lookup.Name(id) == "" && t.expects(id)
}

func (t *topicNameWaiters) enqueueRecord(w waitingRecord) {
	if t.queues == nil {
		t.queues = map[string]*connectionQueue{}
	}

	connection := w.entry.Owner.Connection
	q := t.queues[connection]
	if q == nil {
		q = &connectionQueue{}
		t.queues[connection] = q
	}

	t.added++
	w.number = t.added
	q.records = append(q.records, w)
	q.ordered = q.ordered || w.ordered
	q.bytes += w.entry.MemorySize()
	t.bytes += w.entry.MemorySize()
	t.count++
}

// releaseReady returns the records that need not wait any longer, in order. While the records take more than maxBytes,
// the connection with the most stops waiting.
func (t *topicNameWaiters) releaseReady(now time.Time) (ready []waitingRecord) {
	isDue := func(w *waitingRecord) bool {
		return !now.Before(w.deadline) || !slices.ContainsFunc(w.missing, t.isNamePending)
	}
	for connection := range t.queues {
		ready = t.takeFromConnection(ready, connection, isDue)
	}

	if t.bytes > t.maxBytes {
		largestFirst := func(a, b string) int { return cmp.Compare(t.queues[b].bytes, t.queues[a].bytes) }
		for _, connection := range slices.SortedFunc(maps.Keys(t.queues), largestFirst) {
			if t.bytes <= t.maxBytes {
				break
			}
			ready = t.takeFromConnection(ready, connection, selectAll)
		}
	}
	return sortByArrival(ready)
}

// releaseAll returns all records, in order.
func (t *topicNameWaiters) releaseAll() (all []waitingRecord) {
	for connection := range t.queues {
		all = t.takeFromConnection(all, connection, selectAll)
	}
	return sortByArrival(all)
}

func selectAll(*waitingRecord) bool { return true }

func sortByArrival(records []waitingRecord) []waitingRecord {
	slices.SortFunc(records, func(a, b waitingRecord) int { return cmp.Compare(a.number, b.number) })
	return records
}

// takeFromConnection moves the chosen records of a connection to dst. It stops at the first ordered record that stays.
func (t *topicNameWaiters) takeFromConnection(
	dst []waitingRecord,
	connection string,
	chosen func(*waitingRecord) bool,
) []waitingRecord {
	q := t.queues[connection]
	q.ordered = false
	kept := 0
	seen := 0
	for ; seen < len(q.records) && !q.ordered; seen++ {
		w := &q.records[seen]
		if !chosen(w) {
			q.ordered = w.ordered
			q.records[kept] = *w
			kept++
			continue
		}
		dst = append(dst, *w)
		q.bytes -= w.entry.MemorySize()
		t.bytes -= w.entry.MemorySize()
		t.count--
	}

	q.records = slices.Delete(q.records, kept, seen)
	if len(q.records) == 0 {
		delete(t.queues, connection)
	}
	return dst
}
