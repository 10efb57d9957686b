package chaos

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/settings/pattern"
	"github.com/ackproxy/ackproxy/policy"
)

// strike builds the verdict for one request.
type strike struct {
	policy  *Policy
	request *policy.Request
	since   time.Duration
	verdict policy.Verdict
	struck  map[policy.PartitionID]bool
	over    bool // no other rule can have an effect
}

func (s *strike) protected() bool {
	return s.protectedGroup(string(s.request.GroupID)) || slices.ContainsFunc(s.policy.protect, func(p Protect) bool {
		return p.Principals != nil && pattern.FitsAny(p.Principals, cmp.Or(s.request.Principal.Name, "User:ANONYMOUS")) // as brokers call it
	})
}

func (s *strike) protectedGroup(name string) bool {
	return slices.ContainsFunc(s.policy.protect, func(p Protect) bool { return p.Groups != nil && pattern.FitsAny(p.Groups, name) })
}

// protectedTopic reports whether a topic is protected. A topic with an unknown name counts as protected, because it may
// be any topic.
func (s *strike) protectedTopic(name string) bool {
	for i := range s.policy.protect {
		if topics := s.policy.protect[i].Topics; topics != nil && (name == "" || pattern.FitsAny(topics, name)) {
			return true
		}
	}
	return false
}

// partitions makes the acknowledgements for the matching partitions fail. Other partitions are not affected.
func (s *strike) partitions(a *armed) {
	for i := range s.request.Partitions {
		p := &s.request.Partitions[i]
		at := policy.PartitionID{Topic: p.TopicID, Index: p.Index}
		missed := a.misses(otherTarget, !a.Match.coversPartition(p)) ||
			a.misses(earlierRule, s.over || s.struck[at]) ||
			a.misses(isProtected, s.protectedTopic(p.Topic)) ||
			a.misses(otherDelivery, !firstDeliveries(&a.Match, p))
		if missed {
			continue
		}
		what := nameOf(s.request, p)
		if !a.strikes(what, s.since, &s.policy.limits) {
			continue
		}
		if s.struck == nil {
			s.struck = map[policy.PartitionID]bool{}
		}
		s.struck[at] = true
		if a.Phase == OnRequest {
			s.verdict.Edits = append(s.verdict.Edits, policy.Edit{TopicID: p.TopicID, Partition: p.Index, Last: math.MaxInt64, Action: policy.Withhold,
				ErrorCode: a.Do.Error.code, Rule: a.Name, Reason: a.reason()})
		} else {
			s.verdict.Replies = append(s.verdict.Replies, policy.ReplyEdit{TopicID: p.TopicID, Partition: p.Index, ErrorCode: a.Do.Error.code, Message: a.message()})
		}
		s.note(a, "error")
		s.delay(a, what)
	}
}

// firstDeliveries reports whether all acknowledged records of a partition have a delivery count that the rule matches. It returns false if no delivery is known, because then the acknowledgement is only the client's claim.
func firstDeliveries(m *Match, p *policy.Partition) bool {
	for i := range p.Acquired {
		if !m.mayCount(p.Acquired[i].DeliveryCount) {
			return false
		}
	}
	return len(p.Acquired) > 0
}

// whole applies a rule that affects the whole request.
func (s *strike) whole(a *armed) {
	r, about := s.request, !a.Match.selects()
	what := string(r.GroupID) + "\x00" + r.Carrier.String() + "\x00" + a.turn()
	for i := range r.Partitions {
		p := &r.Partitions[i]
		if a.misses(isProtected, s.protectedTopic(p.Topic)) {
			return
		}
		if a.Match.coversPartition(p) && len(p.Ranges) > 0 {
			about, what = true, nameOf(r, p)
		}
	}
	frees := len(a.Do.faults()) > 0
	missed := a.misses(otherTarget, !about) ||
		a.misses(earlierRule, s.over) ||
		a.misses(holdsOthers, frees && !s.mayFree(a)) ||
		a.misses(noLock, a.Do.Hold > 0 && s.lockEnds() == 0)
	if missed || !a.strikes(what, s.since, &s.policy.limits) {
		return
	}
	s.disturb(a, what)
	if a.Do.TopLevelError.name != "" {
		s.fail(a)
	}
}

// injectConnectionFault records a fault of the whole request, and closes or delays the connection as the rule says.
func (s *strike) disturb(a *armed, what string) {
	faults := a.Do.faults()
	s.over = len(faults) > 0
	if !s.over {
		faults = []string{"delay"}
	}
	s.note(a, faults[0])
	switch d := &a.Do; {
	case d.Disconnect && a.Phase == OnRequest:
		s.verdict.Close = policy.CloseBefore
	case d.Disconnect:
		s.verdict.Close = policy.CloseAfter
	case d.Cut > 0:
		s.verdict.Close = policy.CloseTruncated
		s.verdict.CloseAfter = d.Cut
	case d.NoAnswer > 0:
		s.verdict.Close = policy.CloseTruncated
		s.verdict.DelayReply = d.NoAnswer
	case d.Hold > 0:
		s.verdict.DelayForward = s.lockEnds() + d.Hold
	}
	s.delay(a, what)
}

// lockEnds returns how long it takes until the locks of all acknowledged records have expired. It returns 0 if that is not known, or if it is too long to wait.
func (s *strike) lockEnds() (left time.Duration) {
	const most = 5 * time.Minute
	now := s.policy.now()
	for i := range s.request.Partitions {
		for _, held := range s.request.Partitions[i].Acquired {
			left = max(left, held.LockUntil.Sub(now))
		}
	}
	if left > most {
		return 0
	}
	return left
}

// fail makes the whole request fail. In the phase OnRequest, none of its acknowledgements are forwarded.
func (s *strike) fail(a *armed) {
	code := a.Do.TopLevelError.code
	s.verdict.Replies = []policy.ReplyEdit{{TopLevel: true, ErrorCode: code, Message: a.message()}}
	s.verdict.Edits = nil
	if a.Phase == OnResponse {
		return
	}
	for i := range s.request.Partitions {
		if p := &s.request.Partitions[i]; !p.Malformed {
			s.verdict.Edits = append(s.verdict.Edits, policy.Edit{TopicID: p.TopicID, Partition: p.Index, Last: math.MaxInt64, Action: policy.Withhold,
				ErrorCode: code, Rule: a.Name, Reason: a.reason()})
		}
	}
}

// mayFree reports whether everything that the connection holds may be delivered once more. A consumer that loses its
// session or connection loses all its locks.
func (s *strike) mayFree(a *armed) bool {
	held, ok := s.request.Records.(policy.Leases)
	if !ok {
		return false // the deliveries are not known
	}
	may := true
	held.Leases(func(_ string, at policy.PartitionID, one policy.Acquisition) bool {
		may = a.Match.mayCount(one.DeliveryCount) && !s.protectedTopic(s.policy.nameOfTopic(at.Topic))
		return may
	})
	return may
}

// delay delays the request or its response, and with it everything that follows on the connection. It lasts at most half
// the time that is left of any lock on the connection.
func (s *strike) delay(a *armed, what string) {
	defer s.noteEnd(a)
	if a.Do.Delay == 0 {
		return
	}
	wanted := a.pause(what)
	now := s.policy.now()
	d := wanted
	if all, ok := s.request.Records.(policy.Leases); ok {
		all.Leases(func(_ string, _ policy.PartitionID, held policy.Acquisition) bool {
			if left := held.LockUntil.Sub(now); left > 0 {
				d = min(d, left/2)
			}
			return true
		})
	}
	if d < wanted {
		a.shortened++
	}
	if a.Phase == OnRequest {
		s.verdict.DelayForward = max(s.verdict.DelayForward, d)
	} else {
		s.verdict.DelayReply = max(s.verdict.DelayReply, d)
	}
}

// noteEnd remembers until when the request and its response wait.
func (s *strike) noteEnd(a *armed) {
	if end := s.policy.now().Add(s.verdict.DelayForward + s.verdict.DelayReply); !s.policy.dry && end.After(a.delaysUntil) {
		a.delaysUntil = end
	}
}

// note records the fault for the audit log.
func (s *strike) note(a *armed, action string) {
	if s.verdict.Reason != "" {
		s.verdict.Reason += ", "
	}
	s.verdict.Reason += a.reason()
	if !slices.Contains(s.verdict.Rules, a.Name) {
		s.verdict.Rules = append(s.verdict.Rules, a.Name)
	}
	if s.policy.fault != nil && !s.policy.dry {
		s.policy.fault(Fault{Rule: a.Name, Action: action, At: s.policy.now()})
	}
}

func (a *armed) reason() string { return "rule " + a.Name }

// message is the error message for the client. It makes clear that the fault does not come from the broker.
func (a *armed) message() string { return "injected by ackproxy, rule " + a.Name }
