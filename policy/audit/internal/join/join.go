// Package join matches what a request acknowledges with the known deliveries, the policies' decision and the broker's answer. Events and metrics are both made from its result, so they cannot disagree. Start with [Joiner] and [Result].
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
	Idle       bool     // the request acknowledges nothing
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
	Acks      []Ack             // one each for what was forwarded, withheld, and already settled
	Answer    *policy.ReplyEdit // the error that a policy has put into the partition's row, unless another takes precedence
	Archived  []record.Delivery // released after their last delivery, so the broker will not deliver them again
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
	request request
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
	j.acks = reuse(j.acks)
	j.ranges = reuse(j.ranges)
	j.anomalies = reuse(j.anomalies)
	j.archived = reuse(j.archived)
	result := &j.result
	*result = Result{Verdict: requestVerdict(r), Partitions: reuse(result.Partitions)}
	if r.Exchange.Kind != policy.Acknowledgement {
		return result
	}

	request := &j.request
	request.read(&r.Exchange, &r.Actor)
	for i := range request.entries {
		if e := &request.entries[i]; e.first && (!request.large || len(e.pieces) > 0) {
			result.Partitions = append(result.Partitions, Partition{})
			j.fill(&result.Partitions[len(result.Partitions)-1], e)
		}
	}
	if request.large {
		result.Summary = j.summarise()
	}
	result.Idle = len(request.entries) == 0 && !request.large
	return result
}

// TopicName returns the name of a topic, or "". A recovered record knows it better than a run that has just begun.
func TopicName(r *record.Record, id codec.UUID, lookup *record.Lookup) string {
	if r.Origin != "" || r.Kind == record.KindDeadLetter { // a spool may be delivered before any client has asked for the topic
		for _, topic := range r.Topics {
			if topic.ID == id && topic.Name != "" {
				return topic.Name
			}
		}
	}
	return lookup.Name(id)
}

// reuse empties a slice. It lets go of the memory that a very large request needed.
func reuse[T any](s []T) []T {
	if cap(s) > 4096 {
		return nil
	}
	return s[:0]
}

func (j *Joiner) fill(p *Partition, e *entry) {
	x := &j.record.Exchange
	verdict := partitionVerdict(j.result.Verdict, e)
	p.Target = e.Target
	p.TopicName = TopicName(j.record, e.Topic, j.Lookup)
	if e.held != nil {
		p.Held = true
		p.Deliveries = e.held.Deliveries
		p.Limit = j.limit(p.Deliveries)
	}
	p.Confirmed = p.Held || verdict.State == Accepted
	p.Anomalies = j.findAnomalies(e, p.Deliveries)
	if !e.refused() && (e.edited == nil || e.edited.Code() == 0) {
		p.Answer = e.reply
	}

	start := len(j.acks)
	if e.edited == nil {
		j.addUnedited(e, verdict)
	} else {
		j.addEdited(e, verdict)
	}
	p.Acks = j.acks[start:]

	// A Release in a transaction takes effect only when the transaction ends.
	if verdict.State == Accepted && p.Limit.Count > 0 && x.Carrier != policy.TxnShareAcknowledge {
		p.Archived = j.findArchived(p)
	}
}

func (j *Joiner) limit(deliveries []record.Delivery) policy.DeliveryLimit {
	switch {
	case !slices.ContainsFunc(deliveries, func(d record.Delivery) bool { return d.Count >= policy.MinDeliveryLimit }):
		return policy.DeliveryLimit{}
	case j.record.Origin != "" && j.record.Limit.Count > 0:
		return j.record.Limit
	}
	return j.Lookup.Limits.Of(string(j.record.Actor.Group))
}

// addUnedited adds the event of a partition that was forwarded as the client sent it.
func (j *Joiner) addUnedited(e *entry, verdict Verdict) {
	start := len(j.ranges)
	j.addSuperseded(e)
	j.addBatches(j.request.entries[e.last].batches, false)
	for i := range e.pieces { // a large request has pieces instead of batches
		j.ranges = append(j.ranges, Range{Span: spanOf(&e.pieces[i])})
	}
	j.addAck(start, verdict, verdict.State == NotSent)
}

// addEdited adds an event each for what was forwarded, withheld, and already settled. The first has the superseded ranges.
func (j *Joiner) addEdited(e *entry, verdict Verdict) {
	start := len(j.ranges)
	j.addSuperseded(e)
	if j.addPieces(e.pieces, func(p *policy.Piece) bool { return !p.Withheld }) {
		j.addAck(start, verdict, false)
		start = len(j.ranges)
	}
	if j.addPieces(e.pieces, func(p *policy.Piece) bool { return p.Withheld && !p.AlreadySettled() }) {
		j.addAck(start, withheldVerdict(j.result.Verdict, j.record.Exchange.Decision, e), true)
		start = len(j.ranges)
	}
	if j.addPieces(e.pieces, (*policy.Piece).AlreadySettled) {
		j.addAck(start, Verdict{State: NotSent, Partition: true, By: Proxy, Reason: event.ReasonAlreadySettled}, true)
	}
}

// addSuperseded adds the ranges of all entries of a partition but the last.
func (j *Joiner) addSuperseded(e *entry) {
	for ; e.next >= 0; e = &j.request.entries[e.next] {
		j.addBatches(e.batches, true)
	}
}

func (j *Joiner) addBatches(batches []batch, superseded bool) {
	for _, b := range batches {
		if !b.wellFormed() {
			j.ranges = append(j.ranges, Range{Span: Span{First: b.first, Last: b.last}, Malformed: true, Types: b.types, Superseded: superseded})
			continue
		}
		for span := range b.spans {
			j.ranges = append(j.ranges, Range{Span: span, Superseded: superseded})
		}
	}
}

// addPieces adds the chosen pieces, and reports whether there were any.
func (j *Joiner) addPieces(pieces []policy.Piece, chosen func(*policy.Piece) bool) bool {
	before := len(j.ranges)
	for i := range pieces {
		if piece := &pieces[i]; chosen(piece) {
			j.ranges = append(j.ranges, Range{Span: spanOf(piece), Piece: piece})
		}
	}
	return len(j.ranges) > before
}

// spanOf returns the acknowledgement that a piece stands for.
func spanOf(p *policy.Piece) Span { return Span{p.First, p.Last, p.Asked} }

// addAck adds an event with the ranges from start on.
func (j *Joiner) addAck(start int, verdict Verdict, unsent bool) {
	j.acks = append(j.acks, Ack{})
	ack := &j.acks[len(j.acks)-1]
	ack.Ranges = j.ranges[start:]
	ack.Verdict = verdict
	ack.Unsent = unsent
	for i := range ack.Ranges {
		r := &ack.Ranges[i]
		if r.Applies() {
			ack.Totals.add(r.Span)
		}
		if action, edited := r.Edit(); edited && action == policy.Change {
			ack.Changed = true
		}
	}
}

// findArchived returns the records that were forwarded as a Release after their last delivery.
func (j *Joiner) findArchived(p *Partition) []record.Delivery {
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
		for _, d := range Within(p.Deliveries, r.First, r.Last) {
			if IsLast(&d, p.Limit) {
				d.First = max(d.First, r.First)
				d.Last = min(d.Last, r.Last)
				j.archived = append(j.archived, d)
			}
		}
	}
	return j.archived[start:]
}

// summarise returns the summary of a large request, or nil if its partitions show everything.
func (j *Joiner) summarise() *Summary {
	s := &j.summary
	*s = Summary{Extent: j.request.extent, Rest: j.request.extent.Records, Verdict: j.result.Verdict}
	for i := range j.request.pieces {
		span := spanOf(&j.request.pieces[i])
		s.Rest[totalIndex(span.Type)] -= span.Records()
	}
	if s.Malformed == 0 && s.Rest == (Totals{}) {
		return nil
	}
	if s.Verdict.State == Accepted { // the request was accepted as a whole, which says nothing about its partitions
		s.Verdict = Verdict{State: Unknown, Reason: "summarised"}
	}
	return s
}
