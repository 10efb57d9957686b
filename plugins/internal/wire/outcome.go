package wire

import (
	"errors"
	"fmt"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	policyv1 "github.com/ackproxy/ackproxy/plugins/pluginpb/ackproxy/policy/v1"
	"github.com/ackproxy/ackproxy/policy"
)

// FromOutcome translates an outcome, with the frame of its request if withFrame is true. The result shares no memory with o.
func FromOutcome(o *policy.Outcome, frame bool) (*policyv1.Outcome, error) {
	m := &policyv1.Outcome{
		Kind: policyv1.OutcomeKind(o.Kind) + 1, Request: fromRequest(&o.Request, frame), Reply: fromReply(&o.Request, &o.Reply), Note: text(o.Note),
	}
	var err error
	if o.Decision != nil {
		m.Decision, err = fromDecision(o.Decision)
	} else {
		m.Request.Partitions, err = asked(o.Request.Topics)
	}
	m.Request.Partitions = fromHeld(m.Request.Partitions, o.Request.Held)
	return m, err
}

// fromHeld adds the deliveries to their partitions. Missing partitions are appended, because with a decision the
// request has none.
func fromHeld(partitions []*policyv1.Partition, held []policy.Held) []*policyv1.Partition {
	if len(held) == 0 {
		return partitions
	}
	at := make(map[partitionKey]*policyv1.Partition, len(partitions))
	for _, p := range partitions {
		at[partitionKey{codec.UUID(p.TopicId), p.Index}] = p
	}
	for i := range held {
		h := &held[i]
		p := at[partitionKey{h.TopicID, h.Partition}]
		if p == nil {
			p = &policyv1.Partition{TopicId: append([]byte(nil), h.TopicID[:]...), Index: h.Partition}
			partitions = append(partitions, p)
		}
		p.Acquired = fromAcquired(h.Acquired)
	}
	return partitions
}

// toHeld translates the deliveries back.
func toHeld(partitions []*policyv1.Partition) (held []policy.Held, err error) {
	for _, p := range partitions {
		if len(p.GetAcquired()) == 0 {
			continue
		}
		h := policy.Held{Partition: p.GetIndex(), Acquired: toAcquired(p.GetAcquired())}
		if h.TopicID, err = uuid(p.GetTopicId()); err != nil {
			return nil, err
		}
		held = append(held, h)
	}
	return held, nil
}

// partitionKey identifies a partition.
type partitionKey struct {
	topic     codec.UUID
	partition int32
}

func fromReply(r *policy.Request, p *policy.Reply) *policyv1.Reply {
	m := &policyv1.Reply{
		State: policyv1.ReplyState(p.State) + 1, ErrorCode: int32(p.ErrorCode), ErrorMessage: text(p.ErrorMessage), LockTimeoutMs: p.LockTimeoutMs,
	}
	if !p.Received.IsZero() {
		m.After = duration(p.Received.Sub(r.Received))
	}
	for i := range p.Partitions {
		q := &p.Partitions[i]
		m.Partitions = append(m.Partitions, &policyv1.PartitionResult{
			TopicId: append([]byte(nil), q.TopicID[:]...), Partition: q.Partition, ErrorCode: int32(q.ErrorCode), ErrorMessage: text(q.ErrorMessage),
		})
	}
	return m
}

func fromDecision(d *policy.Decision) (*policyv1.Decision, error) {
	m := &policyv1.Decision{
		DeadLetters: fromDeadLetters(d.DeadLetters),
		DryRuns:     fromDryRuns(d.DryRuns),
		Replies:     fromReplies(d.Replies), DelayForward: duration(d.DelayForward), DelayReply: duration(d.DelayReply),
		Close: policyv1.Close(d.Close), CloseAfter: int32(d.CloseAfter), Gone: d.Gone,
	}
	pieces := 0
	for i := range d.Partitions {
		p := &d.Partitions[i]
		pieces += len(p.Pieces)
		if pieces > maxRanges {
			return nil, fmt.Errorf("%d ranges: %w", pieces, ErrTooLarge)
		}
		q := &policyv1.DecidedPartition{TopicId: append([]byte(nil), p.TopicID[:]...), Topic: text(p.Topic), Index: p.Index, Malformed: p.Malformed}
		q.Pieces = fromPieces(p.Pieces)
		m.Partitions = append(m.Partitions, q)
	}
	for _, s := range d.Trail {
		step := &policyv1.Step{Policy: text(s.Policy), Took: duration(s.Took), Reason: text(s.Reason),
			Cause: policyv1.Cause(s.Cause), Rules: fromRules(d.Rules[s.Policy])}
		if s.Err != nil {
			why := text(s.Err.Error())
			step.Error = &why
			step.Failed = policyv1.FailureMode(s.Failed)
		}
		m.Trail = append(m.Trail, step)
	}
	return m, nil
}

func fromPieces(pieces []policy.Piece) (all []*policyv1.Piece) {
	for _, x := range pieces {
		all = append(all, &policyv1.Piece{
			First: x.First, Last: x.Last, Asked: policyv1.AcknowledgeType(x.Asked), Forwarded: policyv1.AcknowledgeType(x.Forwarded),
			Withheld: x.Withheld, ErrorCode: int32(x.ErrorCode), Policy: text(x.Policy), Reason: text(x.Reason),
			Cause: policyv1.Cause(x.Cause), Rule: text(x.Rule),
		})
	}
	return all
}

func toPieces(pieces []*policyv1.Piece) (all []policy.Piece) {
	for _, x := range pieces {
		all = append(all, policy.Piece{
			First: x.GetFirst(), Last: x.GetLast(), Asked: int8(x.GetAsked()), Forwarded: int8(x.GetForwarded()),
			Withheld: x.GetWithheld(), ErrorCode: int16(x.GetErrorCode()), Policy: x.GetPolicy(), Reason: x.GetReason(),
			Cause: causeOf(x.GetCause(), "change", x.GetReason()), Rule: x.GetRule(),
		})
	}
	return all
}

// ToOutcome is the inverse of OutcomeToProto. The outcome needs no Release.
func ToOutcome(m *policyv1.Outcome) (*policy.Outcome, error) {
	asked := m.GetRequest()
	if asked == nil {
		return nil, errors.New("an outcome without a request")
	}
	held, err := toHeld(asked.Partitions)
	if err != nil {
		return nil, err
	}
	asked.Partitions = nil // only policies use them
	r, err := ToRequest(asked)
	if err != nil {
		return nil, err
	}
	r.Held = held
	o := &policy.Outcome{Kind: policy.Kind(m.GetKind() - 1), Request: *r, Note: m.GetNote()}
	if m.GetKind() <= 0 || o.Kind > policy.CoverageGap {
		return nil, fmt.Errorf("unknown kind %d", m.GetKind())
	}
	if err := toReply(&o.Reply, m.GetReply(), r.Received); err != nil {
		return nil, err
	}
	if d := m.GetDecision(); d != nil {
		o.Decision, err = toDecision(d)
	}
	return o, err
}

func toReply(p *policy.Reply, m *policyv1.Reply, asked time.Time) (err error) {
	p.State = policy.ReplyState(max(0, m.GetState()-1))
	p.ErrorCode, p.ErrorMessage, p.LockTimeoutMs = int16(m.GetErrorCode()), m.GetErrorMessage(), m.GetLockTimeoutMs()
	if !asked.IsZero() {
		p.Received = asked.Add(m.GetAfter().AsDuration())
	}
	for _, q := range m.GetPartitions() {
		result := policy.PartitionResult{Partition: q.GetPartition(), ErrorCode: int16(q.GetErrorCode()), ErrorMessage: q.GetErrorMessage()}
		if result.TopicID, err = uuid(q.GetTopicId()); err != nil {
			return err
		}
		p.Partitions = append(p.Partitions, result)
	}
	return nil
}

func toDecision(m *policyv1.Decision) (d *policy.Decision, err error) {
	d = &policy.Decision{DelayForward: m.GetDelayForward().AsDuration(), DelayReply: m.GetDelayReply().AsDuration(), CloseAfter: int(m.GetCloseAfter()),
		Gone: m.GetGone()}
	if d.Close, err = toClose(m.GetClose()); err != nil {
		return nil, err
	}
	if d.Replies, err = toReplies(m.GetReplies()); err != nil {
		return nil, err
	}
	if d.DryRuns, err = toDryRuns(m.GetDryRuns()); err != nil {
		return nil, err
	}
	if d.DeadLetters, err = toDeadLetters(m.GetDeadLetters()); err != nil {
		return nil, err
	}
	for _, q := range m.GetPartitions() {
		p := policy.Decided{Topic: q.GetTopic(), Index: q.GetIndex(), Malformed: q.GetMalformed()}
		if p.TopicID, err = uuid(q.GetTopicId()); err != nil {
			return nil, err
		}
		p.Pieces = toPieces(q.GetPieces())
		d.Partitions = append(d.Partitions, p)
	}
	for _, x := range m.GetTrail() {
		s := policy.Step{Policy: x.GetPolicy(), Took: x.GetTook().AsDuration(), Reason: x.GetReason(), Cause: toCause(x.GetCause())}
		if rules := toRules(x.GetRules()); rules != nil {
			if d.Rules == nil {
				d.Rules = map[string][]string{}
			}
			d.Rules[s.Policy] = rules
		}
		if x.Error != nil {
			s.Err, s.Failed = errors.New(x.GetError()), policy.FailureMode(x.GetFailed())
		}
		d.Trail = append(d.Trail, s)
	}
	return d, nil
}

// asked returns the acknowledgements of a request that no policy has seen: ranges with one type each. The last entry
// for a partition counts.
func asked(topics codec.Array[codec.AckTopic]) ([]*policyv1.Partition, error) {
	var made []*policyv1.Partition
	at := map[partitionKey]*policyv1.Partition{}
	left := maxRanges
	for t := range topics.All() {
		for p := range t.Partitions.All() {
			k := partitionKey{t.TopicID, p.PartitionIndex}
			m := at[k]
			if p.Batches.Len() == 0 {
				if m != nil {
					m.Ranges = nil
					m.Malformed = false
				}
				continue
			}
			if m == nil {
				m = &policyv1.Partition{TopicId: append([]byte(nil), t.TopicID[:]...), Index: p.PartitionIndex}
				at[k], made = m, append(made, m)
			}
			m.Ranges, m.Malformed = runs(p.Batches, left)
			if m.Ranges == nil && !m.Malformed {
				return nil, fmt.Errorf("more than %d ranges: %w", maxRanges, ErrTooLarge)
			}
			left -= len(m.Ranges) + 1 // the partition itself counts as one
		}
	}
	return made, nil
}

// runs joins neighbouring offsets with the same type. It returns nil, and malformed is false, if there would be more than maxCount ranges.
func runs(batches codec.Array[codec.AckBatch], most int) (ranges []*policyv1.Range, malformed bool) {
	last := int64(-1)
	for b := range batches.All() {
		n := uint64(len(b.Types))
		isAscending := b.FirstOffset > last && b.LastOffset >= b.FirstOffset
		hasValidTypeCount := n == 1 || (n > 1 && n == uint64(b.LastOffset-b.FirstOffset)+1)
		if !isAscending || !hasValidTypeCount {
			return nil, true
		}
		last = b.LastOffset
		for i := 0; i < len(b.Types); {
			first := i
			for i++; i < len(b.Types) && b.Types[i] == b.Types[first]; i++ {
			}
			r := &policyv1.Range{First: b.FirstOffset + int64(first), Last: b.FirstOffset + int64(i) - 1, Type: policyv1.AcknowledgeType(int8(b.Types[first]))}
			if n == 1 {
				r.Last = b.LastOffset
			}
			ranges = append(ranges, r)
			if len(ranges) > most {
				return nil, false
			}
		}
	}
	return ranges, false
}
