package line

import (
	"slices"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/event"
	"github.com/ackproxy/ackproxy/policy/audit/internal/join"
)

// maxEffectsBytes limits the elements of "policy" that concern the request or the response, in bytes. Failures beyond
// it are only counted.
const maxEffectsBytes = 1024

// CloseNames has the value of "at" for each policy.Close.
var CloseNames = [...]string{
	policy.CloseBefore: "before", policy.CloseAfter: "after", policy.CloseReplied: "replied",
	policy.CloseTruncated: "truncated",
}

// preformatPolicyEffects formats what policies did in addition to editing ranges: errors in the response, delays, a
// closed connection, and failures. Each element begins with a comma. injected is the error for the event's partition,
// or nil.
func (f *Formatter) preformatPolicyEffects(topLevel *join.Verdict, injected *policy.ReplyEdit) {
	b := &f.effects
	b.truncate(0)
	d := f.record.Exchange.Decision
	if d == nil {
		return
	}

	// An error counts only if it reached the client: the response was delivered, and the broker had no error of its
	// own.
	if topLevel.State == join.Accepted && join.ResponseReachesClient(d) {
		if injected != nil {
			b.writeInjectedErrorAction("partition", injected)
		}
		if i := slices.IndexFunc(d.Replies, func(r policy.ReplyEdit) bool { return r.TopLevel }); i >= 0 {
			b.writeInjectedErrorAction("request", &d.Replies[i])
		}
	}

	if d.DelayForward > 0 || d.DelayReply > 0 {
		b.writeMillis(`,{"action":"delay","forward_ms":`, d.DelayForward)
		b.writeMillis(`,"reply_ms":`, d.DelayReply)
		b.writeRaw("}")
	}
	if d.Close != policy.CloseNever && !d.Gone { // with Gone, the client has closed the connection
		b.writeUnescapedString(`,{"action":"close","at":`, CloseNames[d.Close])
		b.writeRaw("}")
	}

	b.writePassActions(d)
	b.writeFailedActions(d)
}

func (b *jsonBuffer) writeInjectedErrorAction(scope string, e *policy.ReplyEdit) {
	b.writeUnescapedString(`,{"action":"answer","scope":`, scope)
	b.writeInt(`,"answered_by":"proxy","error_code":`, int64(e.ErrorCode))
	b.writeStringOrNull(`,"error_name":`, join.ErrorName(e.ErrorCode))
	if e.Message != "" {
		b.writeShortString(`,"reason":`, e.Message)
	}
	b.writeRaw("}")
}

// writePassActions appends the reasons that policies gave for requests that they let pass, for example that dead
// letters were written. A reason that is already shown with an edit is not repeated.
func (b *jsonBuffer) writePassActions(d *policy.Decision) {
	for i := range d.Trail {
		step := &d.Trail[i]
		rules := d.Rules[step.Policy]
		isEmpty := step.Reason == "" && step.Cause == policy.NoCause && len(rules) == 0
		if step.Err != nil || isEmpty || isStepShownByEdit(d, step) {
			continue
		}

		before := b.len()
		b.writeShortString(`,{"name":`, step.Policy)
		b.writeShortString(`,"action":"pass","reason":`, step.Reason)
		b.writeCauseAndRules(causeForPassAction(d, step), rules...)
		b.writeRaw("}")

		if b.len() > maxEffectsBytes {
			b.truncate(before)
			return
		}
	}
}

func causeForPassAction(d *policy.Decision, step *policy.Step) string {
	wrote := func(l policy.DeadLetter) bool { return l.Policy == step.Policy }
	if step.Cause == policy.NoCause && slices.ContainsFunc(d.DeadLetters, wrote) {
		return event.CauseDeadLetters
	}
	return step.Cause.String()
}

// writeCauseAndRules appends the fields "cause" and "rules" of an element of "policy", unless they are empty.
func (b *jsonBuffer) writeCauseAndRules(cause string, rules ...string) {
	const maxRulesBytes = 256 // bytes; no further name begins beyond them
	if cause != "" {
		b.writeUnescapedString(`,"cause":`, cause)
	}

	start := b.len()
	prefix := `,"rules":[`
	for _, name := range rules {
		if name != "" && b.len()-start < maxRulesBytes {
			b.writeShortString(prefix, name)
			prefix = ","
		}
	}

	if b.len() > start {
		b.writeRaw("]")
	}
}

// isStepShownByEdit reports whether an edit of the same policy says all that the step does.
func isStepShownByEdit(d *policy.Decision, step *policy.Step) bool {
	rules := d.Rules[step.Policy]
	for i := range d.Partitions {
		for _, piece := range d.Partitions[i].Pieces {
			sameRules := len(rules) == 0 || (len(rules) == 1 && rules[0] == piece.Rule)
			if piece.Policy == step.Policy && piece.Reason == step.Reason && sameRules {
				return true
			}
		}
	}
	return false
}

// writeFailedActions appends the steps that failed.
func (b *jsonBuffer) writeFailedActions(d *policy.Decision) {
	omitted := 0
	for i := range d.Trail {
		step := &d.Trail[i]
		// the client has gone, so the policy did not fail
		if step.Err == nil || (d.Gone && step.Failed == policy.FailClose) {
			continue
		}

		before := b.len()
		b.writeShortString(`,{"name":`, step.Policy)
		b.writeShortString(`,"action":"failed","error":`, step.Err.Error())
		b.writeUnescapedString(`,"did":`, step.Failed.String())
		b.writeMillis(`,"took_ms":`, step.Took)
		b.writeRaw("}")

		if b.len() > maxEffectsBytes {
			b.truncate(before)
			omitted++
		}
	}

	if omitted > 0 {
		b.writeInt(`,{"action":"failed","omitted":`, int64(omitted))
		b.writeRaw("}")
	}
}

// hasPolicyInterference reports whether policies have done something to a request without acknowledgements. Of a failed
// fetch, the decision has only the rule. d may be nil.
func hasPolicyInterference(d *policy.Decision) bool {
	return d != nil && (d.Disturbs() || (!d.Gone && len(d.Rules) > 0))
}
