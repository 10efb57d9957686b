package proxy

import (
	"slices"
	"sync"
	"sync/atomic"
)

// failingAfter is how many decisions of a policy must fail in a row before it counts as failing.
const failingAfter = 3

// failureRuns counts the decisions of each policy that have failed since its last good one.
type failureRuns struct {
	byPolicy sync.Map // of *atomic.Int64
}

func (f *failureRuns) note(policy string, failed bool) {
	run, known := f.byPolicy.Load(policy)
	switch {
	case failed && !known:
		run, _ = f.byPolicy.LoadOrStore(policy, new(atomic.Int64))
		run.(*atomic.Int64).Add(1)
	case failed:
		run.(*atomic.Int64).Add(1)
	case known:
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
