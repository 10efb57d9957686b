package flow

import (
	"slices"
	"time"
	"unsafe"

	"github.com/ackproxy/ackproxy/internal/wiring/fetchlimit"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/proxy/internal/flow/pause"
)

// PolicyFailure describes a failed decision of a policy.
type PolicyFailure = pause.Failure

// OnPolicyFailure pauses the group of a request. If that begins a pause, it calls complete to set Probe and Polls,
// which are expensive. It returns the time until which the group's in-flight fetches can still get records.
func (c *Controller) OnPolicyFailure(
	client Client,
	req *policy.Request,
	failure PolicyFailure,
	complete func(*PolicyFailure),
) time.Time {
	return c.pauses.RecordFailure(string(req.GroupID), req.Held, func() pause.Failure {
		c.activeLimits.RecordLimited(policyFailureLimit(pause.Paused, failure.Policy), client.Member(req))
		complete(&failure)
		return failure
	})
}

// OnPolicySuccess records that the policies have decided about delivered records, which may end the group's pause.
func (c *Controller) OnPolicySuccess(req *policy.Request, decision *policy.Decision) {
	if !req.RenewAck { // most policies have no work with a Renew, and the verdict on its records is still to come
		c.pauses.RecordDecision(req, decision)
	}
}

// EachLimit calls f for each active limit, with its group.
func (c *Controller) EachLimit(f func(l fetchlimit.Limit, group string)) { c.activeLimits.Each(f) }

// PausedGroups counts the groups that get no records, or only single ones, because a policy has failed or is down.
func (c *Controller) PausedGroups() int {
	groups := append(c.pauses.Names(), c.groupsPausedByHolds()...)
	c.activeLimits.Each(func(l fetchlimit.Limit, group string) {
		if l.Reason == fetchlimit.PolicyDown {
			groups = append(groups, group)
		}
	})
	slices.Sort(groups)
	return len(slices.Compact(groups))
}

// limitsForRequest returns the limits that rules and failing policies have for the member that has sent a request.
func (c *Controller) limitsForRequest(client Client, req *policy.Request) (all []fetchlimit.Limit) {
	for _, rules := range c.cfg.Rules {
		client.Identify(req)
		all = rules.FetchLimits(all, req)
	}
	if c.cfg.Policies.Pauses() {
		all = append(all, c.policyDownLimit())
	}
	if l, isLimited := c.failureLimit(req.GroupID); isLimited {
		all = append(all, l)
	}
	return all
}

// failureLimit returns the limit by a policy that has failed, or that holds the group.
func (c *Controller) failureLimit(group []byte) (l fetchlimit.Limit, isLimited bool) {
	if l, isHeld := c.HoldLimit(group); isHeld {
		return l, true
	}
	state, failedPolicy := c.pauses.State(group)
	return policyFailureLimit(state, failedPolicy), state != pause.Running
}

func (c *Controller) policyDownLimit() fetchlimit.Limit {
	l := fetchlimit.Limit{Reason: fetchlimit.PolicyDown, Pause: true, AllMembers: true}
	if c.cfg.DownPolicy != nil {
		l.Policy = c.cfg.DownPolicy()
	}
	return l
}

func policyFailureLimit(state pause.State, failedPolicy string) fetchlimit.Limit {
	l := fetchlimit.Limit{
		Reason:     fetchlimit.PolicyFailed,
		Policy:     failedPolicy,
		Pause:      state == pause.Paused,
		AllMembers: true,
	}
	if state == pause.HalfOpen {
		l.MaxRecords = 1
	}
	return l
}

// isLimitActive reports whether the cause of a limit still exists.
func (c *Controller) isLimitActive(l fetchlimit.Limit, group string) bool {
	switch l.Reason {
	case fetchlimit.ByRule:
		return slices.ContainsFunc(c.cfg.Rules, func(rules fetchlimit.Rules) bool { return rules.InForce(l) })
	case fetchlimit.PolicyDown:
		return c.cfg.Policies.Pauses() && l == c.policyDownLimit()
	case fetchlimit.PolicyFailed:
		current, isLimited := c.failureLimit([]byte(group))
		return isLimited && l == current
	case fetchlimit.SlowStarting:
		return c.paces.HoldsBack(l)
	case fetchlimit.HoldsRecords, fetchlimit.NotRejoined:
		return c.removals.IsLimitActive(l)
	}

	return true // a drain lasts until the proxy has stopped, and a quota for as long as it holds fetches back
}

// recordLimitIfActive records a limit, unless it has ended while its request was at the broker: it would seem to begin
// again.
func (c *Controller) recordLimitIfActive(l fetchlimit.Limit, m fetchlimit.Member) {
	if l.Rule == "" || c.isLimitActive(l, m.Group) {
		c.activeLimits.RecordLimited(l, m)
	}
}

func isSlowStart(l fetchlimit.Limit) bool { return l.Reason == fetchlimit.SlowStarting }

func isPause(l fetchlimit.Limit) bool { return l.IsPause() }

func removesMember(l fetchlimit.Limit) bool {
	return l.Leave && !l.DryRun && l.Reason == fetchlimit.ByRule
}

// referencedBytes returns the memory that a member's names and a slice of limits refer to.
func referencedBytes(m fetchlimit.Member, limits []fetchlimit.Limit) int {
	return len(m.Group) + len(m.ID) + len(m.ClientID) + int(unsafe.Sizeof(fetchlimit.Limit{}))*cap(limits)
}
