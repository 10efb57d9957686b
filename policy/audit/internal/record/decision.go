package record

import (
	"errors"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/policy"
)

func (e *encoder) decision(d *policy.Decision) {
	e.bool(d != nil)
	if d == nil {
		return
	}
	for i := range d.Partitions {
		if p := &d.Partitions[i]; touched(p) {
			e.bool(true)
			e.decided(p)
		}
	}
	e.bool(false)
	e.count(len(d.Replies))
	for i := range d.Replies {
		reply := &d.Replies[i]
		e.bool(reply.TopLevel)
		e.target(reply.TopicID, reply.Partition)
		e.int(int64(reply.ErrorCode))
		e.string(reply.Message)
	}
	e.int(int64(d.DelayForward))
	e.int(int64(d.DelayReply))
	e.byte(byte(d.Close))
	e.bool(d.Gone)
	e.bool(d.Refused)
	e.count(len(d.Trail))
	for i := range d.Trail {
		e.step(&d.Trail[i])
	}
	e.count(len(d.DeadLetters))
	before := &policy.DeadLetter{}
	for i := range d.DeadLetters {
		e.letter(&d.DeadLetters[i], before)
		before = &d.DeadLetters[i]
	}
}

// touched reports whether a policy has left a trace in a partition, even if another has undone its edit.
func touched(p *policy.Decided) bool {
	return p.Edited() || slices.ContainsFunc(p.Pieces, func(piece policy.Piece) bool { return piece.Reason != "" })
}

func (e *encoder) decided(p *policy.Decided) {
	e.target(p.TopicID, p.Index)
	e.count(len(p.Pieces))
	before := &policy.Piece{}
	for i := range p.Pieces {
		piece := &p.Pieces[i]
		e.int(piece.First)
		e.int(piece.Last)
		e.byte(byte(piece.Asked))
		e.byte(byte(piece.Forwarded))
		e.bool(piece.Withheld)
		e.int(int64(piece.ErrorCode))
		e.bool(piece.Policy != "" || piece.Reason != "")
		if piece.Policy != "" || piece.Reason != "" {
			e.repeated(piece.Policy, before.Policy)
			e.repeated(piece.Reason, before.Reason)
			before = piece
		}
	}
}

func (e *encoder) step(s *policy.Step) {
	e.string(s.Policy)
	e.string(s.Reason)
	e.bool(s.Err != nil)
	if s.Err != nil {
		e.string(s.Err.Error())
		e.int(int64(s.Took))
		e.byte(byte(s.Failed))
	}
}

func (e *encoder) letter(l, before *policy.DeadLetter) {
	e.repeated(string(l.TopicID[:]), string(before.TopicID[:]))
	e.int(int64(l.Partition))
	e.int(l.First)
	e.int(l.Last)
	e.bool(l.Spooled)
	e.bool(l.Lost)
	e.repeated(l.Topic, before.Topic)
	e.repeated(l.Payload, before.Payload)
	e.repeated(l.PayloadReason, before.PayloadReason)
	e.repeated(l.Policy, before.Policy)
}

func (d *Decoder) decision() *policy.Decision {
	if !d.bool() {
		return nil
	}
	out := &d.decisionMemory
	*out = policy.Decision{Partitions: reuse(out.Partitions), Replies: reuse(out.Replies), Trail: reuse(out.Trail), DeadLetters: reuse(out.DeadLetters)}
	for d.bool() {
		out.Partitions = append(out.Partitions, d.decided())
	}
	for range d.count() {
		var reply policy.ReplyEdit
		reply.TopLevel = d.bool()
		reply.TopicID = d.uuid()
		reply.Partition = int32(d.int())
		reply.ErrorCode = int16(d.int())
		reply.Message = d.string()
		out.Replies = append(out.Replies, reply)
	}
	out.DelayForward = time.Duration(d.int())
	out.DelayReply = time.Duration(d.int())
	out.Close = policy.Close(d.byte())
	out.Gone = d.bool()
	out.Refused = d.bool()
	for range d.count() {
		out.Trail = append(out.Trail, d.step())
	}
	var letter policy.DeadLetter
	for range d.count() {
		d.letter(&letter)
		out.DeadLetters = append(out.DeadLetters, letter)
	}
	return out
}

func (d *Decoder) decided() (p policy.Decided) {
	p.TopicID = d.uuid()
	p.Index = int32(d.int())
	start := len(d.pieces)
	var before policy.Piece
	for range d.count() {
		var piece policy.Piece
		piece.First = d.int()
		piece.Last = d.int()
		piece.Asked = int8(d.byte())
		piece.Forwarded = int8(d.byte())
		piece.Withheld = d.bool()
		piece.ErrorCode = int16(d.int())
		if d.bool() {
			piece.Policy = d.repeated(before.Policy)
			piece.Reason = d.repeated(before.Reason)
			before = piece
		}
		d.pieces = append(d.pieces, piece)
	}
	p.Pieces = d.pieces[start:]
	return p
}

func (d *Decoder) step() (s policy.Step) {
	s.Policy = d.string()
	s.Reason = d.string()
	if d.bool() {
		s.Err = errors.New(d.string())
		s.Took = time.Duration(d.int())
		s.Failed = policy.FailureMode(d.byte())
	}
	return s
}

// readNextDeadLetter overwrites l with the next dead letter, which may repeat strings of l.
func (d *Decoder) letter(l *policy.DeadLetter) {
	copy(l.TopicID[:], d.nullable())
	l.Partition = int32(d.int())
	l.First = d.int()
	l.Last = d.int()
	l.Spooled = d.bool()
	l.Lost = d.bool()
	l.Topic = d.repeated(l.Topic)
	l.Payload = d.repeated(l.Payload)
	l.PayloadReason = d.repeated(l.PayloadReason)
	l.Policy = d.repeated(l.Policy)
}
