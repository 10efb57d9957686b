package pace

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/ackproxy/ackproxy/internal/wiring/fetchlimit"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/proxy/internal/leases"
)

const slowJob = 700 * time.Millisecond

// trickle gives the member one record per second.
func (w *worker) trickle(length, job time.Duration) {
	for range length / time.Second {
		d := w.fetch(0, 1)
		time.Sleep(job)
		w.acknowledge(d, policy.Accept)
		time.Sleep(time.Second - job)
		w.Sweep(time.Now())
	}
}

func (w *worker) wantBatchesWithinLock(t *testing.T, brokers int32) {
	t.Helper()
	for round := range 10 {
		held := w.round(brokers, slowJob, 0)
		if _, applies := w.limit(); held > 2*lock/3 || !applies {
			t.Fatalf("round %d takes %v, and slow start applies: %v; want about half a lock duration, and true",
				round, held, applies)
		}
	}
}

func TestShortResponsesDoNotEndSlowStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := pausedWorker(groupPause)
		w.fetch(1, 0)
		w.fetch(2, 0)
		w.trickle(3*lock, slowJob)
		w.wantBatchesWithinLock(t, 3)
	})
}

func TestFailuresDoNotRaiseTheBatchSize(t *testing.T) {
	for _, failure := range []int8{policy.Release, policy.Reject} {
		for _, failsAfter := range []time.Duration{time.Millisecond, 10 * time.Second} {
			for _, goodRounds := range []int{0, 8} {
				synctest.Test(t, func(t *testing.T) {
					w := pausedWorker(groupPause)
					for range goodRounds {
						w.round(3, slowJob, 0)
					}

					before, _ := w.limit()
					for range 1000 {
						d := w.fetch(0, 500)
						time.Sleep(failsAfter)
						w.acknowledgeAs(d, failure, policy.Release)
					}

					if after, applies := w.limit(); after > before || !applies {
						t.Fatalf("after failures of %v, the limit is %d, and slow start applies: %v; want at most %d, and true",
							failsAfter, after, applies, before)
					}
					w.wantBatchesWithinLock(t, 3)
				})
			}
		}
	}
}

func TestRejectsAfterARetryRaiseTheBatchSize(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := pausedWorker(groupPause)
		fetches := 0
		for rejected := 0; rejected < 20_000; fetches += 2 {
			first := w.fetch(0, 500)
			time.Sleep(100 * time.Millisecond)
			w.acknowledge(first, policy.Release)

			retry := w.fetchWithCount(0, int32(size(first)), 2)
			time.Sleep(100 * time.Millisecond)
			w.acknowledge(retry, policy.Reject)
			rejected += int(size(retry))
		}
		if fetches > 120 {
			t.Errorf("20,000 records that fail twice took %d fetches, want at most 120", fetches)
		}
	})
}

func TestFinalRejectsRaiseTheBatchSize(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := pausedWorker(groupPause)
		fetches := 0
		for rejected := 0; rejected < 20_000; fetches++ {
			d := w.fetch(0, 500)
			time.Sleep(100 * time.Millisecond)
			w.acknowledge(d, policy.Reject)
			rejected += int(size(d))
		}
		if fetches > 60 {
			t.Errorf("20,000 stale records took %d fetches, want at most 60", fetches)
		}
	})
}

func TestFailuresDoNotHideTheTimeOfTheWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := pausedWorker(groupPause)
		for range 10 {
			failed, done := w.fetch(0, 500), w.fetch(1, 500)
			time.Sleep(time.Duration(size(done)) * slowJob)
			w.acknowledge(failed, policy.Release)
			w.acknowledge(done, policy.Accept)
		}
		w.wantBatchesWithinLock(t, 2)
	})
}

func TestRenewingMemberIsNotHeldAtOneRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := pausedWorker(groupPause)
		d := w.fetch(0, 500)
		w.acknowledge(d, policy.Renew)

		if _, applies := w.limit(); !applies {
			t.Error("an immediate Renew ends slow start, want it to go on: the job may be short")
		}

		time.Sleep(lock / 2)
		w.acknowledge(d, policy.Renew)
		time.Sleep(10 * lock)
		w.acknowledge(d, policy.Accept)

		if _, applies := w.limit(); applies {
			t.Error("a member that renews a long job is still limited, want whole batches")
		}
	})
}

func TestBacklogProlongsSlowStart(t *testing.T) {
	noEase := groupPause
	noEase.NoEase = true
	for name, end := range map[string]func(*worker){
		"the backlog is gone": func(w *worker) { w.trickle(lock+2*time.Second, time.Millisecond) },
		"resume --no-ease":    func(w *worker) { w.byRules = noEase.SlowStart(time.Now()) },
		"another pause, and a late response": func(w *worker) {
			limit := w.SlowStart(alice, w.byRules)
			w.ResetIfPaused(alice, []fetchlimit.Limit{groupPause})
			w.RecordResponse(alice, FetchResponse{Upstream: brokerName(0), Cap: 1, SlowStart: limit, Throttled: true})
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := pausedWorker(groupPause)
			w.round(1, slowJob, 0)
			w.byRules = fetchlimit.Limit{} // the hour is over
			w.wantBatchesWithinLock(t, 1)

			limit := w.SlowStart(fetchlimit.MemberKey{Group: "g", ID: "new"}, w.byRules)
			if !limit.FitLock || !w.HoldsBack(limit) {
				t.Errorf("a new member has the limit %+v, want slow start while the backlog lasts", limit)
			}

			end(w)
			if _, applies := w.limit(); applies || w.HoldsBack(limit) {
				t.Errorf("%s: slow start goes on, want it ended", name)
			}
		})
	}
}

func TestSlowStartWithoutBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := pausedWorker(groupPause)
		time.Sleep(10 * time.Minute)
		limit := w.SlowStart(alice, w.byRules)
		w.trickle(2*time.Second, time.Millisecond)

		if w.HoldsBack(limit) {
			t.Error("the first records of a new member count as a backlog, want no audit event")
		}

		w.trickle(2*lock, time.Millisecond)
		if p := w.Inputs(alice, brokerName(0)); p.Fit < 500 || !p.WholeBatches {
			t.Errorf("a fast member has %+v, want whole batches", p)
		}

		if emptied, _ := w.RecordResponse(alice, FetchResponse{
			Upstream:  brokerName(0),
			Cap:       400,
			Throttled: true,
		}); emptied {
			t.Error("a limit that is not reached is blamed for a throttle, want the member left alone")
		}

		late := worker{Members: w.Members, key: fetchlimit.MemberKey{Group: "g", ID: "late"}, byRules: w.byRules}
		late.wantBatchesWithinLock(t, 1)
		if !w.HoldsBack(limit) {
			t.Error("a lasting backlog is not reported, want an audit event")
		}
	})
}

func TestSlowStartFollowsANewID(t *testing.T) {
	ms := new(Members)
	ms.SlowStartNewMemberID(alice, takeOut)
	own := ms.SlowStart(alice, fetchlimit.Limit{})
	peer := ms.SlowStart(fetchlimit.MemberKey{Group: "g", ID: "peer"}, fetchlimit.Limit{})
	if !own.FitLock || peer.FitLock {
		t.Errorf("the member has %+v, and its peer %+v; want slow start only for the member", own, peer)
	}
}

func TestRuleForTheGroupEndsTheSlowStartOfOneMember(t *testing.T) {
	noEase := groupPause
	noEase.NoEase = true
	for name, end := range map[string]func(*Members){
		"resume --no-ease": func(ms *Members) { ms.SlowStart(alice, noEase.SlowStart(time.Now())) },
		"another pause":    func(ms *Members) { ms.ResetIfPaused(alice, []fetchlimit.Limit{groupPause}) },
	} {
		ms := new(Members)
		ms.SlowStartNewMemberID(alice, takeOut)
		end(ms)
		if got := ms.SlowStart(alice, fetchlimit.Limit{}); got.FitLock {
			t.Errorf("%s: the member has %+v, want no slow start", name, got)
		}
	}
}

// The first job may wait for a database that is not back yet, or for a cold JVM.
func TestSlowFirstJobDoesNotEndSlowStart(t *testing.T) {
	for _, brokers := range []int32{1, 3} {
		for _, stall := range []time.Duration{3, 4, 5, 6, 10, 20, 26} {
			synctest.Test(t, func(t *testing.T) {
				t.Logf("%d brokers, and a stall of %v", brokers, stall*time.Second)
				w := pausedWorker(groupPause)
				w.round(brokers, slowJob, stall*time.Second)
				w.wantBatchesWithinLock(t, brokers)
			})
		}
	}
}

// With max.poll.records=1, each response with a record is full.
func TestMemberThatAsksForSingleRecordsHasNoBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := pausedWorker(groupPause)
		limit := w.SlowStart(alice, w.byRules)
		for offset := range int64(3 * lock / time.Second) {
			d := leases.Delivery{Ranges: []leases.Range{{First: offset, Last: offset, Count: 1}}}
			w.RecordResponse(alice, FetchResponse{
				Upstream:  brokerName(0),
				Cap:       1,
				SlowStart: limit,
				Delivered: []leases.Delivery{d},
				Lock:      lock,
			})

			time.Sleep(slowJob)
			w.acknowledge(d, policy.Accept)
			time.Sleep(time.Second - slowJob)
			w.Sweep(time.Now())
		}

		if w.HoldsBack(limit) {
			t.Error("slow start reports a backlog, want none: the member's own limit is lower")
		}
	})
}

func TestOneQuickJobKeepsTheMeasuredPace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &worker{Members: new(Members), key: alice} // as under fit_lock
		for range 5 {
			w.round(1, 20*time.Second, 0)
		}

		w.round(1, time.Second, 0)
		if limit, _ := w.limit(); limit != 1 {
			t.Errorf("the limit is %d, want 1: two usual jobs outlast the lock", limit)
		}

		w.byRules = groupPause.SlowStart(time.Now())
		w.fetch(0, 0)
		if _, applies := w.limit(); !applies {
			t.Error("slow start gives up at its first response, want it to count only its own responses")
		}
	})
}
