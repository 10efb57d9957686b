package proxy

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/ackproxy/ackproxy/policy"
)

// failingStreakLength is how many decisions of a policy must fail in a row before it counts as failing.
const failingStreakLength = 3

// failureStreaks counts the decisions of each policy that have failed since its last good one.
type failureStreaks struct {
	byPolicy sync.Map // the values are *atomic.Int64
}

// recordResult extends or resets a policy's streak after a decision or a probe. A plugin that is down starts afresh
// with its next process.
func (f *failureStreaks) recordResult(policyName string, err error) {
	if errors.Is(err, policy.ErrTooMuch) { // that says nothing about the policy
		return
	}
	if err != nil && !errors.Is(err, policy.ErrDown) {
		streak, _ := f.byPolicy.LoadOrStore(policyName, new(atomic.Int64))
		streak.(*atomic.Int64).Add(1)
	} else if streak, known := f.byPolicy.Load(policyName); known {
		streak.(*atomic.Int64).Store(0)
	}
}

// FailingPolicies returns the names of the policies whose last three decisions about delivered records have all failed.
func (s *Server) FailingPolicies() (names []string) {
	for name, streak := range s.metrics.failureStreaks.byPolicy.Range {
		if streak.(*atomic.Int64).Load() >= failingStreakLength {
			names = append(names, name.(string))
		}
	}
	slices.Sort(names)
	return names
}

// logForwardedFailures logs why a request has passed a policy undecided, once a minute for each policy. Other failures
// pause the group, which is logged with its cause.
func (s *Server) logForwardedFailures(decision *policy.Decision) {
	for i := range decision.Trail {
		step := &decision.Trail[i]
		isForwarded := step.Err != nil && step.Failed == policy.FailForward
		if isForwarded && !s.throttleRepeatedLog("", "failure of the policy "+step.Policy) {
			s.log.Warn().Str("policy", step.Policy).Err(step.Err).
				Msg("a policy has failed, so a request is forwarded without its decision")
		}
	}
}
