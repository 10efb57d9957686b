package truth

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/internal/inspect/story"
)

// check returns a record's state according to the log, and what is wrong with it; "": nothing.
func check(told *story.Story, at place, s *seen) (state story.State, wrong string) {
	_, came := s.came[at]
	switch {
	case told != nil:
		return told.State, cmp.Or(checkDeliveries(told, at, s), checkState(told, at, s), checkLedgers(told, at, s), checkLetter(told, at, s))
	case len(s.got[at]) > 0:
		return "", "the log does not know it, and a member got it"
	case !came && !s.absent[at]:
		return "", "the log does not know it, and it is settled"
	}
	return "", ""
}

// checkDeliveries compares the history with the members' ledgers.
func checkDeliveries(told *story.Story, at place, s *seen) string {
	for i, d := range told.Deliveries[:len(told.Deliveries)-1] {
		if next := told.Deliveries[i+1]; d.State.Settled() && d.Count > 0 && next.Count > d.Count && !s.wasReset(at) {
			return fmt.Sprintf("was %s as delivery %d, and came again as %d", d.State, d.Count, next.Count)
		}
	}
	for _, d := range s.got[at] {
		if len(told.Gaps) == 0 && !slices.ContainsFunc(told.Deliveries, func(by *story.Delivery) bool { return by.To.Client() == d.client && by.Count == d.count }) {
			return fmt.Sprintf("%s got it as delivery %d, and the log does not know", d.client, d.count)
		}
	}
	return ""
}

// checkState compares the state with what the brokers still deliver.
func checkState(told *story.Story, at place, s *seen) string {
	_, came := s.came[at]
	switch state := told.State; {
	case state == story.Unknown:
		if why(told, at, s) == "" {
			return "unknown without a reason"
		}
	case state == story.Acquired:
		return "nobody holds it any more"
	case state == story.NoRecord && !s.absent[at]:
		return "no record, and the topic has one"
	case s.markers[at] && state != story.NoRecord:
		return fmt.Sprintf("%s, and it is a transaction marker", state)
	case state.Settled() && came:
		return fmt.Sprintf("%s, and came again as delivery %d", state, s.came[at])
	case state.Settled() || s.absent[at]: // no proxy sees that a waiting record is deleted
	case at.offset < s.starts[at.partition]:
		return fmt.Sprintf("%s, and the group's offsets have passed it", state)
	case !came:
		return fmt.Sprintf("%s, and did not come again", state)
	}
	return ""
}

// checkLedgers checks how a record was settled, which brokers do not tell: it must be what a member did with the
// last delivery.
func checkLedgers(told *story.Story, at place, s *seen) string {
	if !told.State.Settled() || told.State == story.NoRecord {
		return ""
	}
	if told.ByClock && s.closeToReset(at) { // the state must be right, but either of two like deliveries may be named last
		for _, d := range told.Deliveries {
			if d.State == told.Last.State && checkLast(told, d, at, s) == "" {
				return ""
			}
		}
	}
	return checkLast(told, told.Last, at, s)
}

// checkLast checks that this delivery has settled the record.
func checkLast(told *story.Story, last *story.Delivery, at place, s *seen) string {
	got := slices.DeleteFunc(slices.Clone(s.got[at]), func(d delivery) bool { return s.wasReset(at) && !s.absent[at] && d.at.Before(s.resetAt) })
	kind := map[story.State]string{story.Accepted: "accept", story.Rejected: "reject"}[last.State]
	mayBeLater := func(d delivery) bool { return d.count > last.Count && !isFromFormerLeader(d, told, last) }
	switch {
	case last.Count > 0 && !s.absent[at] && slices.ContainsFunc(got, mayBeLater):
		return fmt.Sprintf("%s as delivery %d, and a member got a later one", told.State, last.Count)
	case (told.State == story.Accepted) != (kind == "accept"), kind == "" && last.Count < s.limit:
		return fmt.Sprintf("%s, but delivery %d of %d ended as %s", told.State, last.Count, s.limit, last.State)
	case kind != "" && !slices.ContainsFunc(got, func(d delivery) bool { return d.client == last.To.Client() && d.kind == kind }):
		return fmt.Sprintf("%s, and %s did not %s it", told.State, last.To.Client(), kind)
	}
	return ""
}

// isFromFormerLeader reports whether a former leader made a delivery before last, and nothing settled it. A leader counts
// on after an expired lock, even if it cannot store that, so the count of the new leader can be lower.
func isFromFormerLeader(got delivery, told *story.Story, last *story.Delivery) bool {
	if last.At.Sub(got.at) <= story.MaxSkew {
		return false
	}

	return slices.ContainsFunc(told.Deliveries, func(d *story.Delivery) bool {
		isSame := d.To.Client() == got.client && d.Count == got.count
		lostLeader := slices.ContainsFunc(d.Steps, func(step story.Step) bool {
			return step.Event.Lease.Reason == "leader_changed" || step.Event.Lease.Reason == "broker_closed"
		})
		broker, lastBroker := d.To.Target.BrokerID, last.To.Target.BrokerID
		hasOtherBroker := broker != nil && lastBroker != nil && *broker != *lastBroker
		return isSame && !d.State.Settled() && (lostLeader || hasOtherBroker)
	})
}

// checkLetter compares the story with the dead-letter topic.
func checkLetter(told *story.Story, at place, s *seen) string {
	switch {
	case told.DeadLetter != nil && told.DeadLetter.State != "spooled" && !s.letters[at]:
		return "it has a dead letter, and the topic has none"
	case (told.State == story.Rejected || told.State == story.Archived) && s.letters[at] && len(told.Gaps) == 0:
		return fmt.Sprintf("%s, and the topic has a dead letter", told.State)
	}
	return ""
}

// mayHaveUsedUpDeliveries reports whether the fetches without a response since a delivery can reach the delivery limit
// at one broker. A proxy that did not know the limit must allow for the lowest that fits the delivery counts.
func (s *seen) mayHaveUsedUpDeliveries(last *story.Delivery) bool {
	const minDeliveryLimit = 2
	since := last.To.At().Add(-story.MaxSkew)
	lowestLimit := max(minDeliveryLimit, s.highestCount)
	limit := s.limit
	byBroker := map[int32]int{}
	fetches := 0
	for _, c := range s.unanswered {
		if c.To.After(since) {
			byBroker[c.Fetches.BrokerID] += int(c.Fetches.Count)
			fetches = max(fetches, byBroker[c.Fetches.BrokerID])
			limit = min(limit, cmp.Or(c.Fetches.DeliveryLimit, lowestLimit))
		}
	}
	return fetches > 0 && last.Count+fetches >= limit
}

// why returns the cause of an unknown state, as lines or ledgers show it; "": they have none.
func why(s *story.Story, at place, facts *seen) string {
	if s.Cause == story.AmbiguousOrder && facts.closeToReset(at) {
		return "a reset closer than the clocks agree"
	}
	for _, step := range slices.Backward(s.Last.Steps) {
		switch e, v := step.Event, step.Event.Verdict; {
		case v.State == "unknown":
			return v.Reason
		case v.State == "refused" && v.MayBeApplied():
			return v.ErrorName
		case v.State == "accepted" && (slices.Contains(e.Anomalies, "late_ack") || slices.Contains(e.Anomalies, "ack_not_held")):
			return "no error for a late acknowledgement"
		case e.Type == "share.presumed_archived" && e.Lease.Reason == "broker_closed":
			return "the broker ended during the last delivery"
		case s.Cause == story.LeaderChanged && e.Lease.Reason == "leader_changed":
			return "the leader changed during the last delivery"
		}
	}
	if s.Cause == story.UnansweredFetch && facts.mayHaveUsedUpDeliveries(s.Last) {
		return "later fetches had no response"
	}
	for _, l := range s.Gaps {
		if strings.Contains(l.What, "killed") {
			return l.What
		}
	}
	return ""
}
