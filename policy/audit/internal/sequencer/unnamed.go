package sequencer

import (
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/topicname"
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

	records []waiting        // oldest first
	bytes   int64            // of all records
	bytesOf map[string]int64 // by connection
	ordered map[string]bool  // connections whose later records must wait, too
}

// waiting is a record that waits.
type waiting struct {
	entry   *journal.Entry
	missing []codec.UUID // empty if it waits only for an earlier record
	// ordered says that the later records of its connection stay behind it. That is so for a topic that the broker has
	// confirmed: an acknowledgement must not be counted before its delivery.
	ordered bool
	until   time.Time
}

// hold reports whether a record has to wait. If so, it keeps the entry.
func (u *unnamed) hold(e *journal.Entry, r *record.Record, joined *join.Result, now func() time.Time) bool {
	if u.expects == nil || r.Origin != "" || r.Kind != record.KindExchange && r.Kind != record.KindLease {
		return false
	}
	missing, confirmed := u.missing(r, joined)
	connection := e.Owner.Connection
	behind := u.ordered[connection]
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
	if u.bytesOf == nil {
		u.bytesOf = map[string]int64{}
		u.ordered = map[string]bool{}
	}
	connection := w.entry.Owner.Connection
	u.records = append(u.records, w)
	u.bytes += w.entry.Memory()
	u.bytesOf[connection] += w.entry.Memory()
	if w.ordered {
		u.ordered[connection] = true
	}
}

// release returns the entries that need not wait any longer, in order. While the records take more than maxBytes, the
// connection with the most stops waiting.
func (u *unnamed) release(now time.Time) []*journal.Entry {
	ready := u.remove(func(w *waiting) bool {
		if u.ordered[w.entry.Owner.Connection] {
			return false
		}
		return !now.Before(w.until) || !slices.ContainsFunc(w.missing, u.awaits)
	})
	for u.bytes > u.maxBytes {
		largest := u.largest()
		ready = append(ready, u.remove(func(w *waiting) bool { return w.entry.Owner.Connection == largest })...)
	}
	return ready
}

// releaseAll returns all entries, in order.
func (u *unnamed) releaseAll() []*journal.Entry {
	return u.remove(func(*waiting) bool { return true })
}

// remove returns the entries that are chosen. While it asks about a record, u has only the earlier ones that stay.
func (u *unnamed) remove(chosen func(*waiting) bool) (removed []*journal.Entry) {
	all := u.records
	u.records = all[:0]
	u.bytes = 0
	clear(u.bytesOf)
	clear(u.ordered)
	for i := range all {
		if chosen(&all[i]) {
			removed = append(removed, all[i].entry)
		} else {
			u.add(all[i])
		}
	}
	clear(all[len(u.records):])
	return removed
}

// largest returns the connection whose records take the most memory.
func (u *unnamed) largest() (connection string) {
	most := int64(0)
	for each, bytes := range u.bytesOf {
		if bytes > most {
			connection = each
			most = bytes
		}
	}
	return connection
}
