package pause

import (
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

			g.RecordSuccess(req.GroupID, g.PassedRecords(req, &policy.Decision{
				Partitions: []policy.Decided{{Pieces: []policy.Piece{{First: c.firstAcked, Last: 9}}}},
				Trail:      []policy.Step{{Policy: "p", Took: c.took}},
			}))
			if got, _ := g.State(req.GroupID); got != c.want {
				t.Errorf("%s: got the state %v, want %v", name, got, c.want)
			}
		})
	}
}
