package chaos

import (
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	"github.com/ackproxy/ackproxy/policy"
)

// newSwitch returns a Switch, and a channel with the reason for each end.
func newSwitch(t *testing.T) (*Switch, chan string) {
	t.Helper()
	chain, err := policy.NewChain()
	if err != nil {
		t.Fatal(err)
	}

	ended := make(chan string, 10)
	s := &Switch{Chain: chain, Kill: filepath.Join(t.TempDir(), "chaos.off"), Changed: func(now Status) {
		if !now.Armed {
			ended <- now.Ended
		}
	}}

	t.Cleanup(func() { s.Off("the test is over") })
	return s, ended
}

func scenario(t *testing.T) *Scenario {
	t.Helper()
	s, m := ParseWithPlaces([]byte(`{rules: [{name: x, match: {group: g}, do: {disconnect: true}}]}`))
	if s.CheckScope(m); m.Err() != nil {
		t.Fatalf("scenario: got %v, want it valid", m.Err())
	}
	return s
}

// waitFor waits until the scenario has ended, and checks that the chain asks nobody any more.
func waitFor(t *testing.T, s *Switch, ended <-chan string, why string) {
	t.Helper()
	select {
	case got := <-ended:
		if !strings.Contains(got, why) || s.Chain.Asks(true) || s.Status().Armed {
			t.Errorf("ended because %q, want %q; %+v", got, why, s.Status())
		}
	case <-time.After(time.Minute):
		t.Fatalf("status after a minute: got %+v, want the scenario ended", s.Status())
	}
}

func TestKillSwitches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, ended := newSwitch(t)
		for _, kill := range []struct {
			why string
			do  func()
		}{
			{"somebody", func() { s.Off("somebody wants that") }},
			{"exists", func() {
				if err := os.WriteFile(s.Kill, nil, 0o600); err != nil {
					t.Error(err)
				}
			}},
		} {
			if err := s.Arm("x", scenario(t), Terms{For: time.Hour}); err != nil {
				t.Fatal(err)
			}
			if now := s.Status(); !now.Armed || now.Left <= 0 || !s.Chain.Asks(false) {
				t.Errorf("status: got %+v, want it armed in the chain, with time left", now)
			}
			if err := s.Arm("y", scenario(t), Terms{For: time.Hour}); err == nil {
				t.Error("a second scenario was armed, want an error")
			}
			kill.do()
			waitFor(t, s, ended, kill.why)
		}

		if err := s.Arm("x", scenario(t), Terms{For: time.Hour}); err == nil ||
			!strings.Contains(err.Error(), "chaos.off forbids it") {
			t.Errorf("Arm with the kill file: got %v, want an error that names the file", err)
		}
	})
}

func TestAlwaysATimeLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, ended := newSwitch(t)
		for _, d := range []time.Duration{0, -1, Longest + 1} {
			if err := s.Arm("x", scenario(t), Terms{For: d}); err == nil {
				t.Errorf("Arm accepted the duration %s, want an error", d)
			}
		}
		if err := s.Arm("x", scenario(t), Terms{For: time.Millisecond}); err != nil {
			t.Fatal(err)
		}
		waitFor(t, s, ended, "time is over")
	})
}

// jumped returns a time as if somebody had changed the wall clock, but not the monotonic clock. Package time has no
// function for that.
func jumped(at time.Time, seconds int64) time.Time {
	const nanoseconds = 30 // bits below the seconds, in a time with a monotonic reading
	wall := (*uint64)(unsafe.Pointer(&at))
	*wall += uint64(seconds) << nanoseconds
	return at
}

// TestWallClockJumps changes the wall clock by a day while a scenario is armed. The scenario still lasts as long as
// planned.
func TestWallClockJumps(t *testing.T) {
	const day = 24 * 3600
	if now := time.Now(); jumped(now, day).Unix() != now.Unix()+day || jumped(now, day).Sub(now) != 0 {
		t.Fatal("jumped: want it to move the wall clock by a day, and not the monotonic clock")
	}

	for _, jump := range []int64{day, -day} {
		s, ended := newSwitch(t)
		var later atomic.Int64 // added to the monotonic clock
		var wall atomic.Int64
		s.now = func() time.Time { return jumped(time.Now().Add(time.Duration(later.Load())), wall.Load()) }

		if err := s.Arm("x", scenario(t), Terms{For: time.Hour}); err != nil {
			t.Fatal(err)
		}

		wall.Store(jump)
		if left := s.Status().Left; left < 50*time.Minute || left > time.Hour {
			t.Errorf("%s are left after a jump by %d s, want 50 to 60 minutes", left, jump)
		}

		later.Store(int64(time.Hour))
		waitFor(t, s, ended, "time is over")
	}
}

func TestParseProtect(t *testing.T) {
	p, err := ParseProtect([]string{"group:payments-*", "topic:a", "principal:User:bob"})
	if err != nil || len(p.Groups) != 1 || len(p.Topics) != 1 || p.Principals[0] != "User:bob" {
		t.Errorf("ParseProtect() = %+v, %v; want one group, one topic and User:bob", p, err)
	}

	p, _ = ParseProtect([]string{"group: a ", "principal:bob"})
	if !slices.Contains(p.Groups, "a") || !slices.Contains(p.Principals, "User:bob") {
		t.Errorf("with spaces and without User: got %+v, want the group a and User:bob", p)
	}

	for _, bad := range []string{"payments", "group:", "user:bob"} {
		if _, err := ParseProtect([]string{bad}); err == nil {
			t.Errorf("ParseProtect accepted %s, want an error", bad)
		}
	}
}

// TestEndsOnce: a check that comes late does nothing if the scenario has already ended, or if another one is armed.
func TestEndsOnce(t *testing.T) {
	s, ended := newSwitch(t)
	if err := s.Arm("x", scenario(t), Terms{For: time.Hour}); err != nil {
		t.Fatal(err)
	}

	first, armed := s.ended, s.policy
	s.Off("somebody wants that")
	waitFor(t, s, ended, "somebody")

	if v := decide(t, armed, accepts(10, "a")); !reflect.DeepEqual(v, policy.Verdict{}) {
		t.Errorf("after Off: got %+v, want no fault", v)
	}

	s.now = func() time.Time { return time.Now().Add(2 * time.Hour) }
	s.endIfExpiredOrKilled(first)
	s.now = nil

	if err := s.Arm("y", scenario(t), Terms{For: time.Hour}); err != nil {
		t.Fatal(err)
	}

	s.endIfExpiredOrKilled(first)
	if !s.Status().Armed || len(ended) > 0 {
		t.Errorf("after a poll for the first scenario: got %+v, want the second still armed", s.Status())
	}
}
