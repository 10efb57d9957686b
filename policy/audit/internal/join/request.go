package join

import (
	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/internal/record"
)

// A client can claim thousands of ranges in a few bytes. So a request has a weight, and above maxWeight it is large:
// only offsets with a known delivery are listed, and a summary covers the rest. The weights are roughly the bytes in a
// line.
const (
	maxWeight       = 8192
	partitionWeight = 768
	rangeWeight     = 64
	typeWeight      = 10  // for each type in a malformed batch
	maxNameWeight   = 384 // for each name that the client has sent
	editedWeight    = 3   // a factor, because each range appears as asked, as forwarded, and as edited
)

// estimatePartitionWeight returns the weight of each partition that an actor acknowledges.
func estimatePartitionWeight(actor *record.Actor) int {
	weight := partitionWeight
	for _, size := range [...]int{len(actor.ClientID), len(actor.Group), len(actor.Member), len(actor.Software)} {
		weight += min(size, maxNameWeight)
	}
	return weight
}

// MaxTypes limits the types that a line shows of a malformed batch.
const MaxTypes = 64

// maxScannedEntries is the number of entries up to which a scan is faster than a map.
const maxScannedEntries = 64

// Extent says how much a request acknowledges.
type Extent struct {
	Partitions  int // entries with batches; a partition may have several entries
	Malformed   int // batches that break the array rule
	First, Last int64
	Records     Totals // in the other batches

	batches int
	weight  int // total weight of the batches
}

func (e *Extent) widenAndCountBatch(b ackBatch) {
	if e.batches == 0 {
		e.First = b.first
		e.Last = b.last
	}

	e.batches++
	e.First = min(e.First, b.first)
	e.Last = max(e.Last, b.last)

	if !b.isWellFormed() {
		e.Malformed++
		e.weight += rangeWeight + typeWeight*min(len(b.types), MaxTypes)
		return
	}

	for span := range b.yieldSameTypeSpans {
		e.Records.addSpan(span)
		e.weight += rangeWeight
	}
}

// partitionEntry is one entry of a request. A request may name a partition several times: its entries then form a
// linked list.
type partitionEntry struct {
	record.Target
	batches []ackBatch // nil in a large request
	next    int        // index of the next entry of the same partition, or -1

	// The fields below are valid in the first entry of a partition.
	isFirst bool
	last    int          // index of the last entry
	held    *record.Held // nil: no delivery is known
	// the response's row; if there are several, the first with an error; nil: there is none
	row        *policy.PartitionResult
	edited     *policy.Decided             // nil if everything was forwarded unchanged
	reply      *policy.ReplyEdit           // the error that a policy has put into the row
	ackBatches codec.Array[codec.AckBatch] // the last entry's batches; only in a large request
	// the edited pieces; in a large request, only the parts with known deliveries, or already settled
	pieces []policy.Piece
}

// hasBrokerError reports whether the broker's row has an error.
func (e *partitionEntry) hasBrokerError() bool { return e.row != nil && e.row.ErrorCode != 0 }

// ackRequest has the entries of a request, each with what is known about it.
type ackRequest struct {
	entries []partitionEntry
	extent  Extent
	large   bool

	index          map[record.Target]int // positions of first entries; nil while there are few
	lastFoundIndex int                   // where the last search ended; rows often have the same order as the entries
	batches        []ackBatch            // memory for the entries' batches
	pieces         []policy.Piece        // the pieces of all entries of a large request
	clipScratch    []policy.Piece        // memory for a pieceClipper
}

func (r *ackRequest) rebuildFromExchange(exchange *record.Exchange, actor *record.Actor) {
	r.reset()
	r.readEntries(exchange, actor)
	if r.large {
		r.reset()
		for i := range exchange.Held {
			r.addEntry(exchange.Held[i].Target, nil)
		}
	}

	for i := range exchange.Held {
		if e := r.findFirstEntry(exchange.Held[i].Target); e != nil {
			e.held = &exchange.Held[i]
		}
	}

	r.attachResponseRows(exchange.Reply.Partitions)
	// if the request was not forwarded, the edits had no effect
	if exchange.Decision != nil && !wasClosedBeforeForwarding(exchange) {
		r.attachDecision(exchange.Decision)
	}
	if r.large {
		r.clipEntriesToDeliveries(exchange)
	}
}

func (r *ackRequest) reset() {
	r.entries = resetForReuse(r.entries)
	r.batches = resetForReuse(r.batches)
	r.pieces = resetForReuse(r.pieces)
	r.index = nil
	r.lastFoundIndex = 0
}

// readEntries measures the whole request. It keeps the entries that carry acknowledgements, or that replace an earlier
// one, until the request turns out to be large.
func (r *ackRequest) readEntries(exchange *record.Exchange, actor *record.Actor) {
	r.extent = Extent{}
	r.large = false
	eachEntry := estimatePartitionWeight(actor)

	limit := maxWeight
	if exchange.Decision != nil && exchange.Decision.Edited() {
		limit /= editedWeight
	}

	for topic := range exchange.Acknowledged.All() {
		for partition := range topic.Partitions.All() {
			target := record.Target{Topic: topic.TopicID, Partition: partition.PartitionIndex}
			if partition.Batches.Len() > 0 {
				r.extent.Partitions++
			} else if !r.hasAcksForPartition(target) {
				continue
			}

			start := len(r.batches)
			for each := range partition.Batches.All() {
				b := ackBatch{first: each.FirstOffset, last: each.LastOffset, types: each.Types}
				r.extent.widenAndCountBatch(b)
				r.large = r.extent.Partitions*eachEntry+r.extent.weight > limit
				if !r.large {
					r.batches = append(r.batches, b)
				}
			}

			if !r.large {
				r.addEntry(target, r.batches[start:])
			}
		}
	}
}

// hasAcksForPartition reports whether the entries read so far acknowledge anything in a partition.
func (r *ackRequest) hasAcksForPartition(t record.Target) bool {
	e := r.findFirstEntry(t)
	return e != nil && len(r.entries[e.last].batches) > 0
}

func (r *ackRequest) addEntry(t record.Target, batches []ackBatch) {
	i := len(r.entries)
	first := r.findFirstEntry(t)
	if first != nil {
		r.entries[first.last].next = i
		first.last = i
	}

	r.entries = append(r.entries, partitionEntry{Target: t, batches: batches, next: -1, isFirst: first == nil, last: i})
	switch {
	case r.index != nil && first == nil:
		r.index[t] = i
	case r.index == nil && i >= maxScannedEntries:
		r.index = make(map[record.Target]int, 4*maxScannedEntries)
		for n := range r.entries {
			if r.entries[n].isFirst {
				r.index[r.entries[n].Target] = n
			}
		}
	}
}

// findFirstEntry returns the first entry of a partition, or nil if the request acknowledges nothing there.
func (r *ackRequest) findFirstEntry(t record.Target) *partitionEntry {
	if r.index != nil {
		if i, ok := r.index[t]; ok {
			return &r.entries[i]
		}
		return nil
	}

	for n := range r.entries {
		i := r.lastFoundIndex + n
		if i >= len(r.entries) {
			i -= len(r.entries)
		}
		if e := &r.entries[i]; e.isFirst && e.Target == t {
			r.lastFoundIndex = i
			return e
		}
	}

	return nil
}

// attachResponseRows ignores rows without an entry: a ShareFetch also has rows for partitions that it only fetched
// from.
func (r *ackRequest) attachResponseRows(rows []policy.PartitionResult) {
	for i := range rows {
		row := &rows[i]
		e := r.findFirstEntry(record.Target{Topic: row.TopicID, Partition: row.Partition})
		if e != nil && !e.hasBrokerError() {
			e.row = row
		}
	}
}

func (r *ackRequest) attachDecision(d *policy.Decision) {
	for i := range d.Partitions {
		decided := &d.Partitions[i]
		e := r.findFirstEntry(record.Target{Topic: decided.TopicID, Partition: decided.Index})
		if e != nil && decided.Edited() {
			e.edited = decided
			e.pieces = decided.Pieces
		}
	}

	for i := range d.Replies {
		reply := &d.Replies[i]
		e := r.findFirstEntry(record.Target{Topic: reply.TopicID, Partition: reply.Partition})
		if e != nil && !reply.TopLevel {
			e.reply = reply
		}
	}
}

// clipEntriesToDeliveries gives each entry of a large request the pieces with known deliveries. Of several entries for
// a partition, the last counts, as it does for the broker.
func (r *ackRequest) clipEntriesToDeliveries(exchange *record.Exchange) {
	if len(r.entries) == 0 {
		return
	}

	for topic := range exchange.Acknowledged.All() {
		for partition := range topic.Partitions.All() {
			target := record.Target{Topic: topic.TopicID, Partition: partition.PartitionIndex}
			if e := r.findFirstEntry(target); e != nil {
				e.ackBatches = partition.Batches
			}
		}
	}

	for i := range r.entries {
		e := &r.entries[i]
		if !e.isFirst {
			continue
		}

		c := pieceClipper{
			deliveries: e.held.Deliveries,
			maxPieces:  CountOffsets(e.held.Deliveries),
			pieces:     r.clipScratch[:0],
		}
		if e.edited != nil {
			for _, piece := range e.edited.Pieces {
				if piece.AlreadySettled() {
					c.addSettledPiece(piece)
				} else {
					c.addDeliveredParts(piece)
				}
			}
		} else {
			c.addBatches(e.ackBatches)
		}

		r.pieces = append(r.pieces, c.pieces...)
		e.pieces = r.pieces[len(r.pieces)-len(c.pieces):]
		r.clipScratch = resetForReuse(c.pieces)
	}
}

// pieceClipper collects the parts of one partition's pieces that were delivered.
type pieceClipper struct {
	deliveries []record.Delivery
	// maxPieces limits the pieces to the number of delivered offsets. Only ranges in the wrong order could give more,
	// and the broker refuses those.
	maxPieces int64
	pieces    []policy.Piece
}

func (c *pieceClipper) addBatches(batches codec.Array[codec.AckBatch]) {
	for each := range batches.All() {
		b := ackBatch{first: each.FirstOffset, last: each.LastOffset, types: each.Types}
		if !b.isWellFormed() {
			continue
		}

		for span := range b.yieldSameTypeSpans {
			c.addDeliveredParts(policy.Piece{
				First:     span.First,
				Last:      span.Last,
				Asked:     span.Type,
				Forwarded: span.Type,
			})
		}
	}
}

// addSettledPiece adds records whose delivery was known, and has ended at a Renew. The proxy limits the number of such
// ranges.
func (c *pieceClipper) addSettledPiece(piece policy.Piece) {
	c.pieces = append(c.pieces, piece)
	c.maxPieces++
}

// addDeliveredParts lets the later type count if a piece begins with the last offset of the one before it, as the
// broker does.
func (c *pieceClipper) addDeliveredParts(piece policy.Piece) {
	if last := len(c.pieces) - 1; last >= 0 && c.pieces[last].Last == piece.First {
		c.pieces[last].Last--
		if c.pieces[last].First > c.pieces[last].Last {
			c.pieces = c.pieces[:last]
		}
	}

	start := len(c.pieces)
	for _, d := range OverlappingDeliveries(c.deliveries, piece.First, piece.Last) {
		part := piece
		part.First = max(piece.First, d.First)
		part.Last = min(piece.Last, d.Last)
		if last := len(c.pieces) - 1; last >= start && c.pieces[last].Last+1 == part.First {
			c.pieces[last].Last = part.Last
		} else if int64(len(c.pieces)) < c.maxPieces {
			c.pieces = append(c.pieces, part)
		}
	}
}
