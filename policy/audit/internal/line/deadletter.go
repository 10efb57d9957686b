package line

import (
	"time"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/event"
	"github.com/ackproxy/ackproxy/policy/audit/internal/join"
	"github.com/ackproxy/ackproxy/policy/audit/internal/record"
	"github.com/ackproxy/ackproxy/policy/audit/internal/tally"
)

// Limits of the member "dead_letters", in bytes.
const (
	lettersInAck  = 1024 // the rest goes to share.dead_letter events
	lettersInLine = 4096
)

// deadLetterReport writes the event for dead letters that no verdict names.
func (f *Formatter) deadLetterReport() {
	report := &f.record.DeadLetter
	target := record.Target{Topic: report.TopicID, Partition: report.Partition}
	name := join.TopicName(f.record, report.TopicID, f.lookup)
	f.deadLetters(target, name, []policy.DeadLetter{report.DeadLetter}, report.DeliveryCount, report.At.Wall())
}

// findLetters formats the member "dead_letters" for the share.ack of a partition, and returns the dead letters that do not fit. An empty list says that the request's dead letters are for other partitions.
func (f *Formatter) findLetters(target record.Target) (overflow []policy.DeadLetter) {
	f.letters.truncate(0)
	d := f.record.Exchange.Decision
	if d == nil || len(d.DeadLetters) == 0 {
		return nil
	}
	var own []policy.DeadLetter
	for _, letter := range d.DeadLetters {
		if letter.TopicID != target.Topic || letter.Partition != target.Partition {
			continue
		}
		if last := len(own) - 1; last >= 0 && own[last].Last+1 == letter.First && alike(own[last], letter) {
			own[last].Last = letter.Last
		} else {
			own = append(own, letter)
		}
	}
	return f.letters.deadLetters(own, 0, lettersInAck)
}

// deadLetters writes as many share.dead_letter events as the dead letters need.
func (f *Formatter) deadLetters(target record.Target, topicName string, letters []policy.DeadLetter, count int16, at time.Time) {
	for len(letters) > 0 {
		f.beginEvent(tally.DeadLetter, at, f.record.Actor.Group)
		f.beginLine(tally.DeadLetter, 1, 1)
		f.eventTime(at)
		f.parties(&f.out, &target, topicName)
		letters = f.out.deadLetters(letters, count, lettersInLine)
		f.endLine()
	}
}

// alike reports whether two ranges differ only in their offsets.
func alike(a, b policy.DeadLetter) bool {
	a.First = b.First
	a.Last = b.Last
	return a == b
}

// deadLetters appends the member "dead_letters" with as many dead letters as fit in maxBytes, and returns the rest.
func (b *buffer) deadLetters(letters []policy.DeadLetter, count int16, room int) []policy.DeadLetter {
	end := b.len() + room
	b.raw(`,"dead_letters":[`)
	n := 0
	for ; n < len(letters); n++ {
		before := b.len()
		switch {
		case n == 0:
			b.beginLetters(&letters[n], count)
		case alike(letters[n-1], letters[n]):
			b.raw(",")
		default:
			b.raw("]},")
			b.beginLetters(&letters[n], count)
		}
		b.offset(`{"first":`, letters[n].First)
		b.offset(`,"last":`, letters[n].Last)
		b.raw("}")
		if b.len() > end {
			b.truncate(before)
			break
		}
	}
	if n > 0 {
		b.raw("]}")
	}
	b.raw("]")
	return letters[n:]
}

// beginLetters starts an element of "dead_letters", up to its ranges.
func (b *buffer) beginLetters(l *policy.DeadLetter, count int16) {
	state := event.LetterProduced
	if l.Spooled {
		state = event.LetterSpooled
	}
	if l.PayloadReason == policy.AlreadyDeadLetter {
		state = event.LetterExisting
	}
	if l.Lost {
		state = event.LetterLost
	}
	b.short(`{"policy":`, l.Policy)
	b.text(`,"topic":`, l.Topic)
	b.word(`,"state":`, state)
	b.short(`,"payload":`, l.Payload)
	if l.PayloadReason != "" && state != event.LetterExisting {
		b.short(`,"payload_reason":`, l.PayloadReason)
	}
	if count > 0 {
		b.int(`,"delivery_count":`, int64(count))
	}
	b.raw(`,"ranges":[`)
}
