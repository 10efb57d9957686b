package findings

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
	. "github.com/ackproxy/ackproxy/internal/testkit/logtest"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// bypassScene is a read_committed group whose log has one transaction marker, and lacks the offsets 500 to 509. The
// brokers list a second member, which has had no delivery.
type bypassScene struct {
	second      Consumer
	listedSince int64
	absentAt    int64
	partition   int32
	options     ledger.Options
	facts       ledger.ExternalFacts
}

func TestOnlyABypassingMemberEndsTheExcuseForHoles(t *testing.T) {
	t.Parallel()
	const now = 300
	for name, c := range map[string]struct {
		change     func(*bypassScene)
		wantUnseen bool
	}{
		"it bypasses":               {func(*bypassScene) {}, true},
		"it is new":                 {func(s *bypassScene) { s.listedSince = now - 20 }, false},
		"it is idle":                {func(s *bypassScene) { s.second.Requests(200, 260, 100, `"api":"ShareFetch"`) }, false},
		"it is paused":              {func(s *bypassScene) { s.second.Limited(100, now, event.ReasonRule, PauseByRule) }, false},
		"it joined before the hole": {func(s *bypassScene) { s.absentAt = 40 }, true},
		"it joined after the hole":  {func(s *bypassScene) { s.absentAt = 90 }, false},
		"it last fetched before the window": {func(s *bypassScene) {
			s.second.Requests(1, 2, 100, `"api":"ShareFetch"`)
			s.options.Window = 270 * time.Second
		}, false},
		"it bypasses a window": {func(s *bypassScene) { s.options.Window = 270 * time.Second }, true},
		"other partition":      {func(s *bypassScene) { s.partition = 1 }, false},
		"an earlier time":      {func(s *bypassScene) { s.options.Until = Time(now - 1) }, false},
		"a proxy is silent": {func(s *bypassScene) {
			s.facts.Silent = map[string]time.Time{"pod-b/0a1b2c3d": Time(100)}
		}, false},
		"it joins a pause": {func(s *bypassScene) {
			s.second.Log.Member("pod-c").Limited(100, now, event.ReasonRule, PauseByRule)
			s.listedSince = now - 50
		}, false},
		"it bypasses a pause": {func(s *bypassScene) {
			s.second.Log.Member("pod-c").Limited(100, now, event.ReasonRule, PauseByRule)
		}, true},
		"a refused client claims its id": {func(s *bypassScene) {
			s.second.Requests(200, 260, 1, `"api":"ShareFetch","error_code":30`)
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			l := &Log{Version: "0.11.0"}
			first := l.Member("pod-a")
			first.Deliver(0, 0, 9, 1, 9).Ack(0.5, "accept")
			for i := int64(1); i < now; i++ {
				if i != 50 {
					first.Deliver(float64(i), 10*i, 10*i+9, 1).Ack(float64(i)+0.5, "accept")
				}
			}
			s := bypassScene{second: l.Member("pod-b"), listedSince: 100, options: ledger.Options{Sink: "kafka:"}}
			c.change(&s)

			snapshotAt := func(at int64) *sharelag.Snapshot {
				config := sharelag.Config{sharelag.IsolationLevel: "read_committed"}
				snapshot := flow{arrive: 10, finish: 10, members: 2, config: config}.survey(at)
				members := snapshot.Groups["billing"].Members
				members[0].ID = first.ID
				members[1].ID = s.second.ID
				members[1].Assigned["orders"] = []int32{s.partition}
				return snapshot
			}
			a := New(s.options)
			if s.absentAt > 0 {
				before := snapshotAt(s.absentAt)
				before.Groups["billing"].Members[1].Assigned = nil
				a.RecordAssignedMembers(before)
			}
			a.RecordAssignedMembers(snapshotAt(s.listedSince))
			addAll(a, []byte(l.String()))
			s.facts.Brokers = snapshotAt(now)
			s.facts.Now = Time(now)
			r := a.Snapshot(s.facts)

			isExcused := strings.Contains(fmt.Sprint(r), "These logs show no delivery for")
			if isUnseen := r.Topics[0].Balance.Unseen == 10; isUnseen != c.wantUnseen || isExcused == isUnseen {
				t.Errorf("got unseen %v and excused %v, want unseen %v:\n%+v", isUnseen, isExcused, c.wantUnseen, r)
			}
			if name == "it is new" && !a.MayHaveBypass(s.facts) {
				t.Error("MayHaveBypass is false, want a second look")
			}
		})
	}
}

// The log is a file with a hole of ten aborted records. The brokers list only a member that is not in it.
func TestTodaysMembersSayNothingAboutAnEarlierLog(t *testing.T) {
	t.Parallel()
	leaves := func(m Consumer) { m.Close(101, Accepted) }
	stops := func(m Consumer) {
		m.Close(101, Accepted)
		m.Control(102, `"kind":"stop"`)
	}
	for name, c := range map[string]struct {
		ends           func(Consumer)
		now, beyond    int64
		wantUnseen     int64
		wantSecondLook bool
	}{
		"a replaced pod":              {ends: stops, now: 110},
		"replaced an hour ago":        {ends: stops, now: 3700, beyond: 500},
		"killed two minutes ago":      {ends: func(Consumer) {}, now: 220, beyond: 500},
		"its member has left":         {ends: leaves, now: 150},
		"the sidecar was removed":     {ends: stops, now: 150, beyond: 500, wantUnseen: 500},
		"removed a few seconds ago":   {ends: stops, now: 103, beyond: 500, wantUnseen: 500},
		"the sidecar is passed over":  {ends: leaves, now: 150, beyond: 500, wantUnseen: 500, wantSecondLook: true},
		"passed over for ten minutes": {ends: leaves, now: 700, beyond: 500, wantUnseen: 500, wantSecondLook: true},
	} {
		t.Run(name, func(t *testing.T) {
			l := &Log{Version: "0.12.0"}
			m := l.Member("pod-a")
			m.Deliver(0, 0, 9, 1, 9).Ack(0.5, "accept")
			for i := int64(1); i < 100; i++ {
				if i != 50 {
					m.Deliver(float64(i), 10*i, 10*i+9, 1).Ack(float64(i)+0.5, "accept")
				}
			}
			c.ends(m)

			a := New(ledger.Options{})
			addAll(a, []byte(l.String()))
			factsAt := func(at int64) ledger.ExternalFacts {
				config := sharelag.Config{sharelag.IsolationLevel: "read_committed"}
				end := 1000 + c.beyond
				return standing{at: at, start: end, end: end, config: config}.brokers(l.Member("pod-b"))
			}

			facts := factsAt(c.now)
			if got := a.MayHaveBypass(facts); got != c.wantSecondLook {
				t.Errorf("MayHaveBypass: got %v, want %v", got, c.wantSecondLook)
			} else if got {
				facts = factsAt(c.now + 35)
			}
			if got := a.Snapshot(facts).Topics[0].Balance; got.Unseen != c.wantUnseen {
				t.Errorf("got the balance %+v, want %d unseen offsets", got, c.wantUnseen)
			}
		})
	}
}

func TestCompactionExcusesHolesOfThePast(t *testing.T) {
	t.Parallel()
	q := newSteadyQueue()
	q.next += 10
	q.flow(100)
	for policy, want := range map[string]int64{"delete": 10, "compact": 0} {
		a := New(ledger.Options{Until: Time(150)})
		addAll(a, []byte(q.String()))
		facts := ledger.ExternalFacts{TopicConfigs: map[string]sharelag.Config{"orders": {"cleanup.policy": policy}}}
		if got := a.Snapshot(facts).Topics[0].Balance.Unseen; got != want || a.HasUnseenOffsets(facts) != (want > 0) {
			t.Errorf("%s: got %d unseen offsets, and HasUnseenOffsets %v; want %d", policy, got, a.HasUnseenOffsets(facts), want)
		}
	}
}
