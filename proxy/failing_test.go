package proxy

import (
	"errors"
	"testing"

	"github.com/ackproxy/ackproxy/policy"
)

func TestFailingPolicies(t *testing.T) {
	t.Parallel()
	bad := errors.New("no")
	for _, c := range []struct {
		results []error
		want    int
	}{
		{[]error{nil, bad, bad, bad}, 1},
		{[]error{bad, bad, nil, bad}, 0},
		{[]error{bad, bad, bad, nil}, 0},
		{[]error{bad, bad, policy.ErrTooMuch}, 0},
		{[]error{bad, bad, bad, policy.ErrTooMuch}, 1},
		{[]error{bad, bad, bad, policy.ErrDown}, 0},
	} {
		s := &Server{metrics: new(metrics)}
		for _, err := range c.results {
			s.metrics.failureStreaks.recordResult("mine", err)
		}
		if got := s.FailingPolicies(); len(got) != c.want {
			t.Errorf("after %v: %q fail, want %d", c.results, got, c.want)
		}
	}
}
