package proxy

import (
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/fetchlimit"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/proxy/internal/frames"
	"github.com/ackproxy/ackproxy/proxy/internal/gate"
	"github.com/ackproxy/ackproxy/proxy/internal/leases"
	"github.com/ackproxy/ackproxy/proxy/internal/pause"
)

// limited is what the answer to a limited request needs. The limits are logged and counted only then, when the broker has
// confirmed the group.
type limited struct {
	member fetchlimit.Member
	why    []fetchlimit.Limit
	rate   float64 // of a ShareFetch
	epoch  int32   // of a heartbeat, as the client has sent it
}

func (l *limited) rateKey() gate.Member {
	return gate.Member{Principal: l.member.Principal, Group: l.member.Group, ID: l.member.ID}
}

// passGate is the last step of each share request. It lets the gate decide about a ShareFetch, and carries that out. frame is
// what would be forwarded. The result is a frame to forward instead, or nil.
func (r *requests) passGate(x *exchange, req *policy.Request, frame []byte, body int) (instead []byte) {
	if x.key != codec.KeyShareFetch || req.ClosesSession() {
		return nil
	}
	in := r.gateInputs(x, req)
	if !in.Active() {
		return nil
	}
	l := &limited{member: r.limitedMember(req)}
	d := gate.Decide(in, gate.Fetch{
		MaxRecords:     frames.MaxRecords(frame, body, x.version),
		MaxWait:        time.Duration(x.maxWaitMs) * time.Millisecond,
		Acknowledges:   concernsAcknowledgements(req),
		AddsPartitions: addsPartitions(req),
		Busy:           r.c.leases.Holds(),
		Allowance:      func(rate float64) (int32, time.Duration) { return r.c.srv.rates.Allowance(l.rateKey(), rate) },
	})
	l.why = d.Why
	l.rate = d.Rate
	x.limited = l
	x.empty = d.Records == 0
	if d.Wait > 0 {
		x.delayAnswer(d.Wait)
	}
	return d.Apply(frame, body, x.version, r.c.broker.recordLimit.Load())
}

// gateInputs collects the causes for which a fetch may be limited. It allocates nothing if there are none.
func (r *requests) gateInputs(x *exchange, req *policy.Request) (in gate.Inputs) {
	s := r.c.srv
	in.Draining = s.stage.Load() != inService
	if s.cfg.Policies == nil {
		return in
	}
	in.Limits = r.ruleLimits(req)
	if s.cfg.Policies.Pauses() {
		in.Limits = append(in.Limits, s.downLimit())
	}
	if state, failed := s.pauses.State(req.GroupID); state != pause.Running {
		in.Limits = append(in.Limits, failureLimit(state, failed))
	}
	if x.outcome != nil && x.outcome.Decision != nil {
		d := x.outcome.Decision
		in.Delay = d.MinDelayForward + d.MinDelayReply
		in.Undelivered = d.Undelivered()
	}
	if r.heldUp { // nothing has read from the client meanwhile, so its close would go unnoticed until this fetch is forwarded
		r.heldUp = r.c.link.ClientHasClosed()
		in.Undelivered = in.Undelivered || r.heldUp
	}
	if x.edit != nil {
		in.AnswerMemory = s.limits.answers.Size
	}
	return in
}

// ruleLimits returns the limits that rules have for the member that has sent a request.
func (r *requests) ruleLimits(req *policy.Request) (all []fetchlimit.Limit) {
	for _, rules := range r.c.srv.hooks.Rules {
		r.identify(req)
		all = rules.FetchLimits(all, req)
	}
	return all
}

// limitedMember names the member that has sent a request.
func (r *requests) limitedMember(req *policy.Request) fetchlimit.Member {
	return fetchlimit.Member{Principal: r.c.principal.Load().Name, Group: cutName(req.GroupID), ID: cutName(req.MemberID), ClientID: cutName(r.c.knownClientID())}
}

// cutName returns as much of a name as is worth keeping.
func cutName(name []byte) string { return string(name[:min(len(name), longestName)]) }

func (s *Server) downLimit() fetchlimit.Limit {
	l := fetchlimit.Limit{Reason: fetchlimit.PolicyDown, Pause: true, AllMembers: true}
	if s.hooks.DownPolicy != nil {
		l.Policy = s.hooks.DownPolicy()
	}
	return l
}

func failureLimit(state pause.State, failed string) fetchlimit.Limit {
	l := fetchlimit.Limit{Reason: fetchlimit.PolicyFailed, Policy: failed, Pause: state == pause.Paused, AllMembers: true}
	if state == pause.HalfOpen {
		l.MaxRecords = 1
	}
	return l
}

// inForce reports whether the cause of a limit still exists.
func (s *Server) inForce(l fetchlimit.Limit, group string) bool {
	switch l.Reason {
	case fetchlimit.ByRule:
		return slices.ContainsFunc(s.hooks.Rules, func(rules fetchlimit.Rules) bool { return rules.InForce(l) })
	case fetchlimit.PolicyDown:
		return s.cfg.Policies.Pauses() && l == s.downLimit()
	case fetchlimit.PolicyFailed:
		state, failed := s.pauses.State([]byte(group))
		return state != pause.Running && l == failureLimit(state, failed)
	}
	return true // a drain lasts until the proxy has stopped
}

// noteLimit leaves out a rule that has ended while its request was at the broker. It would seem to begin again.
func (s *Server) noteLimit(l fetchlimit.Limit, m fetchlimit.Member) {
	if l.Reason != fetchlimit.ByRule || s.inForce(l, m.Group) {
		s.fetchLimits.Note(l, m)
	}
}

// noteLimited logs and counts the limits of a fetch that the broker has served. delivered may be nil.
func (r *responses) noteLimited(l *limited, delivered *leases.Answer) {
	s := r.c.srv
	var records int64
	if delivered != nil {
		records = delivered.Records()
	}
	if l.rate > 0 && records > 0 {
		s.rates.Spend(l.rateKey(), l.rate, records)
	}
	var counted []fetchlimit.Reason
	for i, limit := range l.why {
		s.noteLimit(limit, l.member)
		if i > 0 && limit.Rule != "" && limit.Rule == l.why[i-1].Rule && limit.Policy == l.why[i-1].Policy { // its cap and its rate
			continue
		}
		for _, rules := range s.hooks.Rules {
			rules.CountFetch(limit)
		}
		if !limit.DryRun && !slices.Contains(counted, limit.Reason) {
			counted = append(counted, limit.Reason)
			s.metrics.limited.WithLabelValues(string(limit.Reason)).Inc()
		}
		if limit.Reason == fetchlimit.ByRule {
			r.warnIfIneffective(&limit, records)
		}
	}
}

// warnIfIneffective says if the broker cannot do what a rule asks for. records is how many it has just delivered.
func (r *responses) warnIfIneffective(l *fetchlimit.Limit, records int64) {
	var problem string
	switch {
	case r.x.empty && records > 0:
		problem = "this broker has delivered records to a fetch that asked for none, as the embedded broker does, so the rule cannot hold them back"
	case !l.Pause && r.x.version < frames.RecordLimitVersion && !r.c.broker.recordLimit.Load():
		problem = "this broker lacks the mode record_limit (Kafka 4.2), so the rule can limit only whole batches of the producer"
	}
	if problem != "" && !r.c.srv.quiet(r.c.info.Upstream, problem) {
		r.c.srv.log.Warn().Str("rule", l.Rule).Str("upstream", r.c.info.Upstream).Msg(problem)
	}
}
