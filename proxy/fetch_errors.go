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

// interceptFetch lets the interceptor fail partitions of a ShareFetch, after the policies have decided. The gate must then let the fetch take no records.
func (r *requests) interceptFetch(x *exchange, body int) (failed []frames.FetchError) {
	req := &x.outcome.Request
	d := x.outcome.Decision
	isOpenFetch := x.key == codec.KeyShareFetch && x.member != nil && !x.closesSession
	if !isOpenFetch || d.Close == policy.CloseBefore || d.Undelivered() {
		return nil
	}
	guest := r.c.srv.cfg.Policies.Interceptor(x.key)
	if guest == nil || frames.MaxRecords(req.Frame, body, x.version) <= 0 || !r.session.mayFail() {
		return nil
	}
	group := string(req.GroupID)
	var targets []policy.Target
	for _, p := range r.session.partitions {
		name, _ := r.c.srv.TopicName(p.Topic)
		targets = append(targets, policy.Target{Group: group, Topic: name, TopicID: p.Topic, Partition: p.Index})
	}
	// Topic ids differ in each run of a test, and faults must be repeatable.
	slices.SortStableFunc(targets, func(a, b policy.Target) int { return strings.Compare(a.Topic, b.Topic) })
	verdict := guest.Intercept(req, targets)
	if len(verdict.Errors) == 0 {
		return nil
	}

	acknowledged := map[policy.PartitionID]bool{}
	for _, p := range d.Partitions {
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
	r.session.noteFailure(req.SessionEpoch)
	addToTrail(d, guest.Name(), "fetch error "+strings.Join(described, ", "), verdict.Rules)
	return failed
}

func fetchErrorName(code int16) string {
	if known := kerr.TypedErrorForCode(code); known != nil && known.Code == code {
		return known.Message
	}
	return fmt.Sprint(code)
}

// addInterceptorToTrail records a further action of the interceptor for the observers. An entry in Decision.Replies would wrongly mean that acknowledgements have failed.
func addToTrail(d *policy.Decision, guest, reason string, rules []string) {
	if len(d.Trail) == 0 || d.Trail[len(d.Trail)-1].Policy != guest { // the interceptor was added to the chain just now
		d.Trail = append(d.Trail, policy.Step{Policy: guest})
	}
	step := &d.Trail[len(d.Trail)-1]
	if step.Reason != "" {
		step.Reason += ", "
	}
	step.Reason += reason
	if d.Rules == nil {
		d.Rules = map[string][]string{}
	}
	d.Rules[guest] = slices.Concat(d.Rules[guest], rules)
}

// failFetch stores the errors for the response and for the gate.
func (x *exchange) failFetch(failed []frames.FetchError) {
	if len(failed) == 0 {
		return
	}
	if x.edit == nil {
		x.edit = &answerEdit{}
	}
	x.edit.merge = x.edit.merge.WithFetchErrors(failed)
	x.edit.failsFetch = true
}
