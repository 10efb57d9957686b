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

// nameWait is how long a record waits for the names of its topics. Usually the proxy learns them within one round trip.
// But a client that acknowledges in a session which a restart has ended must first open a new one.
const nameWait = 5 * time.Second

// unnamed holds the records that wait for the name of a topic. They stay in the journal meanwhile. Records of other
// connections go past them, so that nobody can delay the log by inventing topic ids.
type unnamed struct {
	lookup   *record.Lookup
	expects  func(codec.UUID) bool // nil: no record waits
	maxBytes int64

	queues map[string]*queue // by connection; none is empty
	count  int               // records in all queues
	bytes  int64
	added  uint64 // how many records have ever waited
}

// queue has the waiting records of one connection.
type queue struct {
	records []waiting // oldest first
	bytes   int64
	ordered bool // at least one record is ordered
}

// waiting is a record that waits.
type waiting struct {
	entry   *journal.Entry
	number  uint64       // its position in the order of all connections
	missing []codec.UUID // empty if it waits only for an earlier record
	// ordered says that the later records of its connection stay behind it. That is so for a topic that the broker has
	// confirmed: an acknowledgement must not be counted before its delivery.
	ordered bool
	until   time.Time
}

// hold reports whether a record has to wait. If so, it keeps the entry.
func (u *unnamed) hold(e *journal.Entry, r *record.Record, joined *join.Result, now func() time.Time) bool {
	namesTopics := r.Kind == record.KindExchange || r.Kind == record.KindLease
	if u.expects == nil || r.Origin != "" || !namesTopics {
		return false
	}
	missing, confirmed := u.missing(r, joined)
	q := u.queues[e.Owner.Connection]
	behind := q != nil && q.ordered
	if len(missing) == 0 && !behind {
		return false
	}
	u.add(waiting{entry: e, missing: missing, ordered: confirmed || behind, until: now().Add(nameWait)})
	return true
}

// missing returns the topics of a record whose names are worth waiting for, and whether the broker has confirmed one.
func (u *unnamed) missing(r *record.Record, joined *join.Result) (ids []codec.UUID, confirmed bool) {
	if r.Kind == record.KindLease {
		if u.awaits(r.Lease.Topic) {
			return []codec.UUID{r.Lease.Topic}, true
		}
		return nil, false
	}
	for i := range joined.Partitions {
		p := &joined.Partitions[i]
		if p.TopicName != "" || !u.expects(p.Topic) {
			continue
		}
		if !p.Confirmed && slices.ContainsFunc(p.Acks, func(a join.Ack) bool { return topicname.Denied(a.Verdict.Code) }) {
			continue
		}
		confirmed = confirmed || p.Confirmed
		if !slices.Contains(ids, p.Topic) {
			ids = append(ids, p.Topic)
		}
	}
	return ids, confirmed
}

// awaits reports whether the name of a topic is unknown, but may still come.
func (u *unnamed) awaits(id codec.UUID) bool { return u.lookup.Name(id) == "" && u.expects(id) }

func (u *unnamed) add(w waiting) {
	if u.queues == nil {
		u.queues = map[string]*queue{}
	}
	connection := w.entry.Owner.Connection
	q := u.queues[connection]
	if q == nil {
		q = &queue{}
		u.queues[connection] = q
	}
	u.added++
	w.number = u.added
	q.records = append(q.records, w)
	q.ordered = q.ordered || w.ordered
	q.bytes += w.entry.Memory()
	u.bytes += w.entry.Memory()
	u.count++
}

// release returns the records that need not wait any longer, in order. While the records take more than maxBytes, the
// connection with the most stops waiting.
func (u *unnamed) release(now time.Time) (ready []waiting) {
	isDue := func(w *waiting) bool { return !now.Before(w.until) || !slices.ContainsFunc(w.missing, u.awaits) }
	for connection := range u.queues {
		ready = u.take(ready, connection, isDue)
	}
	if u.bytes > u.maxBytes {
		largestFirst := func(a, b string) int { return cmp.Compare(u.queues[b].bytes, u.queues[a].bytes) }
		for _, connection := range slices.SortedFunc(maps.Keys(u.queues), largestFirst) {
			if u.bytes <= u.maxBytes {
				break
			}
			ready = u.take(ready, connection, always)
		}
	}
	return inOrder(ready)
}

// releaseAll returns all records, in order.
func (u *unnamed) releaseAll() (all []waiting) {
	for connection := range u.queues {
		all = u.take(all, connection, always)
	}
	return inOrder(all)
}

func always(*waiting) bool { return true }

func inOrder(records []waiting) []waiting {
	slices.SortFunc(records, func(a, b waiting) int { return cmp.Compare(a.number, b.number) })
	return records
}

// take moves the chosen records of a connection to dst. It stops at the first ordered record that stays.
func (u *unnamed) take(dst []waiting, connection string, chosen func(*waiting) bool) []waiting {
	q := u.queues[connection]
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
		q.bytes -= w.entry.Memory()
		u.bytes -= w.entry.Memory()
		u.count--
	}
	q.records = slices.Delete(q.records, kept, seen)
	if len(q.records) == 0 {
		delete(u.queues, connection)
	}
	return dst
}
