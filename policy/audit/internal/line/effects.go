package line

import (
	"slices"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/event"
	"github.com/ackproxy/ackproxy/policy/audit/internal/join"
)

// effectsRoom limits the elements of "policy" that concern the request or the answer, in bytes. Failures beyond it are
// only counted.
const effectsRoom = 1024

// CloseNames has the value of "at" for each policy.Close.
var CloseNames = [...]string{
	policy.CloseBefore: "before", policy.CloseAfter: "after", policy.CloseReplied: "replied", policy.CloseTruncated: "truncated",
}

// findEffects formats what policies did in addition to editing ranges: errors in the answer, delays, a closed connection, and failures. Each element begins with a comma. injected is the error for the event's partition, or nil.
func (f *Formatter) findEffects(top *join.Verdict, answer *policy.ReplyEdit) {
	b := &f.effects
	b.truncate(0)
	d := f.record.Exchange.Decision
	if d == nil {
		return
	}
	// An error counts only if it reached the client: the answer was delivered, and the broker had no error of its own.
	if top.State == join.Accepted && join.ReachesClient(d) {
		if answer != nil {
			b.answer("partition", answer)
		}
		if i := slices.IndexFunc(d.Replies, func(r policy.ReplyEdit) bool { return r.TopLevel }); i >= 0 {
			b.answer("request", &d.Replies[i])
		}
	}
	if d.DelayForward > 0 || d.DelayReply > 0 {
		b.millis(`,{"action":"delay","forward_ms":`, d.DelayForward)
		b.millis(`,"reply_ms":`, d.DelayReply)
		b.raw("}")
	}
	if d.Close != policy.CloseNever && !d.Gone { // with Gone, the client has closed the connection
		b.word(`,{"action":"close","at":`, CloseNames[d.Close])
		b.raw("}")
	}
	b.passes(d)
	b.failures(d)
}

func (b *buffer) answer(scope string, e *policy.ReplyEdit) {
	b.word(`,{"action":"answer","scope":`, scope)
	b.int(`,"answered_by":"proxy","error_code":`, int64(e.ErrorCode))
	b.textOrNull(`,"error_name":`, join.ErrorName(e.ErrorCode))
	if e.Message != "" {
		b.short(`,"reason":`, e.Message)
	}
	b.raw("}")
}

// passes appends the reasons that policies gave for requests that they let pass, for example that dead letters were
// written. A reason that is already shown with an edit is not repeated.
func (b *buffer) passes(d *policy.Decision) {
	for i := range d.Trail {
		step := &d.Trail[i]
		rules := d.Rules[step.Policy]
		silent := step.Reason == "" && step.Cause == policy.NoCause && len(rules) == 0
		if step.Err != nil || silent || shownWithEdit(d, step) {
			continue
		}
		before := b.len()
		b.short(`,{"name":`, step.Policy)
		b.short(`,"action":"pass","reason":`, step.Reason)
		b.facts(causeOfPass(d, step), rules...)
		b.raw("}")
		if b.len() > effectsRoom {
			b.truncate(before)
			return
		}
	}
}

func causeOfPass(d *policy.Decision, step *policy.Step) string {
	wrote := func(l policy.DeadLetter) bool { return l.Policy == step.Policy }
	if step.Cause == policy.NoCause && slices.ContainsFunc(d.DeadLetters, wrote) {
		return event.CauseDeadLetters
	}
	return step.Cause.String()
}

// facts appends the members "cause" and "rules" of an element of "policy", unless they are empty.
func (b *buffer) facts(cause string, rules ...string) {
	const rulesRoom = 256 // bytes; no further name begins beyond them
	if cause != "" {
		b.word(`,"cause":`, cause)
	}
	start := b.len()
	before := `,"rules":[`
	for _, name := range rules {
		if name != "" && b.len()-start < rulesRoom {
			b.short(before, name)
			before = ","
		}
	}
	if b.len() > start {
		b.raw("]")
	}
}

// shownWithEdit reports whether an edit of the same policy says all that the step does.
func shownWithEdit(d *policy.Decision, step *policy.Step) bool {
	rules := d.Rules[step.Policy]
	for i := range d.Partitions {
		for _, piece := range d.Partitions[i].Pieces {
			sameRules := len(rules) == 0 || len(rules) == 1 && rules[0] == piece.Rule
			if piece.Policy == step.Policy && piece.Reason == step.Reason && sameRules {
				return true
			}
		}
	}
	return false
}

// failures appends the steps that failed.
func (b *buffer) failures(d *policy.Decision) {
	omitted := 0
	for i := range d.Trail {
		step := &d.Trail[i]
		if step.Err == nil || d.Gone && step.Failed == policy.FailClose { // the client has gone, so the policy did not fail
			continue
		}
		before := b.len()
		b.short(`,{"name":`, step.Policy)
		b.short(`,"action":"failed","error":`, step.Err.Error())
		b.word(`,"did":`, step.Failed.String())
		b.millis(`,"took_ms":`, step.Took)
		b.raw("}")
		if b.len() > effectsRoom {
			b.truncate(before)
			omitted++
		}
	}
	if omitted > 0 {
		b.int(`,{"action":"failed","omitted":`, int64(omitted))
		b.raw("}")
	}
}

// interferes reports whether policies have done something to a request without acknowledgements. Of a failed fetch, the decision
// has only the rule. d may be nil.
func interferes(d *policy.Decision) bool {
	return d != nil && (d.Disturbs() || !d.Gone && len(d.Rules) > 0)
}
