package pause

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ackproxy/ackproxy/policy"
)

func TestSkippedDecisionEndsNoPause(t *testing.T) {
	for name, c := range map[string]struct {
		firstAcked int64
		took       time.Duration
		want       State
	}{
		"skipped, and a failed record is left":  {firstAcked: 1, want: Paused},
		"skipped, and no failed record is left": {want: Running},
		"decided":                               {firstAcked: 1, took: time.Millisecond, want: Running},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := &Groups{Context: t.Context(), Down: func() bool { return false }, WaitGroup: new(sync.WaitGroup)}
			req := &policy.Request{GroupID: []byte("a"), Held: offsetsHeld(0, 9)}
			g.RecordFailure("a", req.Held, func() Failure { return Failure{Policy: "p", Err: errors.New("failed")} })

			g.RecordDecision(req, &policy.Decision{
				Partitions: []policy.Decided{{Pieces: []policy.Piece{{First: c.firstAcked, Last: 9}}}},
				Trail:      []policy.Step{{Policy: "p", Took: c.took}},
			})
			if got, _ := g.State(req.GroupID); got != c.want {
				t.Errorf("%s: got the state %v, want %v", name, got, c.want)
			}
		})
	}
}

func TestFailedRecordsMustPassInEachPartition(t *testing.T) {
	pieces := []policy.Piece{{First: 0, Last: 9}}
	decided := []policy.Decided{{Index: 0, Pieces: pieces}, {Index: 1, Pieces: pieces}}
	for passed, want := range map[int]State{1: Paused, 2: Running} {
		synctest.Test(t, func(t *testing.T) {
			g := &Groups{Context: t.Context(), Down: func() bool { return false }, WaitGroup: new(sync.WaitGroup)}
			req := &policy.Request{GroupID: []byte("a"), Held: append(offsetsHeld(0, 9), offsetsHeld(0, 9)...)}
			req.Held[1].Partition = 1
			g.RecordFailure("a", req.Held, func() Failure { return Failure{Policy: "p", Err: errors.New("failed")} })

			g.RecordDecision(req, &policy.Decision{Partitions: decided[:passed], Trail: []policy.Step{{Policy: "p"}}})
			if got := stateOf(g); got != want {
				t.Errorf("%d of 2 partitions have passed: got the state %v, want %v", passed, got, want)
			}
		})
	}
}

func TestSkippedDecisionEndsNoOutage(t *testing.T) {
	for took, want := range map[time.Duration]State{0: Paused, time.Millisecond: HalfOpen} {
		synctest.Test(t, func(t *testing.T) {
			g := &Groups{Context: t.Context(), Down: func() bool { return false }, WaitGroup: new(sync.WaitGroup)}
			err := errors.New("failed")
			fail := func(offset int) {
				g.RecordFailure("a", offsetsHeld(offset, offset), func() Failure {
					return Failure{Policy: "p", Err: err, Probe: func(context.Context) error { return err }}
				})
				time.Sleep(backoff[0].longest + time.Second)
			}

			fail(0)
			req := &policy.Request{GroupID: []byte("a"), Held: offsetsHeld(1, 1)}
			g.RecordDecision(req, &policy.Decision{Trail: []policy.Step{{Policy: "p", Took: took}}})
			time.Sleep(trialTime)
			if got, _ := g.State(req.GroupID); got != Running {
				t.Errorf("got the state %v after the trial, want %v", got, Running)
			}

			time.Sleep(2 * trialTime)
			fail(2)
			if got, _ := g.State(req.GroupID); got != want {
				t.Errorf("a decision of %v: got the state %v after the time of a first pause, want %v", took, got, want)
			}
		})
	}
}
