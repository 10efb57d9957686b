package line

import (
	"time"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/event"
	"github.com/ackproxy/ackproxy/policy/audit/internal/join"
	"github.com/ackproxy/ackproxy/policy/audit/internal/record"
	"github.com/ackproxy/ackproxy/policy/audit/internal/tally"
)

// Limits of the field "dead_letters", in bytes.
const (
	maxDeadLetterBytesInAck  = 1024 // the rest goes to share.dead_letter events
	maxDeadLetterBytesInLine = 4096
)

// writeDeadLetterReport writes the event for dead letters that no verdict names.
func (f *Formatter) writeDeadLetterReport() {
	report := &f.record.DeadLetter
	target := record.Target{Topic: report.TopicID, Partition: report.Partition}
	name := join.TopicName(f.record, report.TopicID, f.lookup)
	f.writeDeadLetterEvents(target, name, []policy.DeadLetter{report.DeadLetter}, report.DeliveryCount,
		report.At.Wall())
}

// preformatDeadLettersField formats the field "dead_letters" for the share.ack of a partition, and returns the dead
// letters that do not fit. An empty list says that the request's dead letters are for other partitions.
func (f *Formatter) preformatDeadLettersField(target record.Target) (overflow []policy.DeadLetter) {
	f.deadLettersField.truncate(0)
	d := f.record.Exchange.Decision
	if d == nil || len(d.DeadLetters) == 0 {
		return nil
	}

	var inPartition []policy.DeadLetter
	for _, letter := range d.DeadLetters {
		if letter.TopicID != target.Topic || letter.Partition != target.Partition {
			continue
		}
		if last := len(inPartition) - 1; last >= 0 && inPartition[last].Last+1 == letter.First &&
			equalExceptOffsets(inPartition[last], letter) {
			inPartition[last].Last = letter.Last
		} else {
			inPartition = append(inPartition, letter)
		}
	}

	return f.deadLettersField.writeDeadLettersThatFit(inPartition, 0, maxDeadLetterBytesInAck)
}

// writeDeadLetterEvents writes as many share.dead_letter events as the dead letters need.
func (f *Formatter) writeDeadLetterEvents(
	target record.Target,
	topicName string,
	letters []policy.DeadLetter,
	deliveryCount int16,
	at time.Time,
) {
	for len(letters) > 0 {
		f.beginEvent(tally.DeadLetter, at, f.record.Actor.Group)
		f.beginLine(tally.DeadLetter, 1, 1)
		f.writeEventTime(at)
		f.writeProxyActorTarget(&f.out, &target, topicName)
		letters = f.out.writeDeadLettersThatFit(letters, deliveryCount, maxDeadLetterBytesInLine)
		f.endLine()
	}
}

// equalExceptOffsets reports whether two ranges differ only in their offsets.
func equalExceptOffsets(a, b policy.DeadLetter) bool {
	a.First = b.First
	a.Last = b.Last
	return a == b
}

// writeDeadLettersThatFit appends the field "dead_letters" with as many dead letters as fit in maxBytes, and returns
// the rest.
func (b *jsonBuffer) writeDeadLettersThatFit(
	letters []policy.DeadLetter,
	deliveryCount int16,
	maxBytes int,
) []policy.DeadLetter {
	end := b.len() + maxBytes
	b.writeRaw(`,"dead_letters":[`)
	n := 0
	for ; n < len(letters); n++ {
		before := b.len()
		switch {
		case n == 0:
			b.beginDeadLetterElement(&letters[n], deliveryCount)
		case equalExceptOffsets(letters[n-1], letters[n]):
			b.writeRaw(",")
		default:
			b.writeRaw("]},")
			b.beginDeadLetterElement(&letters[n], deliveryCount)
		}

		b.writeOffset(`{"first":`, letters[n].First)
		b.writeOffset(`,"last":`, letters[n].Last)
		b.writeRaw("}")

		if b.len() > end {
			b.truncate(before)
			break
		}
	}

	if n > 0 {
		b.writeRaw("]}")
	}

	b.writeRaw("]")
	return letters[n:]
}

// beginDeadLetterElement starts an element of "dead_letters", up to its ranges.
func (b *jsonBuffer) beginDeadLetterElement(l *policy.DeadLetter, deliveryCount int16) {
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

	b.writeShortString(`{"policy":`, l.Policy)
	b.writeString(`,"topic":`, l.Topic)
	b.writeUnescapedString(`,"state":`, state)
	b.writeShortString(`,"payload":`, l.Payload)

	if l.PayloadReason == policy.FailedRound {
		b.writeRaw(`,"failed_round":true`)
	} else if l.PayloadReason != "" && state != event.LetterExisting {
		b.writeShortString(`,"payload_reason":`, l.PayloadReason)
	}
	if deliveryCount > 0 {
		b.writeInt(`,"delivery_count":`, int64(deliveryCount))
	}
	b.writeRaw(`,"ranges":[`)
}
