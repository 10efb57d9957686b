package proxy

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/proxy/internal/frames"
	"github.com/ackproxy/ackproxy/proxy/internal/pause"
)

const (
	// pausedFetchWait delays the empty answer to a paused fetch, since clients ask again at once.
	pausedFetchWait = 200 * time.Millisecond
	// longestPoll limits the wait for the fetches of other members. It is the longest default of the client libraries.
	longestPoll = 5 * time.Second
)

// limitFetch lets a ShareFetch take no records, or only one, while a policy could not decide about them.
func (r *requests) limitFetch(x *exchange, req *policy.Request, frame []byte, body int) {
	s := r.c.srv
	if s.cfg.Policies == nil || x.key != codec.KeyShareFetch || x.empty || req.ClosesSession() {
		return
	}
	switch state := s.pauses.State(req.GroupID); {
	case state == pause.Paused || s.cfg.Policies.Pauses():
		x.empty = frames.TakeNothing(frame, body, x.version)
		if x.edit == nil && !concernsAcknowledgements(req) {
			x.edit = &answerEdit{delay: delay{full: pausedFetchWait}}
		}
	case state == pause.HalfOpen:
		frames.TakeOne(frame, body, x.version)
	}
}

// noteDecision pauses the group of a request if a policy has failed, and keeps its acknowledgements from the broker for that.
func (r *requests) noteDecision(o *policy.Outcome) {
	s, req, d := r.c.srv, &o.Request, o.Decision
	count := highestCount(req.Held)
	if count == 0 || d.Gone { // without a delivery, the group is only a claim
		return
	}
	for i := range d.Trail {
		if step := &d.Trail[i]; step.Took > 0 { // otherwise the policy was not asked
			s.metrics.countDecision(step.Policy, step.Err)
		}
	}
	describe := func() pause.Request { return pause.Request{Redelivered: count > 1, Types: unacceptedTypes(d)} }
	failure, failed := failureOf(d)
	if !failed {
		s.pauses.Succeed(req.GroupID, describe, func(name string) bool {
			return slices.ContainsFunc(d.Trail, func(step policy.Step) bool { return step.Policy == name && step.Took > 0 && step.Err == nil })
		})
		return
	}
	group := string(req.GroupID)
	pollsEnd := s.pauses.Fail(group, func() pause.Failure {
		failure.Request = describe()
		failure.Partial = d.Close != policy.CloseNever && s.cfg.Policies.ReadsRecords()
		failure.Probe = s.probe(failure.Policy, req)
		failure.Polls = s.openPolls(group, r.c)
		return failure
	})
	// The close releases the records. They would go from one waiting member to the next, and use up a delivery with each.
	if wait := time.Until(pollsEnd); d.Close == policy.CloseBefore && wait > 0 {
		_ = r.h.Delay(wait) // it fails only if the connection has ended
	}
}

func unacceptedTypes(d *policy.Decision) (types uint8) {
	for i := range d.Partitions {
		for _, piece := range d.Partitions[i].Pieces {
			if piece.Forwarded > policy.Accept {
				types |= 1 << piece.Forwarded
			}
		}
	}
	return types
}

func highestCount(held []policy.Held) (count int16) {
	for i := range held {
		for j := range held[i].Acquired {
			count = max(count, held[i].Acquired[j].DeliveryCount)
		}
	}
	return count
}

// failureOf finds a failure that the next requests would meet, too. A request that is too large says nothing about those.
func failureOf(d *policy.Decision) (f pause.Failure, failed bool) {
	i := slices.IndexFunc(d.Trail, func(s policy.Step) bool {
		return s.Err != nil && s.Failed != policy.FailForward && !errors.Is(s.Err, policy.ErrTooMuch)
	})
	if i >= 0 {
		return pause.Failure{Policy: d.Trail[i].Policy, Err: d.Trail[i].Err}, true
	}
	if d.Close != policy.CloseBefore {
		return f, false
	}
	// dlq closes a connection only if it cannot write. It gives this reason as a plugin, too.
	last := &d.Trail[len(d.Trail)-1]
	return pause.Failure{Policy: last.Policy, Err: errors.New(last.Reason), Lasting: true}, strings.HasPrefix(last.Reason, "dead letters: ")
}

// probe counts its failures like those of decisions, so that alerts go on during a pause.
func (s *Server) probe(name string, req *policy.Request) func(context.Context) error {
	ask := s.cfg.Policies.Probe(name, req, s.topicName)
	if ask == nil {
		return nil
	}
	return func(ctx context.Context) error {
		err := ask(ctx)
		if err != nil && ctx.Err() == nil {
			s.metrics.countDecision(name, err)
		}
		return err
	}
}

// openPolls returns for how long the fetches of a group that are under way on other connections can still get records.
func (s *Server) openPolls(group string, except *conn) (longest time.Duration) {
	for _, c := range s.connections() {
		if c != except {
			longest = max(longest, c.pending.longestPoll(group))
		}
	}
	return min(longest, longestPoll)
}
