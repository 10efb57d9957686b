package chaos

import (
	"cmp"
	"slices"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/settings/pattern"
	"github.com/ackproxy/ackproxy/policy"
)

var _ policy.Interceptor = (*Policy)(nil)

// Intercepts implements policy.Interceptor. Only APIs that a rule names are buffered and decoded.
func (p *Policy) Intercepts(key int16) bool {
	if key == codec.KeyShareFetch {
		return p.failsFetches
	}
	return codec.Known(key) && slices.Contains(p.apis, otherAPIs+API(key))
}

// Intercept implements policy.Interceptor.
func (p *Policy) Intercept(r *policy.Request, targets []policy.Target) policy.Interception {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := interception{strike: strike{policy: p, request: r, since: p.now().Sub(p.began)}, api: otherAPIs + API(r.APIKey), targets: targets}
	if p.over.Load() {
		return policy.Interception{}
	}
	if r.APIKey == codec.KeyShareFetch {
		s.failFetches()
	} else {
		s.applyRules()
	}
	if p.dry {
		return policy.Interception{}
	}
	v := &s.verdict
	return policy.Interception{Errors: s.errors, DelayForward: v.DelayForward, DelayReply: v.DelayReply, Close: v.Close, CloseAfter: v.CloseAfter,
		Reason: v.Reason, Rules: v.Rules}
}

// interception builds the verdict for one request outside share groups, or for the fetch in a ShareFetch.
type interception struct {
	strike
	api     API
	targets []policy.Target
	errors  map[int]policy.TargetError
}

// applyRules applies the rules for an API outside share groups.
func (s *interception) applyRules() {
	protected := s.protectedConnection()
	for i := range s.policy.rules {
		switch a := &s.policy.rules[i]; {
		case !slices.Contains(a.Match.API, s.api), a.misses(otherClient, !a.Match.selector().MatchesClient(s.request)):
		case a.misses(isProtected, protected):
		case a.Do.Error.name != "":
			s.eachTarget(a)
		default:
			s.allTargets(a)
		}
	}
}

// protectedConnection reports whether the connection belongs to a protected client, or holds protected records.
func (s *interception) protectedConnection() bool {
	found := s.protected()
	if held, ok := s.request.Records.(policy.Leases); ok && !found {
		held.Leases(func(group string, at policy.PartitionID, _ policy.Acquisition) bool {
			found = s.protectedGroup(group) || s.protectedTopic(s.policy.nameOfTopic(at.Topic))
			return !found
		})
	}
	return found
}

// protectedTarget reports whether a target is protected, or may be. A transaction may include any topic, and a request
// that is not decoded may concern any topic or group.
func (s *interception) protectedTarget(t policy.Target) bool {
	if t.Group != "" {
		return s.protectedGroup(t.Group)
	}
	_, decoded := traits[s.api]
	return s.protectedTopic(t.Topic) || !decoded && slices.ContainsFunc(s.policy.protect, func(p Protect) bool { return p.Groups != nil })
}

func (m *Match) coversTarget(t policy.Target) bool {
	s := m.selector()
	return pattern.FitsAny(m.Group, t.Group) && s.MatchesPartition(t.Partition) && s.MatchesTopic(t.Topic, t.TopicID)
}

// eachTarget makes the matching targets fail. The others are not affected, unless the rule has a delay.
func (s *interception) eachTarget(a *armed) {
	if a.misses(isProtected, a.Do.Delay > 0 && slices.ContainsFunc(s.targets, s.protectedTarget)) {
		return
	}
	for i, t := range s.targets {
		if a.misses(otherTarget, !a.Match.coversTarget(t)) || a.misses(earlierRule, s.over || s.errors[i].Code != 0) ||
			a.misses(isProtected, s.protectedTarget(t)) {
			continue
		}
		if a.strikes(a.turn(), s.since, &s.policy.limits) {
			s.failTarget(a, i)
			s.note(a, "error")
			s.delay(a, a.turn())
		}
	}
}

func (s *interception) allTargets(a *armed) {
	fails, faults := a.Do.TopLevelError.name != "", a.Do.faults()
	ignoresTargets := !fails && !a.Match.selects() && a.Match.Group == nil
	covered := slices.ContainsFunc(s.targets, a.Match.coversTarget) || ignoresTargets
	missed := a.misses(otherTarget, !covered) ||
		a.misses(earlierRule, s.over) ||
		a.misses(isProtected, slices.ContainsFunc(s.targets, s.protectedTarget)) ||
		a.misses(holdsOthers, len(faults) > 0 && !s.mayFree(a))
	if missed || !a.strikes(a.turn(), s.since, &s.policy.limits) {
		return
	}
	s.disturb(a, a.turn())
	if fails {
		for i := range s.targets {
			s.failTarget(a, i)
		}
	}
}

func (s *interception) failTarget(a *armed, i int) {
	if s.errors == nil {
		s.errors = map[int]policy.TargetError{}
	}
	s.errors[i] = policy.TargetError{Code: cmp.Or(a.Do.Error, a.Do.TopLevelError, a.Do.FetchError).code, Message: a.message(), Withhold: a.Phase == OnRequest}
}
