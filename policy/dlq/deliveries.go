package dlq

import (
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/owed"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// If the proxy is killed, the broker archives the records that are on their last delivery. So these deliveries are in
// the table of owed letters from their start, and the next process finds them in its file.

const (
	// heldGrace is how long a delivery stays in the table after its lock, in case its end is not reported.
	heldGrace = 30 * time.Second
	// settledTime is by how much the report of a delivery can follow the report of its acknowledgement.
	settledTime = 5 * time.Second
)

var _ policy.IntentObserver = (*Policy)(nil)

// txnMarker is a transaction marker in a delivery that may be the last. When its lease lapses, the proxy may no longer
// have the batches, and there may be no source to query.
type txnMarker struct {
	topic     codec.UUID
	partition int32
	offset    int64
}

const maxCachedMarkers = 10_000

// Delivered starts to read the settings of the group, so that its delivery limit is known when a last delivery
// lapses. It returns at once.
func (p *Policy) Delivered(d *policy.Delivery) {
	p.groups.Prefetch(d.Group)
	p.inspectTopicFor(d)
	if !slices.ContainsFunc(d.Acquired, isRedelivery) {
		return
	}

	for _, offset := range d.Markers {
		p.markers.Add(txnMarker{topic: d.TopicID, partition: d.Partition, offset: offset}, struct{}{})
	}
	p.groups.Learn(d)
	p.trackRedelivery(d)
}

// trackRedelivery keeps a delivery that may be the last. Any delivery proves that the one before was not.
func (p *Policy) trackRedelivery(d *policy.Delivery) {
	group := p.groups.Peek(d.Group)
	for i := range d.Acquired {
		a := &d.Acquired[i]
		switch {
		case !isRedelivery(*a):
		case p.config.Infer && group.MayBeLast(a.DeliveryCount):
			delivery := p.newDeliveryEntry(d, a)
			p.report(a.First, a.Last, delivery.Waiting(owed.Held, p.heldUntil(a, group.Lock), &group))
		case !group.LimitIsKnown, p.hasRetries:
			delivery := p.newDeliveryEntry(d, a)
			p.owed.Apply(delivery.Partition(), a.First, a.Last, owed.Redelivered{Delivery: delivery})
		}
	}
}

func (p *Policy) heldUntil(a *policy.Acquisition, groupLock time.Duration) time.Time {
	return p.deps.Now().Add(max(groupLock, time.Until(a.LockUntil)) + heldGrace)
}

// newDeliveryEntry describes a delivery for the dead letters that it needs if it ends with the proxy.
func (p *Policy) newDeliveryEntry(d *policy.Delivery, a *policy.Acquisition) *owed.Entry {
	delivery := &owed.Entry{
		AcquiredAt: a.Acquired,
		IsDense:    a.Dense,
		Letter: letter.Letter{
			Group:         d.Group,
			Member:        d.Member,
			Topic:         d.Topic,
			TopicID:       d.TopicID,
			Partition:     d.Partition,
			DeliveryCount: a.DeliveryCount,
			Reason:        letter.LockExpiredAtLimit,
			Cause:         letter.CauseEndNotLogged,
			Message:       messageEndNotLogged,
			Time:          p.deps.Now(),
		},
	}

	if d.Client != nil {
		delivery.Letter.ClientID = d.Client.ClientID
		delivery.Letter.Principal = d.Client.Principal.Name
	}
	return delivery
}

// Lapsed handles leases that ended without an acknowledgement. It returns at once. If the program does not call it, the
// policy neither counts nor dead-letters records that are lost this way.
func (p *Policy) Lapsed(l *policy.Lapse) {
	if !slices.ContainsFunc(l.Acquired, isRedelivery) {
		return
	}

	comesAgain := l.Why == policy.Redelivered || (l.Why == policy.LeaderChanged && !l.NewLeaderUnseen)
	// A broker that restarts, or a new leader, can deliver records again even after their last delivery.
	mayComeAgain := l.Why == policy.BrokerClosed || l.Why == policy.LeaderChanged
	needsNoDeadLetter := comesAgain || (mayComeAgain && !p.config.Infer && p.mayHaveRetried == nil)

	ifGivenUp := owed.Count
	if mayComeAgain && !p.config.Infer {
		ifGivenUp = owed.ComesAgain
	} else if l.Why == policy.LockExpired && l.Client != nil {
		ifGivenUp = owed.CountAfterLateAck
	}

	p.groups.Learn(&l.Delivery)
	group := p.groups.Current(l.Group)
	for _, a := range l.Acquired {
		lapsed := p.newDeliveryEntry(&l.Delivery, &a)
		lapsed.Letter.Cause, lapsed.Letter.Message = describeLapse(l)
		lapsed.Records = l.Records
		lapsed.IfGivenUp = ifGivenUp

		switch {
		case needsNoDeadLetter, !isRedelivery(a), alreadyHasDeadLetter(a, group.Limit):
		case l.Why == policy.LeaderChanged && a.Forwarded == policy.Accept: // it was processed, and nearly always comes again
		case int(a.DeliveryCount) >= group.Limit && (group.FromBroker || !group.Readable):
			// otherwise the true limit is about to be known
			p.report(a.First, a.Last, lapsed.Archived(&group))
		case a.Forwarded != policy.Release && ifGivenUp != owed.ComesAgain: // a Release has been checked already
			p.reportFailure(a.First, a.Last, lapsed, &group)
		}

		p.owed.Apply(lapsed.Partition(), a.First, a.Last, owed.Lapsed{Delivery: lapsed})
	}
}

// Intend implements policy.IntentObserver. A delivery is settled as its acknowledgement is forwarded, because the
// response to a fetch can take seconds. It never fails.
func (p *Policy) Intend(o *policy.Outcome) error {
	p.trackAcknowledgements(o)
	return nil
}

// trackAcknowledgements settles or renews the last deliveries that a request acknowledges.
func (p *Policy) trackAcknowledgements(o *policy.Outcome) {
	isForwarded := o.Decision != nil && o.Decision.Close != policy.CloseBefore
	if !p.config.Infer || !p.seesDeliveries() || !isForwarded {
		return
	}

	for i := range o.Request.Held {
		held := &o.Request.Held[i]
		if !slices.ContainsFunc(held.Acquired, isRedelivery) {
			continue
		}
		at := slices.IndexFunc(o.Decision.Partitions, func(d policy.Decided) bool {
			return d.TopicID == held.TopicID && d.Index == held.Partition
		})
		if at >= 0 {
			p.trackAcknowledgedPartition(&o.Request, held, &o.Decision.Partitions[at])
		}
	}
}

func (p *Policy) trackAcknowledgedPartition(req *policy.Request, held *policy.Held, decided *policy.Decided) {
	group := p.groups.Peek(string(req.GroupID))
	if !slices.ContainsFunc(held.Acquired, func(a policy.Acquisition) bool { return group.MayBeLast(a.DeliveryCount) }) {
		return
	}

	delivery := policy.Delivery{
		Group:     group.Name,
		Member:    string(req.MemberID),
		TopicID:   held.TopicID,
		Topic:     decided.Topic,
		Partition: held.Partition,
		Client:    &policy.Client{Principal: req.Principal, ClientID: string(req.ClientID)},
	}

	for _, piece := range decided.Pieces {
		if piece.Withheld {
			continue
		}
		for _, a := range clipAcquisitions(held.Acquired, policy.Range{First: piece.First, Last: piece.Last}) {
			if !group.MayBeLast(a.DeliveryCount) {
				continue
			}

			state, until := owed.Settled, p.deps.Now().Add(settledTime)
			if piece.Forwarded == policy.Renew {
				state, until = owed.Held, p.heldUntil(&a, group.Lock)
			}
			p.report(a.First, a.Last, p.newDeliveryEntry(&delivery, &a).Waiting(state, until, &group))
		}
	}
}

// isRedelivery reports whether a delivery can be the last under any limit.
func isRedelivery(a policy.Acquisition) bool { return a.DeliveryCount >= policy.MinDeliveryLimit }
