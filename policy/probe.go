package policy

import (
	"context"
	"errors"
	"slices"

	"github.com/ackproxy/ackproxy/codec"
)

// ErrDown is the error of a policy whose process has ended.
var ErrDown = errors.New("the plugin is not running")

// ErrNotBegun marks a failure that its request has probably not caused: the policy was down already, or busy with
// another group.
var ErrNotBegun = errors.New("the policy has not begun the decision")

// Pauses reports whether a policy cannot decide at present, so that no member should get new records.
func (c *Chain) Pauses() bool {
	return slices.ContainsFunc(c.entries, func(entry *chainEntry) bool {
		return entry.health != nil && entry.health.Pauses()
	})
}

// Probe returns a function that calls the named policy with a copy of a request, and discards the verdict. So it shows
// whether the policy has recovered from a failure, and costs no record a delivery. Probe returns nil unless the policy
// is Repeatable, and its Filter wants the request as the client sent it.
func (c *Chain) Probe(name string, r *Request, topicName func(codec.UUID) (string, bool)) func(context.Context) error {
	i := slices.IndexFunc(c.entries, func(entry *chainEntry) bool { return entry.name == name && entry.repeatable })
	if i < 0 || c.entries[i].writesDeadLetters() { // it would write them again
		return nil
	}

	singlePolicyChain := &Chain{entries: c.entries[i : i+1]}
	requestCopy := cloneRequest(r)
	requestCopy.Records = r.Records

	// The policy may have got the request only because of an earlier policy's change, which a probe lacks. A probe that
	// skips the policy would pass for a recovery.
	if !c.entries[i].wantsUnchangedRequest(requestCopy, topicName) {
		return nil
	}

	return func(ctx context.Context) error {
		for _, step := range singlePolicyChain.Decide(ctx, requestCopy, topicName).Trail {
			if step.Err != nil {
				return step.Err
			}
		}
		return ctx.Err()
	}
}

func (entry *chainEntry) wantsUnchangedRequest(r *Request, topicName func(codec.UUID) (string, bool)) bool {
	builder := newDecisionBuilder(r, &Decision{}, topicName)
	defer builder.restoreRequest()
	return builder.policyWantsRequest(entry)
}
