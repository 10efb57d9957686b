package dlq

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/groups"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/notices"
)

const codeStorageError = 56 // KAFKA_STORAGE_ERROR, which is retriable

// buildVerdict applies the first possible choice to each offset that has no dead letter.
func (w *writeJob) buildVerdict() policy.Verdict {
	var verdict policy.Verdict
	for i := range w.partitions {
		p := &w.partitions[i]
		for _, it := range p.items {
			if it.state == statePending {
				it.state = w.policy.chooseFallback(it, w.group)
			}

			switch {
			case it.state == stateForwarded && verdict.Cause != policy.CauseNoDeadLetter:
				// it has no edit that could state its cause
				verdict.Cause = causeForError(it.err)
			case it.state >= stateReleased:
				verdict.Cause = policy.CauseNoDeadLetter
			}

			if it.isDurable() || it.isAlreadyDeadLetter() {
				verdict.DeadLetters = appendDeadLetter(verdict.DeadLetters,
					it.describeDeadLetter(p.partition.TopicID, p.partition.Index))
			}
		}

		if p.tooManyOffsets {
			verdict.Cause = policy.CauseNoDeadLetter
			w.applyToEntirePartition(&verdict, p, w.policy.chooseFallback(&deadLetterItem{}, groups.Settings{}),
				errTooManyOffsets)
			continue
		}

		w.appendEdits(&verdict, p)
		for _, state := range [...]itemState{stateWithheld, stateForwarded, stateClosed} {
			if p.exceedsMaxLetters && p.hasState(state) {
				w.policy.metrics.partitionsOverLimit.WithLabelValues(itemStateNames[state]).Inc()
			}
		}
	}

	w.countResultsAndSetReason(&verdict)
	if verdict.Close != policy.CloseNever {
		verdict.Edits = nil // nothing is forwarded
	}
	if verdict.Close != policy.CloseNever || (len(verdict.DeadLetters) == 0 && verdict.Cause == policy.NoCause) {
		verdict.Cause = policy.CauseNoDeadLetter
	}
	return verdict
}

// causeForError returns the cause for a record that has got no dead letter.
func causeForError(err error) policy.Cause {
	if errors.Is(err, errBreakerOpen) {
		return policy.CauseBreakerOpen
	}
	return policy.CauseNoDeadLetter
}

// fallbackEffects says what each choice of on_failure means for the operator.
var fallbackEffects = map[itemState]string{
	stateReleased:  "rejected records are released, and lose a delivery attempt",
	stateRenewed:   "records that a policy would settle are renewed, and may block their partitions",
	stateWithheld:  "acknowledgements of their partitions are withheld, which also holds up other records",
	stateForwarded: "rejected records are lost",
	stateClosed:    "connections are closed",
}

// logFallbacks logs why a partition's dead letters reach neither their topic nor the spool. The breaker logs by itself.
func (w *writeJob) logFallbacks(p *partitionItems) {
	var logged [len(itemStateNames)]bool
	for _, it := range p.items {
		effect := fallbackEffects[it.state]
		if effect == "" || it.err == nil || logged[it.state] || errors.Is(it.err, errBreakerOpen) {
			continue
		}

		logged[it.state] = true
		event := w.policy.log.Error().Str("topic", it.topic).Str("source_topic", p.partition.Topic).Str("group", w.group.Name)
		w.policy.notices.Send(event, time.Minute,
			fmt.Sprintf("dead letters cannot be written (%s), so %s", notices.Cause(it.err), effect))
	}
}

// shouldSpool reports whether the spool is the first choice that may work.
func (p *Policy) shouldSpool(it *deadLetterItem, group groups.Settings) bool {
	for _, c := range p.config.OnFailure {
		if c == Spool {
			return !it.skipSpool && it.record.Topic != ""
		}
		if c != Release || it.isRedeliveredIfReleased(&group) {
			return false
		}
	}
	return false
}

// applyOpenBreaker handles offsets while the breaker is open. Records that a Release would lose are still
// dead-lettered.
func (w *writeJob) applyOpenBreaker() {
	pass := w.policy.config.Breaker.Pass
	for it := range w.pendingItems() {
		switch {
		case pass:
			it.state = stateForwarded
			it.err = errBreakerOpen
		case it.renewing:
			it.state = stateRenewed
			it.err = errBreakerOpen
		case it.isRedeliveredIfReleased(&w.group):
			it.state = stateReleased
			it.err = errBreakerOpen
		}
	}
}

// isRedeliveredIfReleased reports whether the record will be delivered again if the Reject becomes a Release.
func (it *deadLetterItem) isRedeliveredIfReleased(group *groups.Settings) bool {
	return it.ackType == policy.Reject && group.WillRedeliver(it.deliveryCount)
}

// chooseFallback returns what to do with an offset that has no dead letter. The spool has already been tried.
func (p *Policy) chooseFallback(it *deadLetterItem, group groups.Settings) itemState {
	if it.renewing { // that harms no other record, and the next Renew is another attempt
		return stateRenewed
	}

	for _, c := range p.config.OnFailure {
		switch c {
		case Release: // at the delivery limit, a Release would archive the record
			if it.isRedeliveredIfReleased(&group) {
				return stateReleased
			}
		case Withhold:
			return stateWithheld
		case Forward:
			return stateForwarded
		case Close:
			return stateClosed
		}
	}

	return stateWithheld
}

// appendEdits converts the results for a partition's offsets to edits.
func (w *writeJob) appendEdits(verdict *policy.Verdict, p *partitionItems) {
	for _, it := range p.items {
		if it.state >= stateWithheld {
			if it.state == stateForwarded {
				continue
			}
			w.applyToEntirePartition(verdict, p, it.state, it.err)
			// everything in the partition is withheld, including what would have been released
			if it.state == stateWithheld {
				p.replaceState(stateReleased, stateWithheld)
				p.replaceState(stateRenewed, stateWithheld)
				return
			}
		}
	}

	for _, it := range p.items {
		if it.state == stateRenewed {
			verdict.Edits = append(verdict.Edits, policy.Edit{
				TopicID:   p.partition.TopicID,
				Partition: p.partition.Index,
				First:     it.offset,
				Last:      it.lastOffset(),
				Type:      policy.Renew,
				Cause:     causeForError(it.err),
				Reason:    "no dead letter: " + notices.Cause(it.err),
			})
		}

		if it.state == stateReleased {
			w.appendReleaseEdit(verdict, p, it.offset, it.lastOffset(), causeForError(it.err), notices.Cause(it.err))
			w.recheck(p.partition, it)
		}
	}

	for _, r := range p.notHeld {
		w.appendReleaseEdit(verdict, p, r.First, r.Last, policy.CauseNotHeld, reasonNotHeld)
	}
}

// reasonNotHeld is the reason for changing a Reject to a Release, so that the broker checks it.
const reasonNotHeld = "the proxy did not see this member receive them"

// appendReleaseEdit changes a range of Rejects to Releases. If the previous edit ends there and has the same reason,
// that edit is extended.
func (w *writeJob) appendReleaseEdit(
	verdict *policy.Verdict,
	p *partitionItems,
	first, last int64,
	cause policy.Cause,
	detail string,
) {
	reason := "released, not rejected: " + detail
	if n := len(verdict.Edits); n > 0 {
		prev := &verdict.Edits[n-1]
		samePartition := prev.TopicID == p.partition.TopicID && prev.Partition == p.partition.Index
		if samePartition && prev.Last+1 == first && prev.Reason == reason {
			prev.Last = last
			return
		}
	}

	verdict.Edits = append(verdict.Edits, policy.Edit{
		TopicID:   p.partition.TopicID,
		Partition: p.partition.Index,
		First:     first,
		Last:      last,
		Action:    policy.Change,
		Type:      policy.Release,
		Cause:     cause,
		Reason:    reason,
	})
}

func (p *partitionItems) hasState(state itemState) bool {
	return slices.ContainsFunc(p.items, func(it *deadLetterItem) bool { return it.state == state })
}

func (p *partitionItems) replaceState(from, to itemState) {
	for _, it := range p.items {
		if it.state == from {
			it.state = to
		}
	}
}

// applyToEntirePartition applies a result to all acknowledgements for a partition, including its Accepts. If the
// Accepts were forwarded, a client that repeats the whole request would have all of it refused.
func (w *writeJob) applyToEntirePartition(verdict *policy.Verdict, p *partitionItems, state itemState, err error) {
	switch state {
	case stateClosed:
		verdict.Close = policy.CloseBefore
	case stateWithheld:
		ranges := p.partition.Ranges
		verdict.Edits = append(verdict.Edits, policy.Edit{
			TopicID:   p.partition.TopicID,
			Partition: p.partition.Index,
			First:     ranges[0].First,
			Last:      ranges[len(ranges)-1].Last,
			Action:    policy.Withhold,
			ErrorCode: codeStorageError,
			Cause:     policy.CauseNoDeadLetter,
			Reason:    "no dead letter: " + notices.Cause(err),
		})
	}

	if p.tooManyOffsets {
		w.policy.metrics.partitionsOverLimit.WithLabelValues(itemStateNames[state]).Inc()
	}
}

// countResultsAndSetReason counts the results, and describes them in the verdict's reason.
func (w *writeJob) countResultsAndSetReason(verdict *policy.Verdict) {
	var counts [len(itemStateNames)]int
	var errs [len(itemStateNames)]error
	var oversized, notHeldRanges, releasedAtLimit, withoutPayload int
	var noPayloadReason string
	for i := range w.partitions {
		w.logFallbacks(&w.partitions[i])
		notHeldRanges += len(w.partitions[i].notHeld)
		if w.partitions[i].tooManyOffsets {
			oversized++
		}

		for _, it := range w.partitions[i].items {
			n := int(it.extraOffsets) + 1
			counts[it.state] += n
			if it.ackType == policy.Release && it.isDurable() {
				releasedAtLimit += n
			}
			if it.noPayloadReason != "" && !w.policy.config.OmitPayload && it.isDurable() {
				withoutPayload = withoutPayload + n
				noPayloadReason = it.noPayloadReason
			}
			if errs[it.state] == nil {
				errs[it.state] = it.err
			}
		}
	}

	var phrases []string
	for f, n := range counts {
		if n == 0 {
			continue
		}
		w.policy.metrics.offsetsByState[f].Add(float64(n))
		text := fmt.Sprintf("%d %s", n, itemStateNames[f])
		if errs[f] != nil {
			text += " (" + notices.Cause(errs[f]) + ")"
		}
		phrases = append(phrases, text)
	}

	if releasedAtLimit > 0 {
		phrases = append(phrases, fmt.Sprintf("%d for a release at the delivery limit", releasedAtLimit))
	}
	if withoutPayload > 0 {
		phrases = append(phrases, fmt.Sprintf("%d without payload (unavailable: %s)", withoutPayload, noPayloadReason))
	}
	if oversized > 0 {
		phrases = append(phrases, fmt.Sprintf("%d partitions without dead letters (%s)", oversized, errTooManyOffsets))
	}
	if notHeldRanges > 0 {
		w.policy.metrics.notHeld.Add(float64(notHeldRanges))
		phrases = append(phrases, fmt.Sprintf("%d runs of offsets released (%s)", notHeldRanges, reasonNotHeld))
	}

	verdict.Reason = "dead letters: " + strings.Join(phrases, ", ")
}
