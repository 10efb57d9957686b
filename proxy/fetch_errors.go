package proxy

import (
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/proxy/internal/frames"
)

// injectFetchErrors lets the interceptor fail partitions of a ShareFetch, after the policies have decided. The gate
// must then let the fetch take no records.
func (r *requestHandler) injectFetchErrors(x *exchange, bodyOffset int) (failed []frames.FetchError) {
	req := &x.outcome.Request
	decision := x.outcome.Decision
	isOpenFetch := x.key == codec.KeyShareFetch && x.member != nil && !x.closesSession
	if !isOpenFetch || decision.Close == policy.CloseBefore || decision.Undelivered() {
		return nil
	}

	interceptor := r.conn.srv.cfg.Policies.Interceptor(x.key)
	if interceptor == nil || frames.MaxRecords(req.Frame, bodyOffset, x.version) <= 0 ||
		!r.session.admitErrorInjection() {
		return nil
	}

	group := string(req.GroupID)
	var targets []policy.Target
	for _, p := range r.session.partitions {
		name, _ := r.conn.srv.TopicName(p.Topic)
		targets = append(targets, policy.Target{Group: group, Topic: name, TopicID: p.Topic, Partition: p.Index})
	}

	// Topic ids differ in each run of a test, and faults must be repeatable.
	slices.SortStableFunc(targets, func(a, b policy.Target) int { return strings.Compare(a.Topic, b.Topic) })
	verdict := interceptor.Intercept(req, targets)
	if len(verdict.Errors) == 0 {
		return nil
	}

	acknowledged := map[policy.PartitionID]bool{}
	for _, p := range decision.Partitions {
		acknowledged[policy.PartitionID{Topic: p.TopicID, Index: p.Index}] = true
	}

	var described []string
	for i, t := range targets {
		if e, ok := verdict.Errors[i]; ok {
			id := policy.PartitionID{Topic: t.TopicID, Index: t.Partition}
			failed = append(failed, frames.FetchError{Partition: id, Code: e.Code, Acknowledged: acknowledged[id]})
			described = append(described, fmt.Sprintf("%s for %s/%d", fetchErrorName(e.Code), t.Topic, t.Partition))
		}
	}

	r.session.exemptNextFetches(req.SessionEpoch)
	addInterceptorToTrail(decision, interceptor.Name(), "fetch error "+strings.Join(described, ", "), verdict.Rules)
	return failed
}

func fetchErrorName(code int16) string {
	if known := kerr.TypedErrorForCode(code); known != nil && known.Code == code {
		return known.Message
	}
	return fmt.Sprint(code)
}

// addInterceptorToTrail records a further action of the interceptor for the observers. An entry in Decision.Replies
// would wrongly mean that acknowledgements have failed.
func addInterceptorToTrail(decision *policy.Decision, interceptorName, reason string, rules []string) {
	// the interceptor was added to the chain just now
	if len(decision.Trail) == 0 || decision.Trail[len(decision.Trail)-1].Policy != interceptorName {
		decision.Trail = append(decision.Trail, policy.Step{Policy: interceptorName})
	}

	step := &decision.Trail[len(decision.Trail)-1]
	if step.Reason != "" {
		step.Reason += ", "
	}

	step.Reason += reason
	if decision.Rules == nil {
		decision.Rules = map[string][]string{}
	}
	decision.Rules[interceptorName] = slices.Concat(decision.Rules[interceptorName], rules)
}

// addFetchErrors stores the errors for the response and for the gate.
func (e *exchange) addFetchErrors(failed []frames.FetchError) {
	if len(failed) == 0 {
		return
	}
	if e.edit == nil {
		e.edit = &responseEdit{}
	}
	e.edit.merge = e.edit.merge.WithFetchErrors(failed)
	e.edit.failsFetch = true
}
