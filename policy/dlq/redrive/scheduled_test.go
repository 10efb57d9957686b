package redrive

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/kafka/dlqname"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

func TestScheduledLetterIsOpenOnlyOnceItIsOverdue(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		due := time.Now().Add(6 * time.Hour).UTC()
		r.schedule(0, 4, 6*time.Hour)
		count := r.newCounter()

		time.Sleep(6*time.Hour + maxOverdue - time.Minute)
		r.wantStates(map[string]int{stateScheduled: 4})
		if got := count(); got.Open != 0 || got.Scheduled != 4 || !got.NextDue.Equal(due) {
			r.t.Errorf("got %+v, want 4 scheduled for %s", got, due)
		}

		time.Sleep(2 * time.Minute)
		r.wantOpen(4, "overdue", false)
		if got := count(); got.Open != 4 || got.Scheduled != 0 || !got.Oldest.Equal(due) {
			r.t.Errorf("got %+v, want 4 open since %s", got, due)
		}
	})
}

func TestDueTimeCannotHideALetter(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		inDLQTopic := r.scheduled(0, time.Hour)
		inDLQTopic.Topic = "dlq.orders"
		put(r.t, r.client, inDLQTopic, r.scheduled(1, 48*time.Hour), r.scheduled(2, time.Hour, func(l *letter.Letter) { l.Strip("gone") }))

		// Another team's scheduled topic says nothing about this one.
		r.check(r.cluster.CreateTopic("dlq.other", 3, nil))
		r.check(r.cluster.CreateTopic("ackproxy-scheduled.dlq.other", 3, nil))
		forged := r.scheduled(0, time.Hour)
		forged.Topic = "ackproxy-scheduled.dlq.other"
		put(r.t, r.client, forged)

		r.wantStates(map[string]int{stateOpen: 3})
		if got := r.newCounter()(); got.Open != 3 {
			r.t.Errorf("got %+v, want 3 open", got)
		}
	})
}

func TestRedriveLeavesScheduledLettersUnlessTheyAreIncluded(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		r.schedule(0, 5, time.Hour, func(l *letter.Letter) { l.Retry.Rounds, l.Retry.Job = 3, "orders/0/99" })
		r.putLetters(10, 2, 1)
		if result := r.replay(r.options(), 2); result.Scheduled != 5 {
			r.t.Errorf("got %+v, want 5 scheduled", result)
		}

		o := r.options()
		o.Include = []string{IncludeScheduled}
		o.FindRoute = routeTo("retry")
		r.replay(o, 5)
		for _, record := range r.arrived("retry") {
			if info, _, _ := parseDeadLetterHeaders(record); info.Rounds != 0 || info.Hops != 1 {
				r.t.Errorf("got %+v, want a hop, and new rounds", info)
			}
		}

		// The replay has ended the round, although it went elsewhere.
		r.pretendGroup()
		r.startScheduler(r.schedulerOptions("orders"))
		time.Sleep(62 * time.Minute)
		r.wantArrived("orders", 2)
	})
}

func TestLetterOfTheBrokerIsScheduledWithItsRecord(t *testing.T) {
	for _, topic := range []string{"dlq.orders", "dlq.broker"} {
		t.Run(topic, func(t *testing.T) {
			inVirtualTime(t, func(r *virtualRig) {
				r.check(r.cluster.CreateTopic("dlq.broker", 1, nil))
				put(r.t, r.client, brokerLetterIn(topic, 0), r.scheduled(0, time.Minute), brokerLetterIn(topic, 1))
				if got := r.newCounter()(); got.Open != 1 || got.Scheduled != 1 {
					r.t.Errorf("got %+v, want 1 open and 1 scheduled", got)
				}

				o := r.options("offset=0")
				o.Topic = topic
				if result := r.replay(o, 0); result.Scheduled == 0 {
					r.t.Errorf("got %+v, want it left as scheduled", result)
				}

				// No mark has passed it.
				time.Sleep(time.Hour)
				if result, err := Run(r.t.Context(), o); err != nil || result.Redriven+result.Unsettled() != 1 {
					r.t.Errorf("got %+v, %v; want the overdue record handled", result, err)
				}
			})
		})
	}
}

func TestLetterOfTheBrokerLooksOnlyWhereItsRoundsCanBe(t *testing.T) {
	s := newSchedule()
	s.otherWriters[groupTopic{group: "billing", topic: "orders"}] = true
	s.addOrigin(history.RoundOrigin{DLQTopic: "dlq.shop", Group: "billing"})
	s.addOrigin(history.RoundOrigin{DLQTopic: "dlq.mail", Group: "mailer"})
	for dlqTopic, want := range map[string]bool{"dlq.orders": true, "dlq.billing": true, "dlq.shop": true, "dlq.mail": false} {
		if got := s.mayHaveRoundsOfOtherWriters(dlqTopic); got != want {
			t.Errorf("%s: got %v, want %v", dlqTopic, got, want)
		}
	}
}

func TestOtherTeamsRoundsAreCountedLast(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		r.scheduleForTeam("mail", 20)
		r.putLetters(0, 5, 1)
		for range 10 {
			counter := &OpenCounter{Client: r.opts, IsDLQTopic: dlqname.Default.Matches, MaxLetters: 10}
			counter.SelectsGroup = func(group string) bool { return group == "billing" }
			counts, err := counter.Count(r.t.Context(), nil)
			counter.Close()
			if err != nil || len(counts.Counts) != 1 || counts.Counts[0].Open != 5 {
				r.t.Fatalf("got %+v, %v; want 5 open", counts, err)
			}
		}
	})
}

func TestRejectAfterAnUncertainLetterIsNotScheduled(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		r.schedule(0, 1, time.Hour, func(l *letter.Letter) { l.LimitUnknown, l.DeliveryCount = true, 2 })
		r.wantStates(map[string]int{stateUnconfirmed: 1})

		put(r.t, r.client, dead(0, func(l *letter.Letter) {
			l.TopicID = codec.UUID(r.cluster.TopicInfo("orders").TopicID)
			l.DeliveryCount = 3
		}))
		if got := r.recordCounts(); got.Open != 1 || got.Failed != 1 {
			r.t.Errorf("got %+v, want 1 open", got)
		}
		if got := r.newCounter()(); got.Open != 1 || got.Scheduled+got.Unconfirmed != 0 {
			r.t.Errorf("got %+v, want 1 open", got)
		}
	})
}

func inRetryTopic(job string, rounds int) func(*letter.Letter) {
	return func(l *letter.Letter) {
		l.Topic = "retry"
		l.TopicID = codec.UUID{9}
		l.Retry.SourceTopic, l.Retry.Job, l.Retry.Rounds = "orders", job, rounds
	}
}

func TestFiltersTakeARetryTopicForItsSource(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		put(r.t, r.client, r.scheduled(3, time.Hour, inRetryTopic("orders/1/7", 1)))
		for _, c := range []struct {
			terms []string
			want  int
		}{
			{[]string{"topic=orders"}, 1},
			{[]string{"topic=retry"}, 1},
			{[]string{"topic!=orders"}, 0},
			{[]string{"topic!=payroll"}, 1},
			{[]string{"topic=orders", "partition=1", "offset=7"}, 1},
			{[]string{"topic=retry", "partition=0", "offset=3"}, 1},
			{[]string{"topic=orders", "partition=0", "offset=3"}, 0},
		} {
			if got := len(r.letters("dlq.orders", c.terms...)); got != c.want {
				r.t.Errorf("%v selects %d dead letters, want %d", c.terms, got, c.want)
			}
		}
		if got := r.newCounter()(); got.Topic != "orders" {
			r.t.Errorf("got %+v, want the source topic", got)
		}
	})
}

func TestJobCountsOnceOverItsRounds(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		put(r.t, r.client, r.scheduled(1, time.Hour), r.scheduled(0, time.Hour, inRetryTopic("orders/1/1", 1)))
		o := r.options()
		o.Include = []string{IncludeScheduled}
		r.replay(o, 2)
		if got := r.recordCounts(); got.Failed != 1 || got.Replayed != 1 {
			r.t.Errorf("got %+v, want 1 replayed", got)
		}

		// A header that names the same job hides no record that is not closed.
		r.schedule(5, 2, time.Hour, inRetryTopic("orders/1/1", 2))
		r.schedule(7, 1, time.Hour, inRetryTopic("orders/1/1", 3))
		if got := r.recordCounts(); got.Failed != 3 || got.Scheduled != 3 {
			r.t.Errorf("got %+v, want 3 scheduled", got)
		}
	})
}

func TestDiscardEndsRoundsAndPurgeDeletesOnlyClosedOnes(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		r.startWorker(time.Millisecond)
		r.schedule(0, 6, time.Minute)
		r.startScheduler(r.schedulerOptions("orders"))
		time.Sleep(20 * time.Second)

		r.discard("offset.in=0,4")
		result, err := Purge(r.t.Context(), PurgeOptions{Client: r.opts, Topic: "dlq.orders"})
		if err != nil || result.Deleted != 2 || result.Kept.Scheduled != 4 {
			r.t.Fatalf("got %+v, %v; want 2 deleted and 4 scheduled", result, err)
		}
		r.wantStates(map[string]int{stateScheduled: 4})

		time.Sleep(time.Minute)
		r.wantStates(map[string]int{stateReplayed: 4})
		r.wantArrived("orders", 4)
	})
}

func valuesOf(records []*kgo.Record) map[string]int {
	counts := map[string]int{}
	for _, record := range records {
		counts[string(record.Value)]++
	}
	return counts
}
