package pause

import (
	"context"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
)

// A member fails at once with whatever it gets. An outage of a minute must not take the five deliveries of its records.
func TestOutage(t *testing.T) {
	for name, c := range map[string]struct {
		outage, resumed time.Duration
		probe           string
		failures        int
	}{
		"one failure":      {time.Millisecond, time.Second, "true", 1},
		"with probes":      {time.Minute, 65 * time.Second, "true", 3},
		"without":          {time.Minute, 81 * time.Second, "", 4},
		"probes mislead":   {time.Minute, 81 * time.Second, "succeeds", 4},
		"a poison request": {time.Millisecond, 11 * time.Second, "fails", 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := Groups{Context: t.Context(), Down: func() bool { return false }, Log: zerolog.Nop(), Work: new(sync.WaitGroup)}
			began, failures := time.Now(), 0
			f := Failure{Redelivered: true}
			if c.probe != "" {
				f.Probe = func(context.Context) error {
					if c.probe == "fails" || c.probe == "true" && time.Since(began) < c.outage {
						return io.EOF
					}
					return nil
				}
			}
			for ; time.Since(began) < c.resumed; time.Sleep(10 * time.Millisecond) {
				synctest.Wait()
				if g.State([]byte("a")) != Paused && time.Since(began) < c.outage {
					g.Fail("a", func() Failure { return f })
					failures++
				}
				if g.State([]byte("a")) == Paused || time.Since(began) >= c.outage {
					g.Succeed([]byte("a")) // in a pause, this stands for the Accept of another member
				}
				if g.State([]byte("b")) != Running {
					t.Fatalf("%s: another group is paused", name)
				}
			}
			if failures != c.failures || g.Count() != 0 {
				t.Errorf("%s: %d failures, %d paused groups", name, failures, g.Count())
			}
			g.Work.Wait()
			if len(g.groups) > 0 {
				t.Errorf("%s: the group is never forgotten", name)
			}
		})
	}
}
