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
	EffectPossible Effect = iota // also for every request that concerns a known delivery
	// it got no response, so it had no effect only if the broker does not serve the connection
	EffectIfServed
	EffectImpossible
)

// ClassifyEffect returns whether a record's request can have changed anything. joined is nil unless it is an exchange.
func ClassifyEffect(r *record.Record, joined *Result) Effect {
	exchange := &r.Exchange
	if joined == nil || exchange.Kind == policy.CoverageGap || exchange.Kind == policy.GroupRequest {
		return EffectPossible
	}
	if slices.ContainsFunc(exchange.Held, func(h record.Held) bool { return len(h.Deliveries) > 0 }) {
		return EffectPossible
	}
	if exchange.Decision != nil && len(exchange.Decision.DeadLetters) > 0 {
		return EffectPossible
	}

	switch {
	case joined.OnlySettled(): // their delivery was known
		return EffectPossible
	case joined.Verdict.isCertainlyUnapplied():
		return EffectImpossible
	case exchange.Reply.State == policy.Lost && exchange.Kind == policy.Undecodable:
		// brokers close the connection at such a frame
		return EffectImpossible
	case exchange.Reply.State == policy.Lost:
		return EffectIfServed
	case joined.Verdict.State == Accepted && areAllPartitionsUnapplied(exchange, joined):
		return EffectImpossible
	}

	return EffectPossible
}

// areAllPartitionsUnapplied reports whether the broker has accepted a request as a whole, and has applied none of its
// partitions.
func areAllPartitionsUnapplied(exchange *record.Exchange, joined *Result) bool {
	if exchange.Kind != policy.Acknowledgement || joined.NoAcks || exchange.ClosesSession() {
		return false
	}

	for i := range joined.Partitions {
		if slices.ContainsFunc(joined.Partitions[i].Acks, func(a Ack) bool {
			return !a.Verdict.isCertainlyUnapplied()
		}) {
			return false
		}
	}

	if joined.Summary == nil {
		return true
	}

	rows := exchange.Reply.Partitions
	return len(rows) >= joined.Summary.Partitions && !slices.ContainsFunc(rows, func(p policy.PartitionResult) bool {
		return !isRefusedBeforeStoring(p.ErrorCode)
	})
}

func (v *Verdict) isCertainlyUnapplied() bool {
	return v.State == NotSent || (v.State == Refused && isRefusedBeforeStoring(v.Code))
}

// isRefusedBeforeStoring reports whether brokers return an error before they store anything.
func isRefusedBeforeStoring(code int16) bool {
	const clusterAuthorizationFailed, illegalSASLState, transactionalIDAuthorizationFailed, shareSessionLimitReached = 31, 34, 53, 133
	switch code {
	case clusterAuthorizationFailed, illegalSASLState, transactionalIDAuthorizationFailed, shareSessionLimitReached:
		return true
	}
	verdict := event.Verdict{State: event.VerdictRefused, ErrorCode: &code}
	return !verdict.MayBeApplied()
}
