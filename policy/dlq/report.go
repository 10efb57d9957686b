package dlq

import (
	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// durable reports whether the item has a dead letter that survives a crash.
func (it *item) durable() bool { return it.fate == produced || it.fate == spooled }

// isAlreadyDeadLetter reports whether the item was skipped because its record is itself a dead letter.
func (it *item) isAlreadyDeadLetter() bool {
	return it.fate == skipped && it.missing == policy.AlreadyDeadLetter
}

// deadLetter describes the dead letter of an item for the audit log.
func (it *item) deadLetter(topic codec.UUID, partition int32) policy.DeadLetter {
	payload := letter.Full
	reason := ""
	if it.missing == string(letter.Omitted) {
		payload = letter.Omitted
	} else if it.isAlreadyDeadLetter() {
		reason = policy.AlreadyDeadLetter
	} else if it.missing != "" {
		payload = letter.Unavailable
		reason = it.missing
	}
	return policy.DeadLetter{TopicID: topic, Partition: partition, First: it.offset, Last: it.last(), Topic: it.topic, Spooled: it.fate == spooled,
		Payload: string(payload), PayloadReason: reason}
}

// appendDeadLetter appends l, or extends the last range if l continues it.
func appendDeadLetter(all []policy.DeadLetter, l policy.DeadLetter) []policy.DeadLetter {
	if n := len(all) - 1; n >= 0 {
		before := l
		before.First, before.Last = all[n].First, l.First-1
		if before == all[n] {
			all[n].Last = l.Last
			return all
		}
	}
	return append(all, l)
}

// report notifies the program of a dead letter that no verdict names.
func (p *Policy) report(it *item, l *letter.Letter) {
	if p.deps.DeadLettered == nil || (!it.durable() && !it.isAlreadyDeadLetter()) {
		return
	}
	r := policy.DeadLetterReport{DeadLetter: it.deadLetter(l.TopicID, l.Partition), Group: l.Group, Member: l.Member, SourceTopic: l.Topic,
		DeliveryCount: l.DeliveryCount}
	r.Policy = p.name
	p.deps.DeadLettered(r)
}

// deliveredFromSpool handles a dead letter that has reached its topic. stripped says that it lost its payload there.
func (p *Policy) deliveredFromSpool(r *letter.Record, stripped bool) {
	p.checkTopic(r)
	p.stored(r)
	// Its request may have timed out before the disk write finished, so nothing may know of it yet.
	i, _ := letter.Read(r.Headers)
	it := &item{offset: i.Offset, fate: produced, topic: r.Topic}
	_, it.missing = payloadOf(r)
	at := sharePartition{i.Group, policy.PartitionID{Topic: i.TopicID, Index: i.Partition}}
	if !p.written.within(at, i.Offset, i.Offset)[0].Value.exists { // otherwise a retry may be expected
		p.written.set(at, it, writtenLetter{exists: true})
	}
	if stripped {
		p.report(it, &letter.Letter{Group: i.Group, Member: i.Member, Topic: i.Topic, TopicID: i.TopicID, Partition: i.Partition, DeliveryCount: i.DeliveryCount})
	}
}

// leftSpool notifies the program of dead letters that have reached their topic, or are lost.
func (p *Policy) leftSpool(r policy.DeadLetterReport) {
	if r.Lost { // a retry must write them again; their loss has a counter of its own
		at := sharePartition{r.Group, policy.PartitionID{Topic: r.TopicID, Index: r.Partition}}
		p.written.set(at, &item{offset: r.First, more: r.Last - r.First}, writtenLetter{exists: true})
	}
	if p.deps.DeadLettered != nil {
		r.Policy = p.name
		p.deps.DeadLettered(r)
	}
}
