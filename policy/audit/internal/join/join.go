// Package join matches what a request acknowledges with the known deliveries, the policies' decision and the broker's
// response. Events and metrics are both made from its result, so they cannot disagree. Start with [Joiner] and
// [Result].
package join

import (
	"slices"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/event"
	"github.com/ackproxy/ackproxy/policy/audit/internal/record"
)

// Result has the facts about one exchange.
type Result struct {
	Verdict    Verdict // for the whole request
	Partitions []Partition
	Summary    *Summary // nil unless the request is large, and has acknowledgements that no partition shows
	NoAcks     bool     // the request acknowledges nothing
}

// OnlySettled reports whether the request acknowledges records that were already settled, and no others.
func (r *Result) OnlySettled() bool {
	for i := range r.Partitions {
		if acks := r.Partitions[i].Acks; len(acks) != 1 || acks[0].Verdict.Reason != event.ReasonAlreadySettled {
			return false
		}
	}
	return len(r.Partitions) > 0
}

// Partition has the facts about one partition of a request.
type Partition struct {
	record.Target
	TopicName  string               // empty if it is unknown
	Deliveries []record.Delivery    // the known deliveries
	Held       bool                 // the member is known to hold records of the partition
	Limit      policy.DeliveryLimit // zero if all deliveries are first ones
	// Confirmed says that the broker has confirmed group and topic: it has delivered records of the partition to this
	// member, or accepted the acknowledgement.
	Confirmed bool
	Anomalies []string
	Acks      []Ack // one each for what was forwarded, withheld, and already settled
	// the error that a policy has put into the partition's row, unless another takes precedence
	InjectedError *policy.ReplyEdit
	Archived      []record.Delivery // released after their last delivery, so the broker will not deliver them again
}

// Ack is one share.ack event.
type Ack struct {
	Ranges  []Range
	Totals  Totals // counts only the ranges that apply
	Verdict Verdict
	Unsent  bool // nothing of it was forwarded
	Changed bool // a part was forwarded with another type
}

// Summary covers all that a large request acknowledges.
type Summary struct {
	Extent
	Rest    Totals // the records that only the summary covers
	Verdict Verdict
}

// Joiner joins exchanges. It reuses its memory, and is for one goroutine.
type Joiner struct {
	Lookup *record.Lookup

	record  *record.Record
	request ackRequest
	result  Result
	summary Summary

	// Memory for the slices of the result.
	acks      []Ack
	ranges    []Range
	anomalies []string
	archived  []record.Delivery
}

// Join returns the facts about an exchange. They are valid until the next call, and as long as the record.
func (j *Joiner) Join(r *record.Record) *Result {
	j.record = r
	j.acks = resetForReuse(j.acks)
	j.ranges = resetForReuse(j.ranges)
	j.anomalies = resetForReuse(j.anomalies)
	j.archived = resetForReuse(j.archived)
	result := &j.result
	*result = Result{Verdict: requestVerdict(r), Partitions: resetForReuse(result.Partitions)}

	if r.Exchange.Kind != policy.Acknowledgement {
		return result
	}

	request := &j.request
	request.rebuildFromExchange(&r.Exchange, &r.Actor)
	for i := range request.entries {
		if e := &request.entries[i]; e.isFirst && (!request.large || len(e.pieces) > 0) {
			result.Partitions = append(result.Partitions, Partition{})
			j.fillPartition(&result.Partitions[len(result.Partitions)-1], e)
		}
	}

	if request.large {
		result.Summary = j.summariseLargeRequest()
	}

	result.NoAcks = len(request.entries) == 0 && !request.large
	return result
}

// TopicName returns the name of a topic, or "". A recovered record knows it better than a run that has just begun.
func TopicName(r *record.Record, id codec.UUID, lookup *record.Lookup) string {
	// a spool may be delivered before any client has asked for the topic
	if r.Origin != "" || r.Kind == record.KindDeadLetter {
		for _, topic := range r.Topics {
			if topic.ID == id && topic.Name != "" {
				return topic.Name
			}
		}
	}
	return lookup.Name(id)
}

// resetForReuse empties a slice. It lets go of the memory that a very large request needed.
func resetForReuse[T any](s []T) []T {
	if cap(s) > 4096 {
		return nil
	}
	return s[:0]
}

func (j *Joiner) fillPartition(p *Partition, e *partitionEntry) {
	exchange := &j.record.Exchange
	verdict := partitionVerdict(j.result.Verdict, e)
	p.Target = e.Target
	p.TopicName = TopicName(j.record, e.Topic, j.Lookup)
	if e.held != nil {
		p.Held = true
		p.Deliveries = e.held.Deliveries
		p.Limit = j.deliveryLimitIfRedelivered(p.Deliveries)
	}
	p.Confirmed = p.Held || verdict.State == Accepted
	p.Anomalies = j.findAnomalies(e, p.Deliveries)
	if !e.hasBrokerError() && (e.edited == nil || e.edited.Code() == 0) {
		p.InjectedError = e.reply
	}

	start := len(j.acks)
	if e.edited == nil {
		j.addUneditedAck(e, verdict)
	} else {
		j.addEditedAcks(e, verdict)
	}
	p.Acks = j.acks[start:]

	// A Release in a transaction takes effect only when the transaction ends.
	if verdict.State == Accepted && p.Limit.Count > 0 && exchange.Carrier != policy.TxnShareAcknowledge {
		p.Archived = j.findReleasedAtLimit(p)
	}
}

func (j *Joiner) deliveryLimitIfRedelivered(deliveries []record.Delivery) policy.DeliveryLimit {
	switch {
	case !slices.ContainsFunc(deliveries, func(d record.Delivery) bool { return d.Count >= policy.MinDeliveryLimit }):
		return policy.DeliveryLimit{}
	case j.record.Origin != "" && j.record.Limit.Count > 0:
		return j.record.Limit
	}
	return j.Lookup.Limits.Of(string(j.record.Actor.Group))
}

// addUneditedAck adds the event of a partition that was forwarded as the client sent it.
func (j *Joiner) addUneditedAck(e *partitionEntry, verdict Verdict) {
	start := len(j.ranges)
	j.addSupersededRanges(e)
	j.addBatchRanges(j.request.entries[e.last].batches, false)
	for i := range e.pieces { // a large request has pieces instead of batches
		j.ranges = append(j.ranges, Range{Span: pieceToSpan(&e.pieces[i])})
	}
	j.addAckEvent(start, verdict, verdict.State == NotSent)
}

// addEditedAcks adds an event each for what was forwarded, withheld, and already settled. The first has the superseded
// ranges.
func (j *Joiner) addEditedAcks(e *partitionEntry, verdict Verdict) {
	start := len(j.ranges)
	j.addSupersededRanges(e)
	if j.addPieceRanges(e.pieces, func(p *policy.Piece) bool { return !p.Withheld }) {
		j.addAckEvent(start, verdict, false)
		start = len(j.ranges)
	}
	if j.addPieceRanges(e.pieces, func(p *policy.Piece) bool { return p.Withheld && !p.AlreadySettled() }) {
		j.addAckEvent(start, withheldVerdict(j.result.Verdict, j.record.Exchange.Decision, e), true)
		start = len(j.ranges)
	}
	if j.addPieceRanges(e.pieces, (*policy.Piece).AlreadySettled) {
		j.addAckEvent(start, Verdict{
			State:     NotSent,
			Partition: true,
			By:        Proxy,
			Reason:    event.ReasonAlreadySettled,
		}, true)
	}
}

// addSupersededRanges adds the ranges of all entries of a partition but the last.
func (j *Joiner) addSupersededRanges(e *partitionEntry) {
	for ; e.next >= 0; e = &j.request.entries[e.next] {
		j.addBatchRanges(e.batches, true)
	}
}

func (j *Joiner) addBatchRanges(batches []ackBatch, superseded bool) {
	for _, b := range batches {
		if !b.isWellFormed() {
			j.ranges = append(j.ranges, Range{
				Span:       Span{First: b.first, Last: b.last},
				Malformed:  true,
				Types:      b.types,
				Superseded: superseded,
			})
			continue
		}

		for span := range b.yieldSameTypeSpans {
			j.ranges = append(j.ranges, Range{Span: span, Superseded: superseded})
		}
	}
}

// addPieceRanges adds the chosen pieces, and reports whether there were any.
func (j *Joiner) addPieceRanges(pieces []policy.Piece, chosen func(*policy.Piece) bool) (anyAdded bool) {
	before := len(j.ranges)
	for i := range pieces {
		if piece := &pieces[i]; chosen(piece) {
			j.ranges = append(j.ranges, Range{Span: pieceToSpan(piece), Piece: piece})
		}
	}
	return len(j.ranges) > before
}

// pieceToSpan returns the acknowledgement that a piece stands for.
func pieceToSpan(p *policy.Piece) Span { return Span{First: p.First, Last: p.Last, Type: p.Asked} }

// addAckEvent adds an event with the ranges from start on.
func (j *Joiner) addAckEvent(firstRangeIndex int, verdict Verdict, unsent bool) {
	j.acks = append(j.acks, Ack{})
	ack := &j.acks[len(j.acks)-1]
	ack.Ranges = j.ranges[firstRangeIndex:]
	ack.Verdict = verdict
	ack.Unsent = unsent

	for i := range ack.Ranges {
		r := &ack.Ranges[i]
		if r.Applies() {
			ack.Totals.addSpan(r.Span)
		}
		if action, edited := r.Edit(); edited && action == Changed {
			ack.Changed = true
		}
	}
}

// findReleasedAtLimit returns the records that were forwarded as a Release after their last delivery.
func (j *Joiner) findReleasedAtLimit(p *Partition) []record.Delivery {
	if len(p.Acks) == 0 || p.Acks[0].Unsent {
		return nil
	}

	start := len(j.archived)
	for _, r := range p.Acks[0].Ranges {
		forwarded := r.Type
		if r.Piece != nil {
			forwarded = r.Piece.Forwarded
		}
		if !r.Applies() || forwarded != policy.Release {
			continue
		}

		for _, d := range OverlappingDeliveries(p.Deliveries, r.First, r.Last) {
			if IsLastDelivery(&d, p.Limit) {
				d.First = max(d.First, r.First)
				d.Last = min(d.Last, r.Last)
				j.archived = append(j.archived, d)
			}
		}
	}

	return j.archived[start:]
}

// summariseLargeRequest returns the summary of a large request, or nil if its partitions show everything.
func (j *Joiner) summariseLargeRequest() *Summary {
	s := &j.summary
	*s = Summary{Extent: j.request.extent, Rest: j.request.extent.Records, Verdict: j.result.Verdict}
	for i := range j.request.pieces {
		span := pieceToSpan(&j.request.pieces[i])
		s.Rest[totalsIndexForAckType(span.Type)] -= span.Records()
	}

	if s.Malformed == 0 && s.Rest == (Totals{}) {
		return nil
	}
	if s.Verdict.State == Accepted { // the request was accepted as a whole, which says nothing about its partitions
		s.Verdict = Verdict{State: Unknown, Reason: "summarised"}
	}
	return s
}
