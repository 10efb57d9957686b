package removal

import (
	"fmt"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/wiring/fetchlimit"
)

type connection struct{ closed bool }

func (c *connection) IsOpen() bool { return !c.closed }

var (
	rule  = fetchlimit.Limit{Reason: fetchlimit.ByRule, Rule: "bad-pod", Pause: true, Leave: true}
	alice = fetchlimit.Member{Principal: "User:alice", Group: "g", ID: "m", ClientID: "pod-0"}
)

func TestStepsOfAReturn(t *testing.T) {
	var ms Members
	ms.RecordLeave(alice, rule)
	step, why := ms.NextStep(alice.Key(), true, true)
	if _, stays := ms.LimitWhileHolding(alice.Key()); step != Stay || !stays || !ms.IsLimitActive(why) ||
		why.Rule != rule.Rule {
		t.Errorf("while it holds records, the step is %d, for %+v; want it to stay out, with the name of its rule",
			step, why)
	}

	for _, want := range []Step{CheckLast, Return} {
		if step, _ = ms.NextStep(alice.Key(), false, true); step != want || ms.IsLimitActive(why) {
			t.Errorf("with open sessions, the step is %d, want %d, and the limit over", step, want)
		}
	}

	ms.RecordRefusal(alice.Key(), new(connection))
	if step, _ = ms.NextStep(alice.Key(), true, true); step != Pass {
		t.Errorf("after it has learnt that it was out, the step is %d, want its heartbeats to pass", step)
	}
}

func TestWhoHasNotJoined(t *testing.T) {
	renamed := fetchlimit.MemberKey{Principal: alice.Principal, Group: "g", ID: "new"}
	for name, c := range map[string]struct {
		then func(*Members, *connection)
		want int
	}{
		"it does nothing": {func(*Members, *connection) {}, 1},
		"it joins": {func(ms *Members, _ *connection) {
			ms.RecordJoin(alice.Key(), new(connection))
		}, 0},
		"it joins with a new id": {func(ms *Members, c *connection) { ms.RecordJoin(renamed, c) }, 0},
		"a peer joins": {func(ms *Members, _ *connection) {
			ms.RecordJoin(renamed, new(connection))
		}, 1},
		"it has joined through another path": {func(ms *Members, _ *connection) {
			ms.RecordInGroup(alice.Key(), nil)
		}, 0},
		"it closes its connection": {func(_ *Members, c *connection) { c.closed = true }, 1},
		"it joins with a new id and a new connection": {func(ms *Members, c *connection) {
			c.closed = true
			ms.RecordJoin(renamed, new(connection))
		}, 0},
		"another principal joins": {func(ms *Members, c *connection) {
			c.closed = true
			ms.RecordJoin(fetchlimit.MemberKey{Principal: "User:carol", Group: "g", ID: "m"}, c)
		}, 1},
		"it joins another group": {func(ms *Members, c *connection) {
			c.closed = true
			ms.RecordJoin(fetchlimit.MemberKey{Principal: alice.Principal, Group: "other", ID: "m"}, c)
		}, 1},
	} {
		var ms Members
		over := new(connection)
		ms.RecordLeave(alice, rule)
		ms.RecordRefusal(alice.Key(), over)
		c.then(&ms, over)

		early, _ := ms.Sweep(time.Now())
		late, _ := ms.Sweep(time.Now().Add(RejoinTimeout + time.Second))
		if len(early) > 0 || len(late) != c.want || ms.Any() != (c.want > 0) {
			t.Errorf("%s: %d members are named at once, and %d later; want 0 and %d",
				name, len(early), len(late), c.want)
		}
		if len(late) > 0 && (late[0].Member != alice || !ms.IsLimitActive(late[0].Limit)) {
			t.Errorf("%s: %+v, want the member with a limit in force", name, late[0])
		}

		over.closed = true
		if again, _ := ms.Sweep(time.Now().Add(time.Hour)); len(again) > 0 || ms.Any() {
			t.Errorf("%s: %d members are named after their process has ended, want all forgotten", name, len(again))
		}
		if len(ms.counts) > 0 {
			t.Errorf("%s: the counts %v are left, want none", name, ms.counts)
		}
	}
}

func TestHeartbeatsElsewhere(t *testing.T) {
	for leaves, want := range map[bool]int{false: 1, true: 0} {
		var ms Members
		ms.RecordPausedFetch(alice, rule)
		if leaves {
			ms.RecordLeave(alice, rule)
		}
		if _, elsewhere := ms.Sweep(time.Now().Add(maxHeartbeatInterval)); len(elsewhere) != want {
			t.Errorf("a heartbeat has become a leave: %v; %d members are named, want %d", leaves, len(elsewhere), want)
		}
	}
}

func TestNoPrincipalTakesTheRoomOfAnother(t *testing.T) {
	var ms Members
	for i := range 2 * maxPerPrincipal {
		ms.RecordLeave(fetchlimit.Member{Principal: "User:carol", Group: "g", ID: fmt.Sprint(i)}, rule)
	}
	ms.RecordLeave(alice, rule)
	if step, _ := ms.NextStep(alice.Key(), true, false); step != Stay || len(ms.byKey) != maxPerPrincipal+1 {
		t.Errorf("the step is %d, and %d members are kept; want it to stay out, and %d",
			step, len(ms.byKey), maxPerPrincipal+1)
	}
}
