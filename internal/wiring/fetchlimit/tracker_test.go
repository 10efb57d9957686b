package fetchlimit

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

type rig struct {
	Tracker
	lifted atomic.Bool

	began time.Time
	mu    sync.Mutex
	lines []event.Control
	said  []string
}

func newRig() *rig {
	r := &rig{began: time.Now()}
	r.Log = zerolog.Nop()
	r.IsLimitActive = func(Limit, string) bool { return !r.lifted.Load() }
	r.Report = func(kind string, c *event.Control) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.lines = append(r.lines, *c)
		r.said = append(r.said,
			fmt.Sprintf("%s %s %d", time.Since(r.began).Truncate(time.Second), kind, len(c.Members)))
	}
	return r
}

func (r *rig) want(t *testing.T, lines ...string) {
	t.Helper()
	r.Close()
	if !slices.Equal(r.said, lines) {
		t.Errorf("the lines are %q, want %q", r.said, lines)
	}

	r.Tracker.mu.Lock()
	defer r.Tracker.mu.Unlock()
	if len(r.waiting) > 0 || len(r.quotaUsed) > 0 {
		t.Errorf("the groups %v and the quotas %v are left, want none", r.waiting, r.quotaUsed)
	}
}

var pause = Limit{Reason: ByRule, Rule: "r", Pause: true}

func TestStartRepetitionAndEnd(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig()
		r.RecordLimited(pause, Member{Group: "g", ID: "a"})
		time.Sleep(10 * time.Second)
		r.RecordLimited(pause, Member{Group: "g", ID: "b"})
		time.Sleep(90 * time.Second)
		r.lifted.Store(true)
		time.Sleep(time.Second)
		r.want(t, "0s limited 1", "10s limited 2", "1m10s limited 2", "1m40s limit_ended 2")

		end := r.lines[len(r.lines)-1]
		if !end.From.Equal(r.began) || end.To.Sub(end.From).Truncate(time.Second) != 100*time.Second ||
			end.Limit.Fetches != 2 || end.Limit.AtStop {
			t.Errorf("the end is %+v with %+v, want 100 s and two fetches", end, end.Limit)
		}
	})
}

func TestMemberThatStopsFetchingIsForgotten(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig()
		r.RecordLimited(pause, Member{Group: "g", ID: "a"})
		time.Sleep(90 * time.Second)
		r.RecordLimited(pause, Member{Group: "g", ID: "b"})
		time.Sleep(10 * time.Second)
		r.want(t, "0s limited 1", "1m0s limited 1", "1m30s limited 1", "1m40s limit_ended 1")
	})
}

func TestOnlyTheNamedGroupIsReportedAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig()
		r.RecordLimited(pause, Member{Group: "g"})
		for _, group := range []string{"other", "g"} {
			time.Sleep(10 * time.Second)
			r.ReportAgain(group)
		}
		time.Sleep(10 * time.Second)
		r.want(t, "0s limited 1", "20s limited 1", "30s limit_ended 1")
	})
}

func TestBriefLimitsAndRatesEndWithTheirLastFetch(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig()
		for _, l := range []Limit{{Reason: Delay}, {Reason: ByRule, Rate: 3}} {
			for range 5 {
				r.RecordLimited(l, Member{Group: "g"})
				time.Sleep(time.Second)
			}
			time.Sleep(55 * time.Second)
		}

		r.want(t, "0s limited 1", "34s limit_ended 1", "1m0s limited 1", "1m34s limit_ended 1")
		for _, end := range []event.Control{r.lines[1], r.lines[3]} {
			if end.To.Sub(end.From) != 4*time.Second || end.Limit.AtStop {
				t.Errorf("the limit %s has lasted from %v to %v, want 4 s", end.Reason, end.From, end.To)
			}
		}
	})
}

func TestStopIsNoEndOfTheCause(t *testing.T) {
	t.Parallel()
	r := newRig()
	r.RecordLimited(pause, Member{Group: "g"})
	r.Close()
	r.RecordLimited(pause, Member{Group: "late"})
	r.Close()
	if len(r.lines) != 2 || !r.lines[1].Limit.AtStop {
		t.Errorf("the lines are %q, want a start, and an end with at_stop", r.said)
	}
}

func TestOnePrincipalCannotFillTheLog(t *testing.T) {
	testenv.Bulk(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig()
		for i := range 2 * maxPerPrincipal {
			r.RecordLimited(pause, Member{Principal: "User:many", Group: fmt.Sprint(i)})
			r.RecordLimited(pause, Member{
				Principal: "User:many",
				Group:     "0",
				ID:        fmt.Sprint(i),
				ClientID:  strings.Repeat("x", 1000),
			})
		}

		r.RecordLimited(pause, Member{Principal: "User:other", Group: "other"})
		time.Sleep(abandonedAfter + 4*time.Minute)
		r.Close()

		if most := (maxPerPrincipal + 1) * 13; len(r.lines) > most {
			t.Errorf("%d lines without another fetch, want %d at most", len(r.lines), most)
		}
		if !slices.ContainsFunc(r.lines, func(c event.Control) bool { return c.Limit.Group == "other" }) {
			t.Error("the limit of another principal has no event")
		}

		for _, c := range r.lines {
			if len(c.Members) > maxMembers || len(c.Members[len(c.Members)-1].ClientID) > maxName {
				t.Fatalf("a line has the members %v, want %d short ones at most", c.Members, maxMembers)
			}
		}
	})
}

func TestCapsHideNoPause(t *testing.T) {
	testenv.Bulk(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig()
		for i := range maxPerPrincipal {
			r.RecordLimited(Limit{Reason: ByRule, MaxRecords: 5}, Member{Group: fmt.Sprint(i)})
		}

		r.RecordLimited(pause, Member{Group: "payouts"})
		time.Sleep(abandonedAfter + time.Second)
		var left []string
		r.Each(func(_ Limit, group string) { left = append(left, group) })
		r.Close()

		if !slices.Equal(left, []string{"payouts"}) {
			t.Errorf("%d limits are left without a fetch, want only the pause", len(left))
		}
	})
}

func TestLinesSayWhileALeaveIsUnseen(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, m := newRig(), Member{Group: "g", ID: "a"}
		r.RecordLimited(pause, m)
		for _, seen := range []bool{false, true} {
			time.Sleep(10 * time.Second)
			r.RecordLeave(pause, m, seen)
		}

		time.Sleep(10 * time.Second)
		r.Close()
		var got []bool
		for _, c := range r.lines {
			got = append(got, c.Limit.LeaveUnseen)
		}

		if want := []bool{false, true, false, false}; !slices.Equal(got, want) {
			t.Errorf("the lines have leave_unseen %v, want %v", got, want)
		}
	})
}
