package dlq

import (
	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/owed"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// isDurable reports whether the item has a dead letter that survives a crash.
func (it *deadLetterItem) isDurable() bool {
	return it.state == stateProduced || it.state == stateSpooled
}

// isAlreadyDeadLetter reports whether the item was skipped because its record is itself a dead letter.
func (it *deadLetterItem) isAlreadyDeadLetter() bool {
	return it.state == stateSkipped && it.noPayloadReason == policy.AlreadyDeadLetter
}

// describeDeadLetter describes the dead letter of an item for the audit log.
func (it *deadLetterItem) describeDeadLetter(topic codec.UUID, partition int32) policy.DeadLetter {
	payload := letter.Full
	reason := ""
	if it.noPayloadReason == string(letter.Omitted) {
		payload = letter.Omitted
	} else if it.isAlreadyDeadLetter() {
		reason = policy.AlreadyDeadLetter
	} else if it.noPayloadReason != "" {
		payload = letter.Unavailable
		reason = it.noPayloadReason
	} else if it.isFailedRound {
		reason = policy.FailedRound
	}

	return policy.DeadLetter{
		TopicID:       topic,
		Partition:     partition,
		First:         it.offset,
		Last:          it.lastOffset(),
		Topic:         it.topic,
		Spooled:       it.state == stateSpooled,
		Payload:       string(payload),
		PayloadReason: reason,
	}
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

// reportDeadLetter notifies the program of a dead letter that no verdict names.
func (p *Policy) reportDeadLetter(it *deadLetterItem, deadLetter *letter.Letter) {
	if !it.isDurable() && !it.isAlreadyDeadLetter() {
		return
	}

	r := policy.DeadLetterReport{
		DeadLetter:    it.describeDeadLetter(deadLetter.TopicID, deadLetter.Partition),
		Group:         deadLetter.Group,
		Member:        deadLetter.Member,
		SourceTopic:   deadLetter.Topic,
		DeliveryCount: deadLetter.DeliveryCount,
	}

	r.Policy = p.name
	p.deps.DeadLettered(r)
}

// onDeliveredFromSpool handles a dead letter that has reached its topic, perhaps without its payload.
func (p *Policy) onDeliveredFromSpool(r *letter.Record, payloadStripped bool) {
	p.countProducedLetter(r)

	// Its request may have timed out before the disk write finished, so nothing may know of it yet.
	info, _ := letter.Read(r.Headers)
	it := &deadLetterItem{offset: info.Offset, state: stateProduced, topic: r.Topic}
	_, it.noPayloadReason = readPayloadHeaders(r)

	partition := owed.Partition{
		Group:       info.Group,
		PartitionID: policy.PartitionID{Topic: info.TopicID, Index: info.Partition},
	}

	// otherwise a retry may be expected
	if !p.written.lookupRange(partition, info.Offset, info.Offset)[0].Value.exists {
		p.written.setItemRange(partition, it, writtenLetter{exists: true, deliveryCount: info.DeliveryCount})
	}

	if payloadStripped {
		p.reportDeadLetter(it, &letter.Letter{
			Group:         info.Group,
			Member:        info.Member,
			Topic:         info.Topic,
			TopicID:       info.TopicID,
			Partition:     info.Partition,
			DeliveryCount: info.DeliveryCount,
		})
	}
}

// reportSpoolOutcome notifies the program of dead letters that have reached their topic, or are lost.
func (p *Policy) reportSpoolOutcome(r policy.DeadLetterReport) {
	if r.Lost { // a retry must write them again; their loss has a counter of its own
		partition := owed.Partition{
			Group:       r.Group,
			PartitionID: policy.PartitionID{Topic: r.TopicID, Index: r.Partition},
		}
		p.written.setItemRange(partition, &deadLetterItem{
			offset:       r.First,
			extraOffsets: r.Last - r.First,
		}, writtenLetter{exists: true})
	}

	r.Policy = p.name
	p.deps.DeadLettered(r)
}
