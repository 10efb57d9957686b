package proxy

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/ackproxy/ackproxy/policy"
)

// failingAfter is how many decisions of a policy must fail in a row before it counts as failing.
const failingAfter = 3

// failureRuns counts the decisions of each policy that have failed since its last good one.
type failureRuns struct {
	byPolicy sync.Map // of *atomic.Int64
}

// recordResult extends or resets a policy's streak after a decision or a probe. A plugin that is down starts afresh with its next process.
func (f *failureRuns) note(name string, err error) {
	if errors.Is(err, policy.ErrTooMuch) { // that says nothing about the policy
		return
	}
	if err != nil && !errors.Is(err, policy.ErrDown) {
		run, _ := f.byPolicy.LoadOrStore(name, new(atomic.Int64))
		run.(*atomic.Int64).Add(1)
	} else if run, known := f.byPolicy.Load(name); known {
		run.(*atomic.Int64).Store(0)
	}
}

// FailingPolicies returns the names of the policies whose last three decisions about delivered records have all failed.
func (s *Server) FailingPolicies() (names []string) {
	for name, run := range s.metrics.failureRuns.byPolicy.Range {
		if run.(*atomic.Int64).Load() >= failingAfter {
			names = append(names, name.(string))
		}
	}
	slices.Sort(names)
	return names
}
