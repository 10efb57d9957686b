package pause

import (
	"context"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/ackproxy/ackproxy/policy"
)

func stateOf(g *Groups) State {
	state, _ := g.State([]byte("a"))
	return state
}

func offsetsHeld(first, last int) []policy.Held {
	return []policy.Held{{Acquired: []policy.Acquisition{{First: int64(first), Last: int64(last)}}}}
}

// A member gets 100 records at a time, and rejects every tenth. In an outage, requests with a Reject fail, and all
// their records come again, up to five times.
func TestOutage(t *testing.T) {
	for name, c := range map[string]struct {
		outage, done time.Duration
		probe        string
		givenUp      int
	}{
		"one failure":      {time.Millisecond, time.Second, "exact", 0},
		"with probes":      {time.Minute, 65 * time.Second, "exact", 0},
		"without":          {time.Minute, 85 * time.Second, "", 0},
		"probes mislead":   {time.Minute, 85 * time.Second, "succeeds", 0},
		"a crash":          {time.Minute, 85 * time.Second, "forbidden", 0},
		"long":             {5 * time.Minute, 305 * time.Second, "exact", 1},
		"long, without":    {5 * time.Minute, 6 * time.Minute, "", 1},
		"long, misleading": {5 * time.Minute, 6 * time.Minute, "succeeds", 2},
		"a poison record":  {0, 200 * time.Second, "fails", 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := Groups{Context: t.Context(), Down: func() bool {
				return false
			}, Log: zerolog.Nop(), WaitGroup: new(sync.WaitGroup)}
			began := time.Now()

			var f Failure
			if c.probe == "forbidden" {
				f.Err = policy.ErrDown
			}

			if c.probe != "" {
				f.Probe = func(context.Context) error {
					if c.probe == "forbidden" {
						t.Error("the request that may have caused the crash is repeated")
					}
					if c.probe == "fails" || c.probe == "exact" && time.Since(began) < c.outage {
						return io.EOF
					}
					return nil
				}
			}

			var deliveries [300]int
			next, givenUp := 0, 0
			for ; next < len(deliveries) && time.Since(began) < c.done; time.Sleep(10 * time.Millisecond) {
				synctest.Wait()
				end := min(next+[]int{Running: 100, Paused: 0, HalfOpen: 1}[stateOf(&g)], len(deliveries))
				if end == next {
					continue
				}

				held, rejects := offsetsHeld(next, end-1), false
				for i := next; i < end; i++ {
					deliveries[i]++
					rejects = rejects || i%10 == 5
				}

				if rejects && time.Since(began) < c.outage || c.probe == "fails" && next <= 55 && 55 < end {
					g.RecordFailure("a", held, func() Failure { return f })
				} else {
					g.RecordSuccess([]byte("a"), held)
					next = end
				}

				for ; next < end && deliveries[next] == 5; next++ {
					givenUp++
				}
			}

			time.Sleep(trialTime) // records that were given up never pass
			if givenUp > c.givenUp || next < len(deliveries) || len(g.Names()) != 0 {
				t.Errorf("%s: got %d of %d records archived and %d paused groups, want at most %d of %d and none",
					name, givenUp, next, len(g.Names()), c.givenUp, len(deliveries))
			}

			g.WaitGroup.Wait()
			if len(g.groups) > 0 {
				t.Errorf("%s: the group is never forgotten", name)
			}
		})
	}
}

// The policy fails once, and allows no probe. No later request is like the one that has failed.
func TestPolicyThatWorksAgain(t *testing.T) {
	for name, c := range map[string]struct {
		failures int  // in a row, of the same records
		repeated bool // the client repeats its request, with success
		within   time.Duration
	}{
		"the request is repeated":              {1, true, 0},
		"it is repeated after three failures":  {3, true, 0},
		"it is not repeated":                   {1, false, 4 * time.Second},
		"its records go to another proxy then": {2, false, 8 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := Groups{Context: t.Context(), Down: func() bool {
				return false
			}, Log: zerolog.Nop(), WaitGroup: new(sync.WaitGroup)}
			for first := 0; first < 30; first += 10 { // a later failure of other records is no worse than the first
				for range c.failures {
					for stateOf(&g) == Paused {
						time.Sleep(time.Second)
					}
					g.RecordFailure("a", offsetsHeld(first, first+9), func() Failure {
						return Failure{Err: policy.ErrDown}
					})
				}

				if c.repeated {
					g.RecordSuccess([]byte("a"), offsetsHeld(first, first+9))
				}

				began := time.Now()
				for next := 1000; stateOf(&g) != Running; next++ {
					time.Sleep(100 * time.Millisecond)
					if stateOf(&g) == HalfOpen {
						g.RecordSuccess([]byte("a"), offsetsHeld(next, next))
					}
				}

				if took := time.Since(began); took > c.within {
					t.Errorf("%s: the pause has ended after %v, want %v at most", name, took, c.within)
				}

				g.RecordSuccess([]byte("a"), offsetsHeld(first, first+9))
				time.Sleep(10 * time.Second)
			}

			g.WaitGroup.Wait()
		})
	}
}

// A record passes in between, as when it is released, although the policy is still broken for its Reject.
func TestRecordThatFailsAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := Groups{Context: t.Context(), Down: func() bool {
			return false
		}, Log: zerolog.Nop(), WaitGroup: new(sync.WaitGroup)}
		for _, want := range []time.Duration{0, 4 * time.Second, 16 * time.Second, time.Minute} {
			began := time.Now()
			g.RecordFailure("a", offsetsHeld(7, 7), func() Failure { return Failure{Err: io.EOF} })
			for stateOf(&g) == Paused {
				time.Sleep(300 * time.Millisecond)
			}
			if took := time.Since(began).Truncate(time.Second); took != want {
				t.Errorf("a pause of %v, want %v", took, want)
			}
			g.RecordSuccess([]byte("a"), offsetsHeld(7, 7))
			time.Sleep(10 * time.Second)
		}

		g.WaitGroup.Wait()
	})
}
