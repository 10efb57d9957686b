package redrive

import (
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// startRound lets a scheduler send the first round of the job orders/0/99. Its copy is orders/0/0.
func (r *virtualRig) startRound() *pretendedGroup {
	group := r.pretendGroup()
	group.lag.Store(1)
	r.schedule(99, 1, time.Minute)
	r.startScheduler(r.schedulerOptions("orders"))
	time.Sleep(90 * time.Second)
	r.wantArrived("orders", 1)
	return group
}

// failCopy writes the dead letter of a copy of the job orders/0/99.
func (r *virtualRig) failCopy(offset int64, group string) {
	put(r.t, r.client, r.scheduled(99, time.Minute, func(l *letter.Letter) {
		l.Offset, l.Group = offset, group
		l.Retry.Rounds, l.Retry.Job = int(offset)+1, "orders/0/99"
	}))
}

func (r *virtualRig) discardOptions(terms ...string) DiscardOptions {
	return DiscardOptions{Client: r.opts, Topic: "dlq.orders", Filter: r.options(terms...).Filter}
}

// wantDiscard ignores how many dead letters were read.
func (r *virtualRig) wantDiscard(o DiscardOptions, want DiscardResult) {
	r.t.Helper()
	got, err := Discard(r.t.Context(), o)
	want.Topic, want.DryRun, want.Read = o.Topic, o.DryRun, got.Read
	if err != nil || got != want {
		r.t.Fatalf("got %+v, %v; want %+v", got, err, want)
	}
}

func TestDiscardDuringARoundEndsTheRetries(t *testing.T) {
	for name, terms := range map[string][]string{"key": {"key=k"}, "all": nil, "state": {"state=scheduled"}} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(r *virtualRig) {
				r.startRound()
				time.Sleep(2 * minRoundTime)
				r.wantDiscard(r.discardOptions(terms...), DiscardResult{RunningRounds: 1})
				r.wantDiscard(r.discardOptions(terms...), DiscardResult{Duplicates: 1})

				r.failCopy(0, "billing")
				time.Sleep(3 * time.Minute)
				r.wantArrived("orders", 1)
				if got := r.recordCounts(); got != (RecordCounts{Failed: 1, Discarded: 1}) {
					r.t.Errorf("got %+v, want 1 discarded", got)
				}

				// A person's replay begins anew.
				o := r.options()
				o.Include = []string{IncludeDiscarded}
				r.replay(o, 1)
				r.schedule(99, 1, time.Minute, func(l *letter.Letter) { l.Offset = 1 })
				time.Sleep(3 * time.Minute)
				r.wantArrived("orders", 3)
			})
		})
	}
}

func TestDiscardLeavesARoundThatItDoesNotSelect(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		r.startRound()
		for _, term := range []string{"key=other", "group=audit", "state=open"} {
			r.wantDiscard(r.discardOptions(term), DiscardResult{Filtered: 1})
		}
		r.wantDiscard(r.discardOptions("state!=scheduled"), DiscardResult{Replayed: 1})
		preview := r.discardOptions("key=k")
		preview.DryRun = true
		r.wantDiscard(preview, DiscardResult{RunningRounds: 1})

		r.failCopy(0, "billing")
		time.Sleep(3 * time.Minute)
		r.wantArrived("orders", 2)

		// Only the latest round counts, and only for its group.
		r.wantDiscard(r.discardOptions("key=k"), DiscardResult{Replayed: 1, RunningRounds: 1})
		r.failCopy(1, "audit")
		if letters := r.letters("dlq.orders", "group=audit"); len(letters) != 1 || letters[0].Discarded {
			r.t.Errorf("got %+v, want a dead letter that is not discarded", letters)
		}
	})
}

func TestDiscardLeavesARoundThatHasSucceeded(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		r.startRound().lag.Store(0) // the saved start offset stays
		time.Sleep(minRoundTime)
		entries := r.cluster.PartitionInfo(HistoryTopic, 0).HighWatermark
		r.wantDiscard(r.discardOptions(), DiscardResult{Replayed: 1})
		if got := r.cluster.PartitionInfo(HistoryTopic, 0).HighWatermark; got != entries {
			r.t.Errorf("the history has grown from %d to %d entries", entries, got)
		}
	})
}

func TestDiscardFollowsARoundThatFailsMeanwhile(t *testing.T) {
	for _, wait := range []time.Duration{0, 2 * time.Minute} { // the longer one lets the next round begin
		t.Run(wait.String(), func(t *testing.T) {
			inVirtualTime(t, func(r *virtualRig) {
				group := r.startRound()
				time.Sleep(minRoundTime)

				o := r.discardOptions("key=k")
				hasFailed := false
				o.Progress = func(_, _ int64) {
					if !hasFailed {
						hasFailed = true
						r.failCopy(0, "billing")
						group.next[0].Store(1)
						time.Sleep(wait)
					}
				}
				r.wantDiscard(o, DiscardResult{RunningRounds: 1})

				copies := 1
				if wait > 0 {
					copies = 2
					r.failCopy(1, "billing")
				}
				time.Sleep(3 * time.Minute)
				r.wantArrived("orders", copies)
			})
		})
	}
}

func TestDiscardSaysThatItCannotEndARoundThatIsBeingSent(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		r.schedule(99, 1, time.Minute)
		o := r.options()
		o.Include, o.User = []string{IncludeScheduled}, SchedulerUser
		r.killAfter(o, 1)
		r.wantDiscard(r.discardOptions("key=k"), DiscardResult{Discarded: 1, UnendedRounds: 1})
		r.wantDiscard(r.discardOptions("key=k"), DiscardResult{Duplicates: 1, UnendedRounds: 1})

		r.pretendGroup()
		r.startScheduler(r.schedulerOptions("orders"))
		time.Sleep(4 * time.Minute)
		r.wantDiscard(r.discardOptions("key=k"), DiscardResult{RunningRounds: 1})
	})
}

func TestDiscardFindsTheRoundAfterALongWait(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		r.pretendGroup().lag.Store(1)
		r.schedule(99, 1, time.Minute, func(l *letter.Letter) { l.Time = l.Time.Add(-6 * time.Hour) })
		r.startScheduler(r.schedulerOptions("orders"))
		time.Sleep(3 * cutInterval)
		r.wantDiscard(r.discardOptions("key=k"), DiscardResult{RunningRounds: 1})

		time.Sleep(minRoundAge)
		r.wantStates(nil)
	})
}

func TestRedriveOfOnlyTheScheduledLetters(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		r.schedule(0, 3, time.Hour)
		r.putLetters(10, 2, 1)
		o := r.options("state=scheduled")
		o.Include = []string{IncludeScheduled}
		if result := r.replay(o, 3); result.RedrivenScheduled != 3 || result.Filtered != 2 {
			r.t.Errorf("got %+v, want 3 scheduled ones replayed, and 2 filtered", result)
		}
		r.wantStates(map[string]int{stateReplayed: 3, stateOpen: 2})

		r.schedule(3, 1, time.Hour)
		o.Filter = Filter{}
		if result := r.replay(o, 3); result.RedrivenScheduled != 1 {
			r.t.Errorf("got %+v, want 1 scheduled one among the replayed", result)
		}
	})
}
