package record

import (
	"errors"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/policy"
)

func (e *encoder) writeDecision(d *policy.Decision) {
	e.writeBool(d != nil)
	if d == nil {
		return
	}

	for i := range d.Partitions {
		if p := &d.Partitions[i]; wasTouchedByPolicy(p) {
			e.writeBool(true)
			e.writeDecidedPartition(p)
		}
	}

	e.writeBool(false)
	e.writeLength(len(d.Replies))
	for i := range d.Replies {
		reply := &d.Replies[i]
		e.writeBool(reply.TopLevel)
		e.writeTopicPartition(reply.TopicID, reply.Partition)
		e.writeVarint(int64(reply.ErrorCode))
		e.writeString(reply.Message)
	}

	e.writeVarint(int64(d.DelayForward))
	e.writeVarint(int64(d.DelayReply))
	e.writeByte(byte(d.Close))
	e.writeBool(d.Gone)
	e.writeBool(d.Refused)
	e.writeLength(len(d.Trail))

	for i := range d.Trail {
		e.writePolicyStep(&d.Trail[i])
	}

	e.writeLength(len(d.DeadLetters))
	prev := &policy.DeadLetter{}
	for i := range d.DeadLetters {
		e.writeDeadLetter(&d.DeadLetters[i], prev)
		prev = &d.DeadLetters[i]
	}
}

// wasTouchedByPolicy reports whether a policy has left a trace in a partition, even if another has undone its edit.
func wasTouchedByPolicy(p *policy.Decided) bool {
	return p.Edited() || slices.ContainsFunc(p.Pieces, func(piece policy.Piece) bool { return piece.Reason != "" })
}

func (e *encoder) writeDecidedPartition(p *policy.Decided) {
	e.writeTopicPartition(p.TopicID, p.Index)
	e.writeLength(len(p.Pieces))
	prev := &policy.Piece{}
	for i := range p.Pieces {
		piece := &p.Pieces[i]
		e.writeVarint(piece.First)
		e.writeVarint(piece.Last)
		e.writeByte(byte(piece.Asked))
		e.writeByte(byte(piece.Forwarded))
		e.writeBool(piece.Withheld)
		e.writeVarint(int64(piece.ErrorCode))
		e.writeBool(piece.Policy != "" || piece.Reason != "")

		if piece.Policy != "" || piece.Reason != "" {
			e.writeStringUnlessRepeated(piece.Policy, prev.Policy)
			e.writeStringUnlessRepeated(piece.Reason, prev.Reason)
			prev = piece
		}
	}
}

func (e *encoder) writePolicyStep(s *policy.Step) {
	e.writeString(s.Policy)
	e.writeString(s.Reason)
	e.writeBool(s.Err != nil)
	if s.Err != nil {
		e.writeString(s.Err.Error())
		e.writeVarint(int64(s.Took))
		e.writeByte(byte(s.Failed))
	}
}

func (e *encoder) writeDeadLetter(l, prev *policy.DeadLetter) {
	e.writeStringUnlessRepeated(string(l.TopicID[:]), string(prev.TopicID[:]))
	e.writeVarint(int64(l.Partition))
	e.writeVarint(l.First)
	e.writeVarint(l.Last)
	e.writeBool(l.Spooled)
	e.writeBool(l.Lost)
	e.writeStringUnlessRepeated(l.Topic, prev.Topic)
	e.writeStringUnlessRepeated(l.Payload, prev.Payload)
	e.writeStringUnlessRepeated(l.PayloadReason, prev.PayloadReason)
	e.writeStringUnlessRepeated(l.Policy, prev.Policy)
}

func (d *Decoder) readDecision() *policy.Decision {
	if !d.readBool() {
		return nil
	}

	out := &d.decisionMemory
	*out = policy.Decision{
		Partitions:  resetForReuse(out.Partitions),
		Replies:     resetForReuse(out.Replies),
		Trail:       resetForReuse(out.Trail),
		DeadLetters: resetForReuse(out.DeadLetters),
	}

	for d.readBool() {
		out.Partitions = append(out.Partitions, d.readDecidedPartition())
	}

	for range d.readLength() {
		var reply policy.ReplyEdit
		reply.TopLevel = d.readBool()
		reply.TopicID = d.readUUID()
		reply.Partition = int32(d.readVarint())
		reply.ErrorCode = int16(d.readVarint())
		reply.Message = d.readInternedString()
		out.Replies = append(out.Replies, reply)
	}

	out.DelayForward = time.Duration(d.readVarint())
	out.DelayReply = time.Duration(d.readVarint())
	out.Close = policy.Close(d.readByte())
	out.Gone = d.readBool()
	out.Refused = d.readBool()

	for range d.readLength() {
		out.Trail = append(out.Trail, d.readPolicyStep())
	}

	var letter policy.DeadLetter
	for range d.readLength() {
		d.readNextDeadLetter(&letter)
		out.DeadLetters = append(out.DeadLetters, letter)
	}
	return out
}

func (d *Decoder) readDecidedPartition() (p policy.Decided) {
	p.TopicID = d.readUUID()
	p.Index = int32(d.readVarint())
	start := len(d.pieces)

	var prev policy.Piece
	for range d.readLength() {
		var piece policy.Piece
		piece.First = d.readVarint()
		piece.Last = d.readVarint()
		piece.Asked = int8(d.readByte())
		piece.Forwarded = int8(d.readByte())
		piece.Withheld = d.readBool()
		piece.ErrorCode = int16(d.readVarint())

		if d.readBool() {
			piece.Policy = d.readStringOrRepeat(prev.Policy)
			piece.Reason = d.readStringOrRepeat(prev.Reason)
			prev = piece
		}
		d.pieces = append(d.pieces, piece)
	}

	p.Pieces = d.pieces[start:]
	return p
}

func (d *Decoder) readPolicyStep() (s policy.Step) {
	s.Policy = d.readInternedString()
	s.Reason = d.readInternedString()
	if d.readBool() {
		s.Err = errors.New(d.readInternedString())
		s.Took = time.Duration(d.readVarint())
		s.Failed = policy.FailureMode(d.readByte())
	}
	return s
}

// readNextDeadLetter overwrites l with the next dead letter, which may repeat strings of l.
func (d *Decoder) readNextDeadLetter(l *policy.DeadLetter) {
	copy(l.TopicID[:], d.readNullableBytes())
	l.Partition = int32(d.readVarint())
	l.First = d.readVarint()
	l.Last = d.readVarint()
	l.Spooled = d.readBool()
	l.Lost = d.readBool()
	l.Topic = d.readStringOrRepeat(l.Topic)
	l.Payload = d.readStringOrRepeat(l.Payload)
	l.PayloadReason = d.readStringOrRepeat(l.PayloadReason)
	l.Policy = d.readStringOrRepeat(l.Policy)
}
