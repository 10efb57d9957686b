package dlq

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"sort"
	"strconv"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/groups"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// part is what a request wants to dead-letter from one partition.
type part struct {
	asked  *policy.Partition
	items  []*item
	unseen []policy.Range // rejected offsets without a known delivery
	over   bool           // more offsets than a broker delivers; nothing in this partition is dead-lettered
	beyond bool           // with this partition, the request needs more than max_letters
}

// wanted reports whether a request contains anything that may need a dead letter. It must be cheap, because it is
// called for every request, and few requests reject anything.
func (c *Config) wanted(r *policy.Request) bool {
	for i := range r.Partitions {
		p := &r.Partitions[i]
		for _, asked := range p.Ranges {
			switch {
			case asked.Type == policy.Reject && c.OnReject:
				return true
			case asked.Type == policy.Release && (c.OnReleaseAtLimit || len(p.Changed) > 0):
				if slices.ContainsFunc(p.Acquired, func(a policy.Acquisition) bool { return a.DeliveryCount > 1 }) { // no broker has a delivery limit below 2
					return true
				}
			}
		}
	}
	return false
}

// collect lists the offsets to dead-letter, with one item for each range.
func (c *Config) collect(r *policy.Request, g groups.Settings) []part {
	var parts []part
	left := int64(c.MaxLetters)
	for i := range r.Partitions {
		p := part{asked: &r.Partitions[i]}
		p.unseen = c.unseen(p.asked)
		runs := c.runs(p.asked, g)
		n := count(runs)
		p.beyond = n > left
		left = max(left-n, 0)
		p.over = n > math.MaxInt32
		if !p.over {
			p.items = items(runs)
		}
		if p.over || len(p.items)+len(p.unseen) > 0 {
			parts = append(parts, p)
		}
	}
	return parts
}

// leave removes the partitions whose dead letters the broker writes itself.
func (p *Policy) leave(parts []part, g groups.Settings) []part {
	kept := parts[:0]
	for _, one := range parts {
		if g.BrokerQueue.Works(one.asked.Topic) {
			p.metrics.stoodDown.Inc()
			continue
		}
		if why := g.BrokerQueue.Problem(one.asked.Topic); why != "" {
			p.metrics.tookOver.WithLabelValues(why).Inc()
		}
		kept = append(kept, one)
	}
	return kept
}

// run is a range of offsets to dead-letter, from one delivery.
type run struct {
	policy.Acquisition
	asked    int8
	original int8 // the type before earlier policies changed it
}

// runs returns what to dead-letter in a partition. The ranges may have any length, and are not expanded.
func (c *Config) runs(p *policy.Partition, g groups.Settings) []run {
	return slices.DeleteFunc(c.candidates(p), func(r run) bool {
		return r.asked == policy.Release && int(r.DeliveryCount) < g.Limit || lettered(r.Acquisition, g.Limit)
	})
}

// candidates returns the deliveries that need a dead letter if they are the last. A Reject that an earlier policy has made a Release
// is among them, because that policy may be wrong about the limit.
func (c *Config) candidates(p *policy.Partition) (runs []run) {
	for _, asked := range p.Ranges {
		if asked.Type != policy.Reject && asked.Type != policy.Release {
			continue
		}
		for _, a := range within(p.Acquired, asked) {
			runs = appendByOriginal(runs, run{a, asked.Type, asked.Type}, p.Changed)
		}
	}
	return slices.DeleteFunc(runs, func(r run) bool {
		rejected := r.asked == policy.Reject || r.original == policy.Reject
		wantsReject := rejected && c.OnReject
		wantsRelease := r.asked == policy.Release && c.OnReleaseAtLimit
		return !wantsReject && !wantsRelease
	})
}

// appendByOriginal appends a range, split where earlier policies have changed it.
func appendByOriginal(runs []run, rest run, changed []policy.Piece) []run {
	from := sort.Search(len(changed), func(i int) bool { return changed[i].Last >= rest.First })
	for _, piece := range changed[from:] {
		if piece.First > rest.Last {
			break
		}
		if piece.First > rest.First {
			before := rest
			before.Last = piece.First - 1
			runs = append(runs, before)
			rest.First = piece.First
		}
		inside := rest
		inside.Last = min(rest.Last, piece.Last)
		inside.original = piece.Asked
		runs = append(runs, inside)
		if inside.Last == rest.Last {
			return runs
		}
		rest.First = inside.Last + 1
	}
	return append(runs, rest)
}

// lettered reports whether an earlier request that needed a dead letter was forwarded. So the dead letter exists, unless on_failure or the breaker has let that request pass without one, which was counted then. Brokers refuse requests for many reasons, and without this check each repetition would produce another dead letter.
func lettered(a policy.Acquisition, limit int) bool {
	return a.Forwarded == policy.Reject || a.Forwarded == policy.Release && int(a.DeliveryCount) >= limit
}

// unseen returns the rejected offsets of a partition that have no known delivery.
func (c *Config) unseen(p *policy.Partition) []policy.Range {
	var unseen []policy.Range
	for _, asked := range p.Ranges {
		if asked.Type != policy.Reject || !c.OnReject {
			continue
		}
		next := asked.First
		all := false
		for _, a := range within(p.Acquired, asked) {
			if a.First > next {
				unseen = append(unseen, policy.Range{First: next, Last: a.First - 1, Type: asked.Type})
			}
			all = a.Last == asked.Last
			if all { // prevents an overflow: last may be the highest offset
				break
			}
			next = a.Last + 1
		}
		if !all {
			unseen = append(unseen, policy.Range{First: next, Last: asked.Last, Type: asked.Type})
		}
	}
	return unseen
}

// within returns the parts of the deliveries that lie in a range.
func within(acquired []policy.Acquisition, asked policy.Range) []policy.Acquisition {
	var cut []policy.Acquisition
	from := sort.Search(len(acquired), func(i int) bool { return acquired[i].Last >= asked.First })
	for _, a := range acquired[from:] {
		if a.First > asked.Last {
			break
		}
		a.First = max(a.First, asked.First)
		a.Last = min(a.Last, asked.Last)
		cut = append(cut, a)
	}
	return cut
}

// count returns the number of offsets in the ranges, at most math.MaxInt64.
func count(runs []run) (n int64) {
	for _, r := range runs {
		length := uint64(r.Last) - uint64(r.First) + 1
		if length == 0 || length > uint64(math.MaxInt64-n) {
			return math.MaxInt64
		}
		n += int64(length)
	}
	return n
}

// items returns an item for each range.
func items(runs []run) []*item {
	list := make([]*item, len(runs))
	for i, r := range runs {
		list[i] = &item{offset: r.First, more: r.Last - r.First, asked: r.asked, renewing: r.original == policy.Renew,
			count: r.DeliveryCount, lockUntil: r.LockUntil, acquired: r.Acquired}
	}
	return list
}

// letter creates the dead letter for an item. Its payload is added later. So is the name of its topic, if the proxy has
// not seen it.
func (w *work) letter(p *policy.Partition, it *item) *letter.Letter {
	r := w.request
	l := &letter.Letter{
		Group: string(r.GroupID), Member: string(r.MemberID), ClientID: string(r.ClientID), Principal: r.Principal.Name,
		Topic: p.Topic, TopicID: p.TopicID, Partition: p.Index, Offset: it.offset, DeliveryCount: it.count,
		Reason: letter.ClientReject, Message: letter.MessageRejected, API: apiNames[r.Carrier], AuditRef: auditRef(r), Time: w.began,
	}
	if it.asked == policy.Release {
		l.Reason = letter.ReleaseAtLimit
		l.Message = letter.MessageAtLimit
	}
	if asked, ok := w.original(p, it.offset); ok && asked != it.asked {
		l.Reason = letter.ByPolicy
	}
	at := sort.Search(len(p.Changed), func(i int) bool { return p.Changed[i].Last >= it.offset })
	if at < len(p.Changed) && p.Changed[at].First <= it.offset {
		by := &p.Changed[at]
		l.Reason = letter.ByPolicy
		l.Message = fmt.Sprintf("Policy %s: %.*s", by.Policy, maxReason, cmp.Or(by.Reason, "it gave no reason"))
	}
	return l
}

// original returns the acknowledgement type that the client sent, before other policies changed it. Only a plugin needs that, whose proxy may be too old to fill in Partition.Changed.
func (w *work) original(p *policy.Partition, offset int64) (int8, bool) {
	if w.policy.deps.Deliveries {
		return 0, false
	}
	if w.asked == nil {
		w.asked = make(map[policy.PartitionID][]policy.Piece)
		asked, _ := policy.Asked(w.request) // if this fails, the chain does not call this policy
		for i := range asked {
			w.asked[policy.PartitionID{Topic: asked[i].TopicID, Index: asked[i].Index}] = asked[i].Pieces
		}
	}
	pieces := w.asked[policy.PartitionID{Topic: p.TopicID, Index: p.Index}]
	at := sort.Search(len(pieces), func(j int) bool { return pieces[j].Last >= offset })
	if at == len(pieces) || pieces[at].First > offset {
		return 0, false
	}
	return pieces[at].Asked, true
}

var apiNames = [...]string{policy.ShareFetch: "ShareFetch", policy.ShareAcknowledge: "ShareAcknowledge"} // transactions have no dead letters

// auditRef returns the reference to the audit log: connection and correlation id.
func auditRef(r *policy.Request) string {
	if r.Conn == nil {
		return ""
	}
	return r.Conn.ID + "/" + strconv.Itoa(int(r.CorrelationID))
}
