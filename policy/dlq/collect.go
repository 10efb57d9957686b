package dlq

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"sort"
	"strconv"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/groups"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// partitionItems is what a request wants to dead-letter from one partition.
type partitionItems struct {
	partition         *policy.Partition
	items             []*deadLetterItem
	notHeld           []policy.Range // rejected offsets without a known delivery
	tooManyOffsets    bool           // more offsets than a broker delivers; nothing in this partition is dead-lettered
	exceedsMaxLetters bool           // with this partition, the request needs more than max_letters
}

// mayNeedDeadLetter reports whether a request contains anything that may need a dead letter. It must be cheap, because
// it is called for every request, and few requests reject anything.
func (c *Config) mayNeedDeadLetter(req *policy.Request) bool {
	for i := range req.Partitions {
		p := &req.Partitions[i]
		for _, ackRange := range p.Ranges {
			switch {
			case ackRange.Type == policy.Reject && c.OnReject:
				return true
			case ackRange.Type == policy.Release && (c.OnReleaseAtLimit || len(p.Changed) > 0):
				// no broker has a delivery limit below 2
				if slices.ContainsFunc(p.Acquired, func(a policy.Acquisition) bool { return a.DeliveryCount > 1 }) {
					return true
				}
			}
		}
	}

	return false
}

// collectItems lists the offsets to dead-letter, with one item for each range.
func (c *Config) collectItems(req *policy.Request, group groups.Settings) []partitionItems {
	var partitions []partitionItems
	remaining := int64(c.MaxLetters)
	for i := range req.Partitions {
		p := partitionItems{partition: &req.Partitions[i]}
		p.notHeld = c.rejectsWithoutDelivery(p.partition)
		ranges := c.rangesToDeadLetter(p.partition, group)
		n := countOffsets(ranges)
		p.exceedsMaxLetters = n > remaining
		remaining = max(remaining-n, 0)

		p.tooManyOffsets = n > math.MaxInt32
		if !p.tooManyOffsets {
			p.items = newItems(ranges)
		}
		if p.tooManyOffsets || len(p.items)+len(p.notHeld) > 0 {
			partitions = append(partitions, p)
		}
	}

	return partitions
}

// omitBrokerDLQPartitions removes the partitions whose dead letters the broker writes itself.
func (p *Policy) omitBrokerDLQPartitions(partitions []partitionItems, group groups.Settings) []partitionItems {
	kept := partitions[:0]
	for _, partition := range partitions {
		if group.BrokerQueue.WorksForTopic(partition.partition.Topic) {
			p.metrics.stoodDown.Inc()
			continue
		}
		if reason := group.BrokerQueue.ProblemLabel(partition.partition.Topic); reason != "" {
			p.metrics.tookOver.WithLabelValues(reason).Inc()
		}
		kept = append(kept, partition)
	}

	return kept
}

// deliveryRange is a range of offsets to dead-letter, from one delivery.
type deliveryRange struct {
	policy.Acquisition
	ackType       int8
	clientAckType int8 // the type before earlier policies changed it
}

// rangesToDeadLetter returns what to dead-letter in a partition. The ranges may have any length, and are not expanded.
func (c *Config) rangesToDeadLetter(p *policy.Partition, group groups.Settings) []deliveryRange {
	return slices.DeleteFunc(c.rangesToDeadLetterIfLastDelivery(p), func(r deliveryRange) bool {
		return (r.ackType == policy.Release && int(r.DeliveryCount) < group.Limit) ||
			alreadyHasDeadLetter(r.Acquisition, group.Limit)
	})
}

// rangesToDeadLetterIfLastDelivery returns the deliveries that need a dead letter if they are the last. A Reject that
// an earlier policy has made a Release is among them, because that policy may be wrong about the limit.
func (c *Config) rangesToDeadLetterIfLastDelivery(p *policy.Partition) (ranges []deliveryRange) {
	for _, ackRange := range p.Ranges {
		if ackRange.Type != policy.Reject && ackRange.Type != policy.Release {
			continue
		}
		for _, a := range clipAcquisitions(p.Acquired, ackRange) {
			ranges = appendSplitByOriginalType(ranges, deliveryRange{
				Acquisition:   a,
				ackType:       ackRange.Type,
				clientAckType: ackRange.Type,
			}, p.Changed)
		}
	}

	return slices.DeleteFunc(ranges, func(r deliveryRange) bool {
		rejected := r.ackType == policy.Reject || r.clientAckType == policy.Reject
		wantsReject := rejected && c.OnReject
		wantsRelease := r.ackType == policy.Release && c.OnReleaseAtLimit
		return !wantsReject && !wantsRelease
	})
}

// appendSplitByOriginalType appends a range, split where earlier policies have changed it.
func appendSplitByOriginalType(ranges []deliveryRange, rest deliveryRange, changed []policy.Piece) []deliveryRange {
	from := sort.Search(len(changed), func(i int) bool { return changed[i].Last >= rest.First })
	for _, piece := range changed[from:] {
		if piece.First > rest.Last {
			break
		}
		if piece.First > rest.First {
			before := rest
			before.Last = piece.First - 1
			ranges = append(ranges, before)
			rest.First = piece.First
		}

		inside := rest
		inside.Last = min(rest.Last, piece.Last)
		inside.clientAckType = piece.Asked

		ranges = append(ranges, inside)
		if inside.Last == rest.Last {
			return ranges
		}
		rest.First = inside.Last + 1
	}

	return append(ranges, rest)
}

// alreadyHasDeadLetter reports whether an earlier request that needed a dead letter was forwarded. So the dead letter
// exists, unless on_failure or the breaker has let that request pass without one, which was counted then. Brokers
// refuse requests for many reasons, and without this check each repetition would produce another dead letter.
func alreadyHasDeadLetter(a policy.Acquisition, limit int) bool {
	return a.Forwarded == policy.Reject || (a.Forwarded == policy.Release && int(a.DeliveryCount) >= limit)
}

// rejectsWithoutDelivery returns the rejected offsets of a partition that have no known delivery.
func (c *Config) rejectsWithoutDelivery(p *policy.Partition) []policy.Range {
	var undelivered []policy.Range
	for _, ackRange := range p.Ranges {
		if ackRange.Type != policy.Reject || !c.OnReject {
			continue
		}

		next := ackRange.First
		reachedEnd := false
		for _, a := range clipAcquisitions(p.Acquired, ackRange) {
			if a.First > next {
				undelivered = append(undelivered, policy.Range{First: next, Last: a.First - 1, Type: ackRange.Type})
			}
			reachedEnd = a.Last == ackRange.Last
			if reachedEnd { // prevents an overflow: last may be the highest offset
				break
			}
			next = a.Last + 1
		}

		if !reachedEnd {
			undelivered = append(undelivered, policy.Range{First: next, Last: ackRange.Last, Type: ackRange.Type})
		}
	}

	return undelivered
}

// clipAcquisitions returns the parts of the deliveries that lie in a range.
func clipAcquisitions(acquired []policy.Acquisition, ackRange policy.Range) []policy.Acquisition {
	var clipped []policy.Acquisition
	from := sort.Search(len(acquired), func(i int) bool { return acquired[i].Last >= ackRange.First })
	for _, a := range acquired[from:] {
		if a.First > ackRange.Last {
			break
		}
		a.First = max(a.First, ackRange.First)
		a.Last = min(a.Last, ackRange.Last)
		clipped = append(clipped, a)
	}
	return clipped
}

// countOffsets returns the number of offsets in the ranges, at most math.MaxInt64.
func countOffsets(ranges []deliveryRange) (n int64) {
	for _, r := range ranges {
		length := uint64(r.Last) - uint64(r.First) + 1
		if length == 0 || length > uint64(math.MaxInt64-n) {
			return math.MaxInt64
		}
		n += int64(length)
	}
	return n
}

// newItems returns an item for each range.
func newItems(ranges []deliveryRange) []*deadLetterItem {
	list := make([]*deadLetterItem, len(ranges))
	for i, r := range ranges {
		list[i] = newItem(r)
	}

	return list
}

func newItem(r deliveryRange) *deadLetterItem {
	return &deadLetterItem{
		offset:        r.First,
		extraOffsets:  r.Last - r.First,
		ackType:       r.ackType,
		renewing:      r.clientAckType == policy.Renew,
		deliveryCount: r.DeliveryCount,
		lockExpiresAt: r.LockUntil,
		acquiredAt:    r.Acquired,
	}
}

// newLetter creates the dead letter for an item. Its payload is added later. So is the name of its topic, if the proxy
// has not seen it.
func (w *writeJob) newLetter(p *policy.Partition, it *deadLetterItem) *letter.Letter {
	req := w.request
	deadLetter := &letter.Letter{
		Group:         string(req.GroupID),
		Member:        string(req.MemberID),
		ClientID:      string(req.ClientID),
		Principal:     req.Principal.Name,
		Topic:         p.Topic,
		TopicID:       p.TopicID,
		Partition:     p.Index,
		Offset:        it.offset,
		DeliveryCount: it.deliveryCount,
		Reason:        letter.ClientReject,
		Message:       letter.MessageRejected,
		API:           apiNames[req.Carrier],
		AuditRef:      formatAuditRef(req),
		Time:          w.startedAt,
	}

	if it.ackType == policy.Release {
		deadLetter.Reason = letter.ReleaseAtLimit
		deadLetter.Message = letter.MessageAtLimit
		deadLetter.LimitUnknown = !w.group.LimitIsKnown && int(it.deliveryCount) >= w.group.Limit
	}

	at := sort.Search(len(p.Changed), func(i int) bool { return p.Changed[i].Last >= it.offset })
	if at < len(p.Changed) && p.Changed[at].First <= it.offset {
		change := &p.Changed[at]
		deadLetter.Reason = letter.ByPolicy
		deadLetter.Message = fmt.Sprintf("Policy %s: %.*s",
			change.Policy, maxReasonBytes, cmp.Or(change.Reason, "it gave no reason"))
	}
	return deadLetter
}

// transactions have no dead letters
var apiNames = [...]string{policy.ShareFetch: "ShareFetch", policy.ShareAcknowledge: "ShareAcknowledge"}

// formatAuditRef returns the reference to the audit log: connection and correlation id.
func formatAuditRef(req *policy.Request) string {
	if req.Conn == nil {
		return ""
	}
	return req.Conn.ID + "/" + strconv.Itoa(int(req.CorrelationID))
}
