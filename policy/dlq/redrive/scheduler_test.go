package redrive

import (
	"context"
	"maps"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/kafka/dlqname"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

func TestRoundIsSentAtItsTime(t *testing.T) {
	for _, target := range []string{"orders", "retry.billing.orders"} {
		t.Run(target, func(t *testing.T) {
			inVirtualTime(t, func(r *virtualRig) {
				r.startWorkerOf("billing", time.Millisecond, sortedSet([]string{"orders", target})...)
				r.startScheduler(r.schedulerOptions(target))
				time.Sleep(time.Minute)

				due := time.Now().Add(15 * time.Second)
				r.schedule(0, 1, 15*time.Second)
				time.Sleep(20 * time.Second)

				copies := all(r.t, r.opts, target)
				if len(copies) != 1 || copies[0].Timestamp.Before(due) || copies[0].Timestamp.Sub(due) > time.Second {
					r.t.Fatalf("got %v, want one copy at %s", copies, due)
				}
				info, headers, _ := parseDeadLetterHeaders(copies[0])
				if rounds, job := letter.PastRounds(headers, "billing", "orders"); rounds != 1 || job != "orders/0/0" || info.Hops != 0 {
					r.t.Errorf("got round %d of %q, and %d hops", rounds, job, info.Hops)
				}
				r.wantStates(map[string]int{stateReplayed: 1})
			})
		})
	}
}

func TestAnotherGroupStopsRoundsToTheSource(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		r.startWorker(time.Millisecond)
		stop := r.startScheduler(r.schedulerOptions("orders"))
		r.schedule(0, 3, time.Minute)
		time.Sleep(20 * time.Second)
		r.startWorkerOf("analytics", time.Millisecond, "orders")

		time.Sleep(2 * time.Minute)
		r.wantOpen(3, "analytics", false)
		r.wantArrived("orders", 0)
		stop()

		o := r.schedulerOptions("orders")
		o.FindRoute = routeTo("orders", "analytics")
		r.startScheduler(o)
		r.schedule(3, 1, time.Hour)
		time.Sleep(time.Minute)
		r.wantStates(map[string]int{stateReplayed: 3, stateScheduled: 1})
	})
}

func TestRouteThatCouldLoseOrRepeatJobsIsOpen(t *testing.T) {
	for name, c := range map[string]struct {
		target, cause string
		prepare       func(r *virtualRig)
	}{
		"no subscription": {"retry", "does not subscribe", func(r *virtualRig) { r.startWorker(time.Millisecond) }},
		"no start offset": {"retry", "earliest", func(r *virtualRig) {
			r.cluster.SetGroupConfigs("billing", map[string]string{offsetResetKey: "latest"})
		}},
		"compacted": {"table", "compacted", func(r *virtualRig) {
			r.check(r.cluster.CreateTopic("table", 1, map[string]string{"cleanup.policy": "compact"}))
			r.startWorkerOf("billing", time.Millisecond, "orders", "table")
		}},
		"hidden groups": {"orders", "Describe on all groups", func(r *virtualRig) {
			r.startWorker(time.Millisecond)
			r.cluster.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.DescribeCluster}, Err: kerr.ClusterAuthorizationFailed, Count: -1})
			r.cluster.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.DescribeGroups}, Err: kerr.GroupAuthorizationFailed, Count: -1})
		}},
		"refused record": {"orders", "refuses the job", func(r *virtualRig) {
			r.startWorker(time.Millisecond)
			r.cluster.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Topic: "orders", Err: kerr.InvalidRecord, Count: -1})
		}},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(r *virtualRig) {
				c.prepare(r)
				r.schedule(0, 2, 15*time.Second)
				r.startScheduler(r.schedulerOptions(c.target))
				time.Sleep(time.Minute)
				r.wantOpen(2, c.cause, false)
			})
		})
	}
}

func TestSchedulerWaitsForAGroup(t *testing.T) {
	for _, cause := range []string{"stopped", "paused"} {
		t.Run(cause, func(t *testing.T) {
			inVirtualTime(t, func(r *virtualRig) {
				var isPaused atomic.Bool
				if cause == "paused" {
					isPaused.Store(true)
					r.startWorker(time.Millisecond)
				}
				o := r.schedulerOptions("orders")
				o.IsPaused = func(context.Context, string) bool { return isPaused.Load() }
				r.schedule(0, 30, time.Minute)
				r.startScheduler(o)

				time.Sleep(10 * time.Minute)
				r.wantStates(map[string]int{stateScheduled: 30})
				time.Sleep(2 * time.Minute)
				r.wantOpen(30, cause, true)
				r.wantArrived("orders", 0)

				if !isPaused.Swap(false) {
					r.startWorker(time.Millisecond)
				}
				time.Sleep(time.Minute)
				once(r.t, r.arrived("orders"), 30)
			})
		})
	}
}

func TestRoundsKeepThePaceOfASlowGroup(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		w := r.startWorker(time.Second)
		r.schedule(0, 90, time.Second)
		r.startScheduler(r.schedulerOptions("orders"))
		time.Sleep(3 * time.Minute)
		if w.jobs.Load() != 90 || w.largestBatch.Load() > 10 {
			r.t.Errorf("%d jobs ran in batches of up to %d, want 90 and up to 10", w.jobs.Load(), w.largestBatch.Load())
		}
	})
}

func TestOnlyJobsThatHaveFailedGetARound(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		r.pretendGroup()
		uncertain := func(count int16) func(*letter.Letter) {
			return func(l *letter.Letter) { l.LimitUnknown, l.DeliveryCount = true, count }
		}
		r.schedule(0, 3, time.Minute)
		r.schedule(3, 1, time.Minute, uncertain(2))
		r.schedule(4, 1, time.Minute, uncertain(5))
		r.startScheduler(r.schedulerOptions("orders"))

		time.Sleep(59 * time.Second)
		r.schedule(1, 1, 0, asNote(letter.AcceptedLater))
		r.schedule(2, 1, 0, asNote(letter.AcceptedLate))
		time.Sleep(20 * time.Minute)

		want := map[int64]string{0: stateReplayed, 1: stateAccepted, 2: stateOpen, 3: stateUnconfirmed, 4: stateReplayed}
		if got := r.states(); !maps.Equal(got, want) {
			r.t.Errorf("got %v, want %v", got, want)
		}
		r.wantArrived("orders", 2)
	})
}

func TestPresumedFailureWaitsForTheEndOfItsLastAttempt(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		group := r.pretendGroup()
		group.lag.Store(1)
		r.schedule(0, 4, time.Second, func(l *letter.Letter) {
			l.Reason = letter.LockExpiredAtLimit
			l.Cause = letter.CauseEndNotLogged
		})
		r.startScheduler(r.schedulerOptions("orders"))
		time.Sleep(5 * time.Minute)
		r.wantArrived("orders", 0)

		group.lag.Store(0) // its saved start offsets stay
		time.Sleep(9 * time.Second)
		r.schedule(1, 1, 0, asNote(letter.AcceptedLater))
		rejected := dead(2, func(l *letter.Letter) { l.TopicID = codec.UUID(r.cluster.TopicInfo("orders").TopicID) })
		put(r.t, r.client, rejected, brokerLetterIn("dlq.orders", 3))
		time.Sleep(time.Minute)

		want := map[int64]string{0: stateReplayed, 1: stateAccepted, 2: stateOpen, 3: stateReplayed}
		if got := r.states(); !maps.Equal(got, want) {
			r.t.Errorf("got %v, want %v", got, want)
		}
		time.Sleep(20 * time.Minute)
		r.wantArrived("orders", 2)

		var summary Summary
		for _, l := range r.letters("dlq.orders", "offset=2") {
			summary.Add(l, true)
		}
		for _, row := range summary.Rows() {
			if (row.Records.Open == 1) != (row.Reason == string(letter.ClientReject)) {
				r.t.Errorf("got %+v for %s, want the record counted as rejected", row.Records, row.Reason)
			}
		}
	})
}

func TestPresumedFailureIsSentLateIfTheBrokersTellNoLag(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		r.pretendGroup().lag.Store(-1)
		r.schedule(0, 1, time.Second, func(l *letter.Letter) { l.Cause = letter.CauseEndNotLogged })
		r.startScheduler(r.schedulerOptions("orders"))
		time.Sleep(4 * time.Minute)
		r.wantArrived("orders", 0)
		time.Sleep(2 * time.Minute)
		r.wantArrived("orders", 1)
	})
}

func TestHeadersCannotRedirectAJob(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		r.check(r.cluster.CreateTopic("payroll", 3, nil))
		r.startWorkerOf("billing", time.Millisecond, "orders", "payroll")
		put(r.t, r.client,
			r.scheduled(0, 0, func(l *letter.Letter) { l.Topic = "payroll" }),
			r.scheduled(1, 0, func(l *letter.Letter) { l.Group = "unrouted" }),
			r.scheduled(2, 0, func(l *letter.Letter) { l.Retry.SourceTopic, l.Retry.Job = "payroll", "payroll/0/0" }))
		r.startScheduler(r.schedulerOptions("orders"))

		time.Sleep(time.Minute)
		r.wantArrived("payroll", 0)
		if got := valuesOf(r.arrived("orders")); !maps.Equal(got, map[string]int{"2": 1}) {
			r.t.Errorf("got %v, want only the job that is routed here", got)
		}
	})
}

func TestStandbyFinishesTheBatchOfAKilledScheduler(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		r.startWorker(time.Millisecond)
		r.schedule(0, 200, time.Minute)

		killed := r.schedulerOptions("orders")
		killedLink := &link{rig: r, breaksAt: breakAfterCopies(25, forever)}
		killed.Client = killedLink.options()
		r.startScheduler(killed)
		time.Sleep(20 * time.Second)

		standby := r.schedulerOptions("orders")
		var standbyWrites atomic.Int32
		standby.Client = (&link{rig: r, breaksAt: func(request []byte) time.Duration {
			if isRequest(request, kmsg.Produce) && !killedLink.isDown() {
				standbyWrites.Add(1)
			}
			return 0
		}}).options()
		r.startScheduler(standby)

		time.Sleep(2 * time.Minute)
		once(r.t, r.arrived("orders"), 200)
		r.wantStates(map[string]int{stateReplayed: 200})
		if !killedLink.isDown() || standbyWrites.Load() > 0 {
			r.t.Errorf("killed: %v; the standby wrote %d times before", killedLink.isDown(), standbyWrites.Load())
		}
	})
}

// scheduleForTeam gives a team a topic, a group and a scheduled topic of its own.
func (r *virtualRig) scheduleForTeam(team string, count int) *worker {
	r.check(r.cluster.CreateTopic(team, 3, nil))
	r.check(r.cluster.CreateTopic(dlqname.Scheduled("dlq."+team), 3, nil))
	var records []*kgo.Record
	for offset := range count {
		record := r.scheduled(offset, time.Second, func(l *letter.Letter) {
			l.Group = team
			l.Topic = team
			l.TopicID = codec.UUID(r.cluster.TopicInfo(team).TopicID)
		})
		record.Topic = dlqname.Scheduled("dlq." + team)
		records = append(records, record)
	}
	put(r.t, r.client, records...)
	return r.startWorkerOf(team, time.Millisecond, team)
}

func routeForTeam(group, topic, _ string) (Route, bool) {
	return Route{DLQTopic: "dlq." + topic, Group: group, SourceTopic: topic, Target: topic}, true
}

func TestTeamsThatSeeDifferentTopicsElectApart(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		for _, team := range []string{"a", "b"} {
			o := r.schedulerOptions("")
			o.FindRoute = routeForTeam
			o.IsDLQTopic = func(topic string) bool { return topic == "dlq."+team }
			r.startScheduler(o)
		}
		time.Sleep(time.Minute)

		a, b := r.scheduleForTeam("a", 10), r.scheduleForTeam("b", 10)
		time.Sleep(time.Minute)
		if a.jobs.Load() != 10 || b.jobs.Load() != 10 {
			r.t.Errorf("the teams ran %d and %d jobs, want 10 each", a.jobs.Load(), b.jobs.Load())
		}
	})
}

func TestBusySchedulerDoesNotTakeItsOwnPaceForTheGroups(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		var workers []*worker
		for team := range 6 {
			workers = append(workers, r.scheduleForTeam("team"+strconv.Itoa(team), 100))
		}
		o := r.schedulerOptions("")
		o.FindRoute = routeForTeam
		o.IsPaused = func(context.Context, string) bool {
			time.Sleep(2 * time.Second) // a turn is as slow as those of many routes
			return false
		}
		r.startScheduler(o)

		time.Sleep(5 * time.Minute)
		for team, w := range workers {
			if w.jobs.Load() != 100 {
				r.t.Errorf("team %d ran %d jobs, want 100", team, w.jobs.Load())
			}
		}
	})
}

func TestSchedulersWithoutAnElectionSendEachRoundOnce(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		r.startWorker(time.Millisecond)
		r.cluster.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.JoinGroup}, Err: kerr.GroupAuthorizationFailed, Count: -1})
		r.schedule(0, 100, time.Minute)
		for range 3 {
			r.startScheduler(r.schedulerOptions("orders"))
		}
		time.Sleep(3 * time.Minute)
		once(r.t, r.arrived("orders"), 100)
	})
}

func TestCutStopsAtTheOldestLetterThatIsNotClosed(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		r.pretendGroup()
		records := []*kgo.Record{r.scheduled(0, time.Minute), r.scheduled(9, 0, asNote(letter.AcceptedLater))}
		put(r.t, r.client, append(records, r.scheduled(3, 3*time.Hour), r.scheduled(6, time.Minute), r.scheduled(9, time.Minute))...)
		r.startScheduler(r.schedulerOptions("orders"))

		time.Sleep(50 * time.Minute)
		r.wantStates(map[string]int{stateReplayed: 2, stateScheduled: 1, stateAccepted: 1})
		time.Sleep(25 * time.Minute)
		r.wantStates(map[string]int{stateReplayed: 1, stateScheduled: 1, stateAccepted: 1})
	})
}
