package audit

import (
	"strconv"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// Limits of the member "dead_letters", in bytes.
const (
	lettersInAck  = 1024 // the rest goes to share.dead_letter lines
	lettersInLine = 4096
)

// DeadLettered queues a share.dead_letter event. Like Observe, it never waits.
func (a *Auditor) DeadLettered(r policy.DeadLetterReport) {
	if !a.writer.active() {
		return
	}
	l := &lease{report: &r, at: a.now()}
	if !a.queue.put(item{lease: l, seen: true, cost: int64(lineCost + len(r.Group) + len(r.Member) + len(r.PayloadReason))}) {
		a.queue.drop([eventTypes]uint64{deadLetter: 1}, []byte(r.Group), l.at)
		a.metrics.drop(1)
	}
}

// deadLetterReport writes the event for a report.
func (w *writer) deadLetterReport(r *policy.DeadLetterReport, at time.Time) {
	if lookup := w.topicName; r.SourceTopic != "" { // a spool may be delivered before any client has asked for the topic
		w.topicName = func(codec.UUID) (string, bool) { return r.SourceTopic, true }
		defer func() { w.topicName = lookup }()
	}
	holder := policy.Request{GroupID: []byte(r.Group), MemberID: []byte(r.Member)}
	w.deadLetterLines(&holder, target{r.TopicID, r.Partition}, []policy.DeadLetter{r.DeadLetter}, r.DeliveryCount, at)
}

// nameDeadLetters prepares the member "dead_letters" for the share.ack of a partition, and returns the letters that do
// not fit. An empty list says that the request's letters are for other partitions.
func (w *writer) nameDeadLetters(o *policy.Outcome, head *entry) (overflow []policy.DeadLetter) {
	w.letters = w.letters[:0]
	if o.Decision == nil || len(o.Decision.DeadLetters) == 0 || !w.active() {
		return nil
	}
	var own []policy.DeadLetter
	for i := range o.Decision.DeadLetters {
		l := &o.Decision.DeadLetters[i]
		switch last := len(own) - 1; {
		case head.target != target{l.TopicID, l.Partition}:
		case last >= 0 && own[last].Last+1 == l.First && alikeLetters(own[last], *l):
			own[last].Last = l.Last
		default:
			own = append(own, *l)
		}
	}
	w.letters, overflow = appendDeadLetters(w.letters, own, 0, lettersInAck)
	return overflow
}

// deadLetterLines writes as many share.dead_letter lines as the letters need.
func (w *writer) deadLetterLines(r *policy.Request, t target, letters []policy.DeadLetter, count int16, at time.Time) {
	events := uint64(0) // a request is counted by its share.ack
	if r.Conn == nil {
		events = 1
	}
	for len(letters) > 0 {
		w.ids.next(at)
		dst := append(w.open(w.buf, deadLetter, 0, 0), `,"time":{"event":`...)
		dst = append(w.stamp.append(dst, at), '}')
		dst = w.target(w.actor(w.proxy(dst, r.Conn), r), r, &t)
		dst, letters = appendDeadLetters(dst, letters, count, lettersInLine)
		w.buf = append(dst, "}\n"...)
		w.lineOf(deadLetter, events, at, r.GroupID)
	}
}

// alikeLetters reports whether two ranges differ only in their offsets.
func alikeLetters(a, b policy.DeadLetter) bool {
	a.First, a.Last = b.First, b.Last
	return a == b
}

// appendDeadLetters appends the member "dead_letters" with as many letters as fit in room bytes, and returns the rest.
func appendDeadLetters(dst []byte, letters []policy.DeadLetter, count int16, room int) ([]byte, []policy.DeadLetter) {
	end, n := len(dst)+room, 0
	dst = append(dst, `,"dead_letters":[`...)
	for ; n < len(letters); n++ {
		l, before := &letters[n], len(dst)
		switch {
		case n == 0:
			dst = openDeadLetters(dst, l, count)
		case alikeLetters(letters[n-1], *l):
			dst = append(dst, ',')
		default:
			dst = openDeadLetters(append(dst, "]},"...), l, count)
		}
		dst = appendOffset(append(dst, `{"first":`...), l.First)
		dst = appendOffset(append(dst, `,"last":`...), l.Last)
		if dst = append(dst, '}'); len(dst) > end {
			dst = dst[:before]
			break
		}
	}
	if n > 0 {
		dst = append(dst, "]}"...)
	}
	return append(dst, ']'), letters[n:]
}

// openDeadLetters starts an element of "dead_letters", up to its ranges.
func openDeadLetters(dst []byte, l *policy.DeadLetter, count int16) []byte {
	state := event.LetterProduced
	if l.Spooled {
		state = event.LetterSpooled
	}
	if l.Lost {
		state = event.LetterLost
	}
	dst = appendShort(append(dst, `{"policy":`...), l.Policy)
	dst = appendText(append(dst, `,"topic":`...), l.Topic)
	dst = appendText(append(dst, `,"state":`...), state)
	dst = appendShort(append(dst, `,"payload":`...), l.Payload)
	if l.PayloadReason != "" {
		dst = appendShort(append(dst, `,"payload_reason":`...), l.PayloadReason)
	}
	if count > 0 {
		dst = strconv.AppendInt(append(dst, `,"delivery_count":`...), int64(count), 10)
	}
	return append(dst, `,"ranges":[`...)
}
