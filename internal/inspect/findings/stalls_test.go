package findings

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/sharelag"
	. "github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// steadyQueue has one record a second, and a member that sends two requests for each.
type steadyQueue struct {
	Consumer
	at   float64
	next int64
}

func newSteadyQueue() *steadyQueue {
	q := &steadyQueue{Consumer: (&Log{Lock: 60}).Member("pod-a")}
	q.Session = &Session{Connection: 1}
	q.flow(100)
	return q
}

func (q *steadyQueue) take(records int64) *Delivery {
	q.Session.Epoch += 2
	q.next += records
	q.at++
	return q.Deliver(q.at, q.next-records, q.next-1, 1)
}

func (q *steadyQueue) flow(seconds int) {
	for range seconds {
		q.resume(1, 1)
	}
}

// resume delivers some records so many seconds after the last ones.
func (q *steadyQueue) resume(after float64, records int64) {
	q.at += after - 1
	d := q.take(records)
	d.Ack(q.at+0.1, "accept")
}

func (q *steadyQueue) trickle() {
	for range 100 {
		q.Session.Epoch += 30
		q.resume(15, 1)
	}
}

func (q *steadyQueue) reconnect() { q.Session = &Session{Connection: q.Session.Connection + 1} }

func (q *steadyQueue) replace() {
	q.ID += "+"
	q.reconnect()
}

func TestPauses(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		pause      func(q *steadyQueue)
		want, text string
	}{
		"a NAT forgets the connection": {func(q *steadyQueue) {
			q.reconnect()
			q.resume(119, 119)
		}, "broker", "new connection to broker 1"},
		"the same, and the member takes one record at a time": {func(q *steadyQueue) {
			q.reconnect()
			q.resume(30, 1)
		}, "broker", "stalled for 30 s"},
		"the leader changes": {func(q *steadyQueue) {
			q.Broker = 2
			q.Session = &Session{Connection: 2, Epoch: 500}
			q.resume(15, 15)
		}, "broker", "moved from broker 1 to broker 2"},
		"the leader changes, and the producers find it last": {func(q *steadyQueue) {
			q.Broker = 2
			q.Session = &Session{Connection: 2, Epoch: 60}
			q.resume(45, 1)
			q.resume(4, 48)
		}, "broker", "moved from broker 1 to broker 2"},
		"the leader changes, and the backlog drains slowly": {func(q *steadyQueue) {
			q.Broker = 2
			q.Session = &Session{Connection: 2, Epoch: 60}
			q.resume(15, 1)
		}, "broker", "moved from broker 1 to broker 2"},
		"the producers are stopped while the brokers restart": {func(q *steadyQueue) {
			q.Broker = 2
			q.Session = &Session{Connection: 2, Epoch: 60}
			q.resume(90, 1)
		}, "", "no delivery for 90 s"},
		"a long poll carries an acknowledgement": {func(q *steadyQueue) {
			d := q.take(1)
			d.AnsweredAfter(14).Ack(q.at+0.1, "accept")
			q.resume(15, 1)
		}, "", "no delivery for 15 s"},
		"the backlog follows a first small batch": {func(q *steadyQueue) {
			q.resume(14, 1)
			q.resume(2, 15)
		}, "slow", "completed almost no fetch"},
		"a pause that may be a stall": {func(q *steadyQueue) { q.resume(14, 1) }, "", "no delivery for 14 s"},
		"the broker answers late": {func(q *steadyQueue) {
			d := q.take(1)
			d.AnsweredAfter(19).Ack(q.at+0.1, "accept")
			q.resume(20, 20)
		}, "broker", "Broker 1 did not confirm"},
		"packets are lost for a while": {func(q *steadyQueue) { q.resume(14, 14) }, "slow", "completed almost no fetch"},
		"a gateway replica vanishes": {func(q *steadyQueue) {
			q.Proxy = "pod-b"
			q.reconnect()
			q.resume(117, 117)
		}, "slow", "lost its proxy pod-a"},
		"a new connection leads to the other replica": {func(q *steadyQueue) {
			q.Control(q.at+50, `"kind":"digest"`)
			q.Proxy = "pod-b"
			q.reconnect()
			q.resume(30, 30)
		}, "broker", "new connection to broker 1"},
		"the member crashes between two records": {func(q *steadyQueue) {
			q.replace()
			q.resume(45, 45)
		}, "slow", "without closing its session"},
		"a frozen member is replaced, and batches are small": {func(q *steadyQueue) {
			frozen := q.Consumer
			q.replace()
			q.resume(45, 1)
			q.flow(20)
			q.Consumer = frozen
		}, "slow", "without closing its session"},
		"packets are lost for long, and batches are small": {func(q *steadyQueue) { q.resume(57, 1) }, "slow", "completed almost no fetch"},
		"an idle group is scaled to zero": {func(q *steadyQueue) {
			q.Close(q.at+300, Accepted)
			q.replace()
			q.resume(400, 60)
		}, "", "had closed its session"},
		"the member waits for its database": {func(q *steadyQueue) {
			d := q.take(1)
			d.Ack(q.at+24, "accept")
			q.resume(25, 25)
		}, "slow", "held records"},
		"the producers pause": {func(q *steadyQueue) {
			q.Session.Epoch += 120
			q.resume(60, 1)
		}, "", "kept fetching"},
		"the producers pause, and catch up": {func(q *steadyQueue) {
			q.Session.Epoch += 120
			q.resume(60, 60)
		}, "", "kept fetching"},
		"the producers pause during a long poll": {func(q *steadyQueue) { q.resume(25, 1) }, "", "no delivery for 25 s"},
		"the producers pause, and the proxy restarts": {func(q *steadyQueue) {
			q.Proxy = "pod-b"
			q.Session = &Session{Connection: 1, Epoch: 80}
			q.resume(60, 60)
		}, "", "no delivery for 60 s"},
		"the group is scaled to zero": {func(q *steadyQueue) {
			q.Close(q.at+1, Accepted)
			q.replace()
			q.resume(60, 60)
		}, "", "had closed its session"},
		"the member polls on a schedule": {func(q *steadyQueue) {
			for range 20 {
				q.resume(120, 600)
				q.flow(5)
			}
		}, "", "No pod, partition or period stands out"},
		"a quiet queue loses its connection for long": {func(q *steadyQueue) {
			q.trickle()
			q.reconnect()
			q.resume(300, 20)
		}, "broker", "stalled for 5 min"},
		"a busy day follows a quiet night": {func(q *steadyQueue) {
			q.trickle()
			q.flow(100)
			q.resume(14, 14)
		}, "slow", "stalled for 14 s"},
		"a slow restart": {func(q *steadyQueue) {
			q.Close(q.at+1, Accepted)
			q.replace()
			q.resume(14, 14)
		}, "", "No pod, partition or period stands out"},
		"a short pause": {func(q *steadyQueue) {
			q.reconnect()
			q.resume(6, 6)
		}, "", "No pod, partition or period stands out"},
	} {
		t.Run(name, func(t *testing.T) {
			q := newSteadyQueue()
			c.pause(q)
			q.flow(30)
			for order, lines := range orders(q.Lines()) {
				r := read(t, New(Options{}), lines).Snapshot(Outside{})
				text := fmt.Sprint(r.Findings, r.Topics[0].Reasons)
				if brief(r) != c.want || !strings.Contains(text, c.text) || (r.Checks[Succeeds] == OK) != (c.want == "") {
					t.Errorf("%s: got %q, want %q with %q in %s", order, brief(r), c.want, c.text, text)
				}
			}
		})
	}
}

func TestStallInAnyPeriod(t *testing.T) {
	t.Parallel()
	q := newSteadyQueue()
	q.flow(3000)
	began := q.at
	for range 2 {
		q.reconnect()
		q.resume(30, 30)
		q.flow(3)
	}
	for name, c := range map[string]struct {
		Options
		want int
	}{
		"a long log":         {Options{}, 2},
		"only the stalls":    {Options{Since: Time(began + 1)}, 2},
		"after them":         {Options{Since: Time(q.at - 1)}, 0},
		"a window":           {Options{Window: time.Minute}, 2},
		"a window with less": {Options{Window: 35 * time.Second}, 1},
	} {
		a := New(c.Options)
		a.limits.cells = 50
		found := ofKind(read(t, a, q.Lines()).Snapshot(Outside{}), Broker)
		if len(found) != c.want {
			t.Errorf("%s: %+v", name, found)
		}
		for _, f := range found {
			if f.Ongoing || f.Until.Sub(f.Since) != 30*time.Second {
				t.Errorf("%s: %+v", name, f)
			}
		}
	}
}

func TestFaultsWithDifferentCausesDoNotRecur(t *testing.T) {
	t.Parallel()
	q := newSteadyQueue()
	q.Control(135, `"kind":"reachable","reason":"all_brokers","from":`+q.Stamp(101))
	q.resume(36, 36)
	q.flow(200)
	for range 30 {
		d := q.take(1)
		d.Ack(q.at+0.1, "accept", timedOut)
	}
	q.flow(200)
	found := ofKind(reportOn(q.String(), Options{}, Outside{}), Broker)
	if len(found) != 2 || found[0].Ongoing || found[1].Ongoing {
		t.Errorf("both have ended: %+v", found)
	}
}

func TestStallOfAnotherGroupNamesTheBroker(t *testing.T) {
	t.Parallel()
	for later, want := range map[int]string{0: "broker; broker", 10: "broker; slow"} {
		q := newSteadyQueue()
		other := &steadyQueue{Consumer: q.Member("pod-b")}
		other.Group = "mailer"
		other.Session = &Session{}
		other.flow(100 + later)
		other.resume(40, 40)
		q.Broker = 2
		q.resume(40, 40)
		expect(t, q.Log, Options{}, Outside{}, want)
	}
}

func TestMembersWaitForADeadBroker(t *testing.T) {
	t.Parallel()
	q := newSteadyQueue()
	q.Control(140, `"kind":"digest"`)
	for down, want := range map[int32]int{1: 1, 2: 0} {
		outside := standing{at: 140, start: 100, end: 140, lag: 40}.brokers(q.Consumer)
		outside.Brokers.Replication = map[string]sharelag.Replication{"orders": {Partitions: 1, Down: []int32{down}}}
		if found := ofKind(reportOn(q.String(), Options{}, outside), Broker); len(found) != want {
			t.Errorf("broker %d is down: %+v", down, found)
		}
	}
}

func TestOnePartitionStandsStill(t *testing.T) {
	t.Parallel()
	q := newSteadyQueue()
	other := &steadyQueue{Consumer: q.Member("pod-b")}
	other.Partition = 1
	other.Session = &Session{}
	other.flow(140)
	outside := standing{at: 141, start: 100, end: 140, lag: 40}.brokers(q.Consumer)
	g := outside.Brokers.Groups["billing"]
	g.Partitions[0].Log.Arrived = []int64{10, 30, 60, 140, 140}
	flowing := standing{at: 141, start: 140, end: 140}.brokers(other.Consumer).Brokers.Groups["billing"].Partitions[0]
	flowing.Partition = 1
	g.Partitions = append(g.Partitions, flowing)
	checkAnswers(t, reportOn(q.String(), Options{}, outside), "ok ok finding behind", "Its last delivery went to worker on pod-a, 41 s ago")
}

func TestStallEndsWhileTheBrokersAreAsked(t *testing.T) {
	t.Parallel()
	q := newSteadyQueue()
	q.Control(160, `"kind":"digest"`)
	for end, want := range map[int64]Answer{100: OK, 160: NotChecked} {
		outside := standing{at: 166, start: end, end: end}.brokers(q.Consumer)
		outside.Brokers.Earlier = standing{at: 160, start: 100, end: end, lag: end - 100}.brokers(q.Consumer).Brokers
		r := reportOn(q.String(), Options{}, outside)
		if r.Checks[KeepsUp] != want || !strings.Contains(fmt.Sprint(r.Notes), "in its last 60 s") {
			t.Errorf("end %d: %v %q", end, r.Topics[0].Reasons, r.Notes)
		}
	}
}

func TestStallCausesNoRejects(t *testing.T) {
	t.Parallel()
	q := newSteadyQueue()
	d := q.take(1)
	d.Ack(q.at+0.1, "accept", timedOut)
	q.resume(30, 30)
	d = q.take(1)
	d.Ack(q.at+0.1, "reject")
	r := expect(t, q.Log, Options{}, Outside{}, "broker; lost [rejected:1]")
	if f := r.Findings[1]; f.EffectOf != "" || strings.Contains(fmt.Sprint(f.Evidence), "refused") {
		t.Errorf("%+v", f)
	}
}

func TestBacklogHidesNoRiseOfRejects(t *testing.T) {
	t.Parallel()
	q := newSteadyQueue()
	q.flow(400)
	q.resume(1, 2000)
	for range 50 {
		q.flow(9)
		d := q.take(1)
		d.Ack(q.at+0.1, "reject", Accepted, d.Letters())
	}
	checkAnswers(t, reportOn(q.String(), Options{}, Outside{}), "ok ok not_checked", "Rejects rose from 0 % to 10 %")
}

func TestLongPollsAreNoStall(t *testing.T) {
	t.Parallel()
	for software, took := range map[string]float64{"kgo": 0, "apache-kafka-java": 5} {
		for pause := int64(10); pause < 70; pause += 3 {
			q := newSteadyQueue()
			d := q.take(1)
			d.AnsweredAfter(took).Ack(q.at+0.1, "accept")
			q.Session.Epoch += pause/5 - 1
			q.resume(float64(pause), 50)
			log := strings.ReplaceAll(q.String(), "apache-kafka-java", software)
			if r := reportOn(log, Options{}, Outside{}); len(r.Findings) > 0 {
				t.Errorf("%s, %d s: %+v", software, pause, r.Findings)
			}
		}
	}
}

func TestPartitionThatAnotherProxyServedIsNotPaused(t *testing.T) {
	t.Parallel()
	q := newSteadyQueue()
	q.next += 60
	q.reconnect()
	q.resume(60, 1)
	q.flow(30)
	r := reportOn(q.String(), Options{}, Outside{OneProxy: true})
	if len(r.Findings)+len(r.Notes) > 0 {
		t.Errorf("%+v %q", r.Findings, r.Notes)
	}
}

func TestQuietQueuesDoNotDisplaceAStall(t *testing.T) {
	t.Parallel()
	q := newSteadyQueue()
	q.reconnect()
	q.resume(12, 12)
	q.Group = "quiet"
	for range 500 {
		q.Session.Epoch += 60
		q.resume(30, 1)
	}
	a := New(Options{})
	a.limits.bursts = 40
	r := read(t, a, q.Lines()).Snapshot(Outside{})
	if a.used.bursts > 50 || brief(r) != "broker" {
		t.Errorf("%d bursts, %+v", a.used.bursts, r.Findings)
	}
}

func TestStrangerCannotTurnAPauseIntoAStall(t *testing.T) {
	t.Parallel()
	q := newSteadyQueue()
	q.Claim(q.at+1, q.next-1, q.next, "accept", Unauthorized)
	q.Claim(q.at+59, q.next-1, q.next, "accept", timedOut)
	q.Session.Epoch += 120
	q.resume(60, 60)
	checkAnswers(t, reportOn(q.String(), Options{}, Outside{}), "ok ok not_checked", "kept fetching")
}

func TestMemberIsCutOffWithAnotherGroup(t *testing.T) {
	t.Parallel()
	q := newSteadyQueue()
	other := &steadyQueue{Consumer: q.Member("pod-b")}
	other.Group = "mailer"
	other.Session = &Session{}
	other.flow(100)
	other.replace()
	other.resume(40, 40)
	q.Broker = 2
	q.resume(40, 40)
	expect(t, q.Log, Options{}, Outside{}, "broker; broker")
}

func TestOutageDoesNotExplainAnEarlierMove(t *testing.T) {
	t.Parallel()
	for _, deploys := range []bool{true, false} {
		q := newSteadyQueue()
		quiet := 200
		if deploys {
			q.Close(q.at+0.5, Accepted)
			q.replace()
			quiet = 40
		}
		q.Partition = 1
		q.flow(quiet)
		q.Control(q.at+40, `"kind":"reachable","reason":"one_broker","detail":"kafka-3:9092","from":`+q.Stamp(q.at))
		q.flow(80)
		expect(t, q.Log, Options{}, Outside{OneProxy: true}, "")
	}
}

func TestPauseLastsBeyondTheLastLineOfATopic(t *testing.T) {
	t.Parallel()
	q := newSteadyQueue()
	outside := standing{at: 130, start: 100, end: 100}.brokers(q.Consumer)
	if r := reportOn(q.String(), Options{Sink: "kafka:audit"}, outside); !strings.Contains(fmt.Sprint(r.Notes), "in its last 30 s") {
		t.Errorf("%q", r.Notes)
	}
}

func TestManyExpiredLocksAreNoSuccess(t *testing.T) {
	t.Parallel()
	q := newSteadyQueue()
	busy := q.Member("pod-b")
	busy.Partition = 1
	busy.Deliver(100, 0, 99, 1).Lapse(160, "lock_expired")
	q.flow(80)
	if r := reportOn(q.String(), Options{}, Outside{}); r.Checks[Succeeds] == OK {
		t.Error(r.Topics[0].Reasons)
	}
}

func TestStallDoesNotExcuseLateWorkLongAfterIt(t *testing.T) {
	t.Parallel()
	q := newSteadyQueue()
	q.reconnect()
	q.resume(30, 30)
	q.flow(200)
	slow := q.Member("pod-b")
	slow.Partition = 1
	w := newTraffic(1)
	for at := 131.0; at < 160; at += 3 {
		w.deliver(slow, at, 1).Ack(at+2.9, "accept")
	}
	w.deliver(slow, 161, 40).Ack(280, "accept", Refused)
	if r := reportOn(q.String(), Options{}, Outside{}); len(ofKind(r, Outlier)) != 1 {
		t.Error(brief(r))
	}
}

// A copy of the audit topic has the closes in another partition than the deliveries.
func TestCloseIsReadBeforeItsMember(t *testing.T) {
	t.Parallel()
	q := newSteadyQueue()
	q.Close(q.at+1, Accepted)
	closing := len(q.Lines()) - 1
	q.replace()
	q.resume(60, 60)
	lines := q.Lines()
	a := read(t, New(Options{}), lines[closing:])
	if r := read(t, a, lines[:closing]).Snapshot(Outside{}); len(r.Findings) > 0 {
		t.Errorf("%+v", r.Findings)
	}
}

func TestOutageOfOneBrokerDoesNotLengthenThatOfAll(t *testing.T) {
	t.Parallel()
	q := newSteadyQueue()
	q.Control(141, `"kind":"reachable","reason":"all_brokers","from":`+q.Stamp(101))
	q.Control(190, `"kind":"reachable","reason":"one_broker","detail":"kafka-3:9092","from":`+q.Stamp(130))
	q.resume(42, 42)
	q.flow(100)
	checkAnswers(t, reportOn(q.String(), Options{}, Outside{}), "ok finding not_checked broker", "concerned all brokers for up to 40 s")
}
