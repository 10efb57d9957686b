package backoff

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestAttemptsPerMinute(t *testing.T) {
	for name, c := range map[string]struct {
		urge        func(*Urgency)
		least, most int
	}{
		"in the background":    {func(*Urgency) {}, 2, 3},
		"with constant demand": {(*Urgency).RetryNow, 60, 60},
		"during the budget of one record": {func(u *Urgency) {
			if u.retryNowDeadline.Load() == nil {
				budget, cancel := context.WithTimeout(context.Background(), 10*time.Second)
				defer cancel()
				u.RetryNowDuring(budget)
			}
		}, 13, 14},
		"during a shutdown": {(*Urgency).SkipBackoff, 120, 120},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := Backoff{Urgency: new(Urgency)}
			failForAMinute := func(urge func(*Urgency)) (attempts int) {
				for began := time.Now(); time.Since(began) < time.Minute; attempts++ {
					b.Fail()
					urge(b.Urgency)
					b.Wait(t.Context())
				}
				return attempts
			}

			failForAMinute(func(*Urgency) {})
			if n := failForAMinute(c.urge); n < c.least || n > c.most {
				t.Errorf("%s: %d attempts in the second minute, want %d to %d", name, n, c.least, c.most)
			}

			b.Reset()
			b.Fail()
			if b.Delay() != minDelay {
				t.Errorf("%s: a new outage begins with %v, want %v", name, b.Delay(), minDelay)
			}
		})
	}
}
