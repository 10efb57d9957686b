package join

import (
	"slices"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/event"
	"github.com/ackproxy/ackproxy/policy/audit/internal/record"
)

// Effect says whether a request can have changed anything.
type Effect uint8

// The effects.
const (
	Possible Effect = iota // also for every request that concerns a known delivery
	IfServed               // it got no answer, so it had no effect only if the broker does not serve the connection
	Impossible
)

// EffectOf returns whether a record's request can have changed anything. joined is nil unless it is an exchange.
func EffectOf(r *record.Record, joined *Result) Effect {
	x := &r.Exchange
	if joined == nil || x.Kind == policy.CoverageGap || x.Kind == policy.GroupRequest {
		return Possible
	}
	if slices.ContainsFunc(x.Held, func(h record.Held) bool { return len(h.Deliveries) > 0 }) {
		return Possible
	}
	if x.Decision != nil && len(x.Decision.DeadLetters) > 0 {
		return Possible
	}
	switch {
	case joined.OnlySettled(): // their delivery was known
		return Possible
	case joined.Verdict.unapplied():
		return Impossible
	case x.Reply.State == policy.Lost && x.Kind == policy.Undecodable: // brokers close the connection at such a frame
		return Impossible
	case x.Reply.State == policy.Lost:
		return IfServed
	case joined.Verdict.State == Accepted && allUnapplied(x, joined):
		return Impossible
	}
	return Possible
}

// allUnapplied reports whether the broker has accepted a request as a whole, and has applied none of its partitions.
func allUnapplied(x *record.Exchange, joined *Result) bool {
	if x.Kind != policy.Acknowledgement || joined.Idle || x.ClosesSession() {
		return false
	}
	for i := range joined.Partitions {
		if slices.ContainsFunc(joined.Partitions[i].Acks, func(a Ack) bool { return !a.Verdict.unapplied() }) {
			return false
		}
	}
	if joined.Summary == nil {
		return true
	}
	rows := x.Reply.Partitions
	return len(rows) >= joined.Summary.Partitions && !slices.ContainsFunc(rows, func(p policy.PartitionResult) bool { return !refusedAtOnce(p.ErrorCode) })
}

func (v *Verdict) unapplied() bool {
	return v.State == NotSent || v.State == Refused && refusedAtOnce(v.Code)
}

// refusedAtOnce reports whether brokers return an error before they store anything.
func refusedAtOnce(code int16) bool {
	const clusterAuthorizationFailed, illegalSASLState, transactionalIDAuthorizationFailed, shareSessionLimitReached = 31, 34, 53, 133
	switch code {
	case clusterAuthorizationFailed, illegalSASLState, transactionalIDAuthorizationFailed, shareSessionLimitReached:
		return true
	}
	verdict := event.Verdict{State: event.VerdictRefused, ErrorCode: &code}
	return !verdict.MayBeApplied()
}
