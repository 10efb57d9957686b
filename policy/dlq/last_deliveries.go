package dlq

import (
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// If the proxy is killed, the broker archives the records that are on their last delivery. So these deliveries are
// candidates from their start, and the next process finds them in the file of the candidates.

const (
	// heldGrace is how long a delivery stays a candidate after its lock, in case its end is not reported.
	heldGrace = 30 * time.Second
	// settledTime is by how much the report of a delivery can follow the report of its acknowledgement.
	settledTime = 5 * time.Second
)

var _ policy.IntentObserver = (*Policy)(nil)

// newDeliveredRange describes a delivery for the dead letters that it needs if it ends with the proxy.
func (p *Policy) newDeliveredRange(d *policy.Delivery, a *policy.Acquisition) archivedRange {
	delivered := archivedRange{
		lastOffset:     a.Last,
		acquiredAt:     a.Acquired,
		recordsExisted: a.Dense,
		firstLetter: letter.Letter{
			Group:         d.Group,
			Member:        d.Member,
			Topic:         d.Topic,
			TopicID:       d.TopicID,
			Partition:     d.Partition,
			Offset:        a.First,
			DeliveryCount: a.DeliveryCount,
			Reason:        letter.LockExpiredAtLimit,
			Cause:         causeEndNotLogged,
			Message:       messageEndNotLogged,
			Time:          p.deps.Now(),
		},
	}

	if d.Client != nil {
		delivered.firstLetter.ClientID = d.Client.ClientID
		delivered.firstLetter.Principal = d.Client.Principal.Name
	}
	return delivered
}

// trackRedelivery makes a delivery a candidate if it may be the last. Any delivery proves that the one before was not.
func (p *Policy) trackRedelivery(d *policy.Delivery) {
	group := p.groups.Peek(d.Group)
	for i := range d.Acquired {
		a := &d.Acquired[i]
		if a.DeliveryCount < policy.MinDeliveryLimit {
			continue
		}

		held := candidate{archivedRange: p.newDeliveredRange(d, a)}
		held.dueAt = held.firstLetter.Time.Add(lockDuration(a, group.Lock) + heldGrace)
		if p.config.Infer && group.MayBeLast(a.DeliveryCount) {
			p.addCandidate(new(held))
		} else if !group.LimitIsKnown {
			p.candidates.remove(held.sharePartition(), a.First, a.Last, held.replaces)
		}
	}
}

func lockDuration(a *policy.Acquisition, groupLock time.Duration) time.Duration {
	return max(groupLock, time.Until(a.LockUntil))
}

// Intend implements policy.IntentObserver. A delivery stops being a candidate as its acknowledgement is forwarded,
// because the response to a fetch can take seconds. It never fails.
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

			next := &candidate{archivedRange: p.newDeliveredRange(&delivery, &a), state: candidateSettled}
			next.dueAt = next.firstLetter.Time.Add(settledTime)
			if piece.Forwarded == policy.Renew {
				next.state = candidateHeld
				next.dueAt = next.firstLetter.Time.Add(lockDuration(&a, group.Lock) + heldGrace)
			}
			p.addCandidate(next)
		}
	}
}

// isRedelivery reports whether a delivery can be the last under any limit.
func isRedelivery(a policy.Acquisition) bool { return a.DeliveryCount >= policy.MinDeliveryLimit }

func isHeld(c *candidate) bool { return c.state == candidateHeld }
