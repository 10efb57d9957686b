package audit

import (
	"math"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
)

// target is the partition that an event is about.
type target struct {
	topic     codec.UUID
	partition int32
}

// entry is one entry in a request that carries acknowledgements. The request may name a partition several times. The
// entries of one partition form a linked list.
type entry struct {
	target
	batches  []ackBatch        // nil in a large request
	head     bool              // the first entry of its partition; the fields below are valid only in this entry
	next     int               // index of the next entry of the same partition, or -1
	last     int               // index of the last one
	answered bool              // the broker's answer has a row for it
	code     int16             // error code of that row; if there are several rows, the first code that is not zero
	message  string            // message of the same row
	edited   *policy.Decided   // what policies decided; nil if everything was forwarded unchanged
	pieces   []policy.Piece    // written instead of the batches: the pieces of edited, or, for a large request, the parts with known deliveries
	reply    *policy.ReplyEdit // the error that a policy has put into its row of the answer
	held     *policy.Held      // the known deliveries; nil: none
	body     body              // what the intent has formatted
}

// ackBatch is a decoded batch. Its types point into the frame.
type ackBatch struct {
	first, last int64
	types       []byte
}

// smallRequest is the number of entries up to which a scan is faster than a map.
const smallRequest = 16

// joiner matches the entries of a request with the rows of the broker's answer. It is reused. Its memory depends on how
// much of a request is written.
type joiner struct {
	entries []entry
	index   map[target]int // positions of head entries; nil for a small request
	latest  int            // where the last search ended; rows often have the same order as the entries
	decoded []ackBatch     // memory for the entries' batches
	extent                 // of the whole request

	large bool                          // only parts with known deliveries are written, and a summary; the fields below are valid only in this case
	raw   []codec.Array[codec.AckBatch] // the batches of each entry
	rest  totals                        // the records in extent that only the summary covers
	seen  []policy.Piece                // memory for the entries' pieces
}

// read takes a request and the policies' decision. large is the result of cost.
func (j *joiner) read(o *policy.Outcome, large bool) {
	if j.large = large; !large {
		j.load(&o.Request)
		j.decide(o)
		return
	}
	j.extent = measure(o, math.MaxInt)
	j.rest = j.records
	j.loadHeld(&o.Request)
	j.decide(o)
	j.keepSeen(o.Request.Held)
}

// loadHeld creates an entry for each partition with known deliveries, with the batches from the last entry that the
// request has for it.
func (j *joiner) loadHeld(r *policy.Request) {
	j.reset()
	for i := range r.Held {
		j.add(target{r.Held[i].TopicID, r.Held[i].Partition}, nil)
		j.raw = append(j.raw, codec.Array[codec.AckBatch]{})
	}
	for t := range r.Topics.All() {
		for p := range t.Partitions.All() {
			if n := j.find(target{t.TopicID, p.PartitionIndex}); n >= 0 {
				j.raw[n] = p.Batches
			}
		}
	}
}

// keepSeen keeps only the offsets with known deliveries in the entries' pieces. What stays in rest is covered by the
// summary only.
func (j *joiner) keepSeen(held []policy.Held) {
	for i := range held {
		e, start, seen := &j.entries[i], len(j.seen), held[i].Acquired
		e.held = &held[i]
		most := delivered(seen)
		if e.edited != nil {
			for _, p := range e.edited.Pieces {
				j.seen = cut(j.seen, start, p, seen, most)
			}
		} else {
			for b := range j.raw[i].All() {
				for n := 0; wellFormed(b.FirstOffset, b.LastOffset, b.Types) && n < len(b.Types); {
					var s span
					s, n = run(b.FirstOffset, b.LastOffset, b.Types, n)
					j.seen = cut(j.seen, start, policy.Piece{First: s.first, Last: s.last, Asked: s.kind, Forwarded: s.kind}, seen, most)
				}
			}
		}
		e.pieces = j.seen[start:len(j.seen):len(j.seen)]
		for k := range e.pieces {
			p := &e.pieces[k]
			j.rest[kindIndex(p.Asked)] -= spanOf(p).records()
		}
	}
}

// load decodes and measures all entries that carry acknowledgements. An entry without batches is skipped, unless it
// replaces an earlier one. load gives up and returns false if the request is large.
func (j *joiner) load(r *policy.Request) bool {
	j.reset()
	j.large, j.extent = false, extent{enough: maxDetail}
	for t := range r.Topics.All() {
		for p := range t.Partitions.All() {
			to, start := target{t.TopicID, p.PartitionIndex}, len(j.decoded)
			if p.Batches.Len() > 0 {
				j.partition(r)
			} else if !j.acknowledges(to) {
				continue
			}
			for b := range p.Batches.All() {
				if j.batch(b.FirstOffset, b.LastOffset, b.Types); j.lines > maxDetail {
					return false
				}
				j.decoded = append(j.decoded, ackBatch{b.FirstOffset, b.LastOffset, b.Types})
			}
			j.add(to, j.decoded[start:])
		}
	}
	for i := range r.Held {
		if n := j.find(target{r.Held[i].TopicID, r.Held[i].Partition}); n >= 0 {
			j.entries[n].held = &r.Held[i]
		}
	}
	return true
}

// unedited reports whether an outcome has acknowledgements as the client has sent them. Only then does load alone know
// the size of its lines.
func unedited(o *policy.Outcome) bool {
	return o.Kind == policy.Acknowledgement && (o.Decision == nil || !o.Decision.Edited())
}

// acknowledges reports whether the entries read so far acknowledge anything in a partition.
func (j *joiner) acknowledges(t target) bool {
	head := j.find(t)
	return head >= 0 && len(j.entries[j.entries[head].last].batches) > 0
}

func (j *joiner) reset() {
	const keep = 4096
	if cap(j.entries) > keep {
		j.entries, j.raw = nil, nil
	}
	if cap(j.seen) > keep {
		j.seen = nil
	}
	clear(j.entries)
	clear(j.seen)
	clear(j.raw)
	clear(j.decoded)
	j.raw, j.decoded = j.raw[:0], j.decoded[:0]
	j.entries, j.seen, j.index, j.latest = j.entries[:0], j.seen[:0], nil, 0
}

func (j *joiner) add(t target, batches []ackBatch) {
	i := len(j.entries)
	head := j.find(t)
	j.entries = append(j.entries, entry{target: t, batches: batches, head: head < 0, next: -1, last: i})
	if head >= 0 {
		h := &j.entries[head]
		j.entries[h.last].next = i
		j.entries[head].last = i
		return
	}
	switch {
	case j.index != nil:
		j.index[t] = i
	case i == smallRequest:
		j.index = make(map[target]int, 4*smallRequest)
		for n := range j.entries {
			if j.entries[n].head {
				j.index[j.entries[n].target] = n
			}
		}
	}
}

// find returns the index of a partition's first entry, or -1 if the request does not acknowledge anything there.
func (j *joiner) find(t target) int {
	if j.index != nil {
		if i, ok := j.index[t]; ok {
			return i
		}
		return -1
	}
	for n := range j.entries {
		i := j.latest + n
		if i >= len(j.entries) {
			i -= len(j.entries)
		}
		if e := &j.entries[i]; e.head && e.target == t {
			j.latest = i
			return i
		}
	}
	return -1
}

// answer stores the rows of the broker's answer in their entries. Other rows are ignored: a ShareFetch also has rows
// for partitions that it only fetched from.
func (j *joiner) answer(rows []policy.PartitionResult) {
	for i := range rows {
		row := &rows[i]
		n := j.find(target{row.TopicID, row.Partition})
		if n < 0 {
			continue
		}
		if e := &j.entries[n]; !e.answered || e.code == 0 {
			e.answered, e.code, e.message = true, row.ErrorCode, row.ErrorMessage
		}
	}
}

// decide stores the policies' decisions in the entries. If the request was not forwarded, there is nothing to store.
func (j *joiner) decide(o *policy.Outcome) {
	d := o.Decision
	if d == nil {
		return
	}
	for i := range j.entries {
		j.entries[i].reply = nil // the decision may have changed since the intent
	}
	if closedBefore(o) {
		return
	}
	for i := range d.Partitions {
		p := &d.Partitions[i]
		if !p.Edited() {
			continue
		}
		if n := j.find(target{p.TopicID, p.Index}); n >= 0 {
			j.entries[n].edited, j.entries[n].pieces = p, p.Pieces
		}
	}
	for i := range d.Replies {
		r := &d.Replies[i]
		if r.TopLevel {
			continue
		}
		if n := j.find(target{r.TopicID, r.Partition}); n >= 0 {
			j.entries[n].reply = r
		}
	}
}

// written reports whether an entry has events. It must be the first entry of its partition. In a large request, it must
// also have a known delivery.
func (j *joiner) written(e *entry) bool { return e.head && (!j.large || len(e.pieces) > 0) }

// summarised reports whether some acknowledgements appear only in the summary.
func (j *joiner) summarised() bool { return j.large && (j.malformed > 0 || j.rest != totals{}) }

// events returns how many events of each type a request has: one for each partition that it acknowledges, or two if a
// part was withheld.
func (j *joiner) events() (n [eventTypes]uint64) {
	for i := range j.entries {
		e := &j.entries[i]
		if !j.written(e) {
			continue
		}
		n[shareAck]++
		if e.edited != nil {
			if forwarded, withheld := fates(e.pieces); forwarded && withheld {
				n[shareAck]++
			}
		}
	}
	if j.summarised() {
		n[shareSummary] = 1
	}
	return n
}

// repeats checks a partition that the request names more than once. It returns "duplicate_ack" if all entries are the
// same, and "conflicting_acks" if an earlier entry differs and was therefore not applied. For a single entry it returns
// "".
func (j *joiner) repeats(head *entry) string {
	if head.next < 0 {
		return ""
	}
	last := &j.entries[head.last]
	for e := head; e != last; e = &j.entries[e.next] {
		if !sameBatches(e.batches, last.batches) {
			return conflictingAcks
		}
	}
	return duplicateAck
}
