package pause

import (
	"context"
	"io"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/ackproxy/ackproxy/policy"
)

// A member gets 100 records at a time, and rejects every tenth. In an outage, requests with a Reject fail, and all their records
// come again, up to five times.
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
			g := Groups{Context: t.Context(), Down: func() bool { return false }, Log: zerolog.Nop(), Work: new(sync.WaitGroup)}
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
				end := min(next+[]int{Running: 100, Paused: 0, HalfOpen: 1}[g.State([]byte("a"))], len(deliveries))
				if end == next {
					continue
				}
				f.Request = Request{Redelivered: slices.Max(deliveries[next:end]) > 0}
				for i := next; i < end; i++ {
					deliveries[i]++
					if i%10 == 5 {
						f.Types = 1 << policy.Reject
					}
				}
				if f.Types != 0 && time.Since(began) < c.outage || c.probe == "fails" && next <= 55 && 55 < end {
					g.Fail("a", func() Failure { return f })
				} else {
					g.Succeed([]byte("a"), func() Request { return f.Request }, func(string) bool { return true })
					next = end
				}
				for ; next < end && deliveries[next] == 5; next++ {
					givenUp++
				}
			}
			if givenUp > c.givenUp || next < len(deliveries) || g.Count() != 0 {
				t.Errorf("%s: %d of %d records are given up, %d paused groups", name, givenUp, next, g.Count())
			}
			g.Work.Wait()
			if len(g.groups) > 0 {
				t.Errorf("%s: the group is never forgotten", name)
			}
		})
	}
}
