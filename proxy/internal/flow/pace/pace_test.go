package pace

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/wiring/fetchlimit"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/proxy/internal/leases"
)

const lock = 30 * time.Second

var (
	alice      = fetchlimit.MemberKey{Principal: "User:alice", Group: "g", ID: "m"}
	groupPause = fetchlimit.Limit{Reason: fetchlimit.ByRule, Rule: "stop", Pause: true, AllMembers: true}
	takeOut    = fetchlimit.Limit{Reason: fetchlimit.ByRule, Rule: "out", Pause: true, Leave: true}
)

// worker is a member with one partition on each broker.
type worker struct {
	*Members
	key     fetchlimit.MemberKey
	next    int64
	byRules fetchlimit.Limit
}

func brokerName(broker int32) string { return string(rune('a' + broker)) }

func (w *worker) limit() (records int32, eased bool) {
	eased = w.SlowStart(w.key, w.byRules).FitLock
	if !w.Any() {
		return 1, eased
	}
	return max(w.Inputs(w.key, brokerName(0)).Fit, 1), eased
}

// fetch gets up to so many records from a broker, as far as the cap allows.
func (w *worker) fetch(broker int32, waiting int32) leases.Delivery {
	return w.fetchWithCount(broker, waiting, 1)
}

func (w *worker) fetchWithCount(broker int32, waiting int32, deliveryCount int16) leases.Delivery {
	limit, _ := w.limit()
	d := leases.Delivery{Partition: policy.PartitionID{Index: broker}}
	if n := int64(min(limit, waiting)); n > 0 {
		d.Ranges = []leases.Range{{First: w.next, Last: w.next + n - 1, Count: deliveryCount}}
		w.next += n
	}

	w.RecordResponse(w.key, FetchResponse{
		Upstream:  brokerName(broker),
		Cap:       limit,
		SlowStart: w.SlowStart(w.key, w.byRules),
		Delivered: []leases.Delivery{d},
		Bytes:     1000,
		Lock:      lock,
	})
	return d
}

func size(d leases.Delivery) int64 { return d.Ranges[0].Last - d.Ranges[0].First + 1 }

func (w *worker) acknowledge(d leases.Delivery, kind int8) { w.acknowledgeAs(d, kind, kind) }

// acknowledgeAs acknowledges a delivery, of which a policy may change the type.
func (w *worker) acknowledgeAs(d leases.Delivery, kind, forwarded int8) {
	p := codec.AckPartition{PartitionIndex: d.Partition.Index}
	p.Batches.Append(codec.AckBatch{
		FirstOffset: d.Ranges[0].First,
		LastOffset:  d.Ranges[0].Last,
		Types:       []byte{byte(kind)},
	})

	topic := codec.AckTopic{}
	topic.Partitions.Append(p)
	r := &policy.Request{Carrier: policy.ShareAcknowledge, APIVersion: 2, RenewAck: kind == policy.Renew}
	r.Topics.Append(topic)
	partitions, _ := policy.Asked(r)
	partitions[0].Pieces[0].Forwarded = forwarded
	w.RecordAcknowledgements(w.key, r, &policy.Decision{Partitions: partitions})
}

// round fetches from each broker, works, and acknowledges all at once. It returns for how long it has held the records.
func (w *worker) round(brokers int32, job, poll time.Duration) time.Duration {
	var all []leases.Delivery
	took := poll
	for broker := range brokers {
		all = append(all, w.fetch(broker, 500))
		took += time.Duration(size(all[broker])) * job
	}
	time.Sleep(took)
	for _, d := range all {
		w.acknowledge(d, policy.Accept)
	}
	return took
}

// pausedWorker returns a member whose pause has just ended.
func pausedWorker(pause fetchlimit.Limit) *worker {
	return &worker{Members: new(Members), key: alice, byRules: pause.SlowStart(time.Now())}
}

func TestBatchesGrowToHalfTheLock(t *testing.T) {
	for _, brokers := range []int32{1, 3, 6} {
		for _, job := range []time.Duration{60 * time.Millisecond, 700 * time.Millisecond} {
			synctest.Test(t, func(t *testing.T) {
				w := pausedWorker(groupPause)
				var held time.Duration
				for round := range 20 {
					held = w.round(brokers, job, 0)
					if round == 0 && w.next != int64(brokers) || held > lock/2 {
						t.Fatalf("%d brokers, jobs of %v: round %d takes %v, after %d records; want single records first, and then half a lock at most",
							brokers, job, round, held, w.next)
					}
				}

				if _, eased := w.limit(); !eased || held < lock/3 {
					t.Errorf("%d brokers, jobs of %v: eased: %v, and a round takes %v; want it eased, and nearly half a lock",
						brokers, job, eased, held)
				}
			})
		}
	}
}

func TestWorkloadHasAllPartitionsOfAResponse(t *testing.T) {
	five := []leases.Range{{First: 0, Last: 4, Count: 1}}
	partitions := []leases.Delivery{{Ranges: five}, {Partition: policy.PartitionID{Index: 1}, Ranges: five}}
	d := newDelivery(partitions, 10)
	if !d.full {
		t.Fatalf("got %d offsets, want a full response of 10", d.offsets)
	}

	new(workload).addDelivery(d, partitions, time.Now())
	if d.unacked != 10 {
		t.Errorf("unacknowledged offsets: got %d, want 10", d.unacked)
	}
}

func TestWhatFinishesNothing(t *testing.T) {
	for name, acknowledge := range map[string]func(*worker, leases.Delivery){
		"a Renew": func(w *worker, d leases.Delivery) { w.acknowledge(d, policy.Renew) },
		"offsets that it has not got": func(w *worker, d leases.Delivery) {
			d.Ranges = []leases.Range{{First: 1, Last: 1<<63 - 2}}
			w.acknowledge(d, policy.Accept)
		},
		"another principal": func(w *worker, d leases.Delivery) {
			other := worker{Members: w.Members, key: fetchlimit.MemberKey{Principal: "User:carol", Group: "g", ID: "m"}}
			other.acknowledge(d, policy.Accept)
		},
	} {
		w := pausedWorker(groupPause)
		acknowledge(w, w.fetch(0, 500))
		if limit, _ := w.limit(); limit != 1 {
			t.Errorf("%s raises the cap to %d, want 1", name, limit)
		}
	}
}

func TestEasingGivesUpOnBulkWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := pausedWorker(groupPause)
		w.round(3, 0, 12*time.Second)
		if _, eased := w.limit(); !eased {
			t.Error("it gives up after the first records, want a second chance")
		}

		w.round(3, 0, 12*time.Second)
		w.Forget(alice) // as the gate does for a fetch without a limit
		if _, eased := w.limit(); eased {
			t.Error("a member that is stuck at single records is still eased, want whole batches")
		}

		peer := worker{Members: w.Members, key: fetchlimit.MemberKey{Group: "g", ID: "peer"}, byRules: w.byRules}
		if _, eased := peer.limit(); !eased {
			t.Error("its peer is not eased, want it eased by its own pace")
		}

		peer.byRules = fetchlimit.Limit{}
		for range 11 {
			time.Sleep(time.Minute)
			w.limit()
			w.Sweep(time.Now())
		}

		if _, eased := peer.limit(); eased {
			t.Error("a new member is eased long after the easing has capped anybody, want it over")
		}
	})
}

func TestQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := pausedWorker(groupPause)
		wait := func(broker int32) time.Duration {
			p := w.Inputs(alice, brokerName(broker))
			return p.QuotaWait.Round(time.Millisecond)
		}

		for range 11 { // answers of 1,000 bytes
			w.fetch(0, 1)
		}

		emptied, _ := w.RecordResponse(alice, FetchResponse{Upstream: brokerName(0), Cap: 1, Throttled: true})
		if !emptied || wait(0) != quotaWindow || wait(1) != 0 {
			t.Errorf("after an empty answer with a throttle time, it waits %v at that broker, and %v at another; want %v and 0",
				wait(0), wait(1), quotaWindow)
		}

		time.Sleep(quotaWindow)
		w.fetch(0, 1)
		if want := 1333 * time.Millisecond; wait(0) != want {
			t.Errorf("it waits %v after 1,000 bytes, want %v: three quarters of 1,000 a second", wait(0), want)
		}

		time.Sleep(budgetLifetime)
		w.fetch(0, 1)
		if wait(0) != 0 {
			t.Errorf("it waits %v ten minutes after the throttle, want 0", wait(0))
		}
	})
}

func TestMoreElsewhere(t *testing.T) {
	w := pausedWorker(groupPause)
	more := func(broker int32) bool {
		p := w.Inputs(alice, brokerName(broker))
		return p.MoreElsewhere
	}

	w.fetch(1, 0)
	check := func(when string, broker int32, want bool) {
		t.Helper()
		if got := more(broker); got != want {
			t.Errorf("%s, the poll is short: %v, want %v", when, got, want)
		}
	}

	d := w.fetch(0, 500)
	check("after a full answer", 1, true)
	check("at the broker with the backlog", 0, false)
	w.fetch(1, 0)
	check("a second time while it works", 1, false)
	w.acknowledge(d, policy.Accept)
	check("when it holds nothing", 1, true)

	for range 100 {
		w.fetch(1, 0)
	}

	check("while the other broker hangs", 1, false)
	w.fetch(0, 500)
	check("after the next full answer", 1, true)
	w.fetch(0, 0)
	check("after the backlog", 1, false)
}

func TestEverythingIsForgotten(t *testing.T) {
	w := pausedWorker(groupPause)
	w.fetch(0, 1)
	w.Sweep(time.Now().Add(idleTimeout + time.Second))
	if w.Any() {
		t.Error("something is known after ten minutes without a request, want nothing")
	}
}

// A client that fetches ahead gets its first records while the application still works on a batch from before the
// pause.
func TestOlderBatchSaysNothingAboutThePace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := pausedWorker(groupPause)
		w.next = 500
		ahead := w.fetch(0, 500)
		time.Sleep(20 * time.Second)
		w.acknowledge(leases.Delivery{Ranges: []leases.Range{{First: 0, Last: 499}}}, policy.Accept)
		time.Sleep(60 * time.Millisecond)
		w.acknowledge(ahead, policy.Accept)
		if limit, _ := w.limit(); limit != 2 {
			t.Errorf("the cap is %d after a job of 60 ms, want 2", limit)
		}
	})
}

func TestLostAnswersDoNotLowerTheCapForGood(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := pausedWorker(groupPause)
		for broker := range int32(3) { // its connections close
			w.fetch(broker, 500)
		}

		time.Sleep(5 * time.Minute)
		var held time.Duration
		for range 10 {
			held = w.round(1, 700*time.Millisecond, 0)
		}

		if held < lock/3 {
			t.Errorf("a round takes %v, want nearly half a lock", held)
		}
	})
}

func TestEasingGivesUpWithoutAcknowledgements(t *testing.T) {
	w := pausedWorker(groupPause)
	for range maxHeldResponses + 1 {
		w.fetch(0, 500)
	}
	if _, eased := w.limit(); eased {
		t.Error("a member whose acknowledgements pass another proxy is still eased, want whole batches")
	}
}

func TestCapFallsAfterABatchOfSeveralLocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := pausedWorker(groupPause)
		for range 8 {
			d := w.fetch(0, 500)
			time.Sleep(time.Second)
			w.acknowledge(d, policy.Accept)
		}

		d := w.fetch(0, 500)
		time.Sleep((abandonedAfterLocks + 1) * lock)
		w.acknowledge(d, policy.Accept)

		if limit, _ := w.limit(); int64(limit) > size(d)/(abandonedAfterLocks+1) {
			t.Errorf("the cap is %d after %d records in four locks, want what fits in one", limit, size(d))
		}
	})
}

// The first acknowledgement of a burst carries the time of all, so the cap dips for a moment.
func TestDipOfTheCapDoesNotEndTheEasing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := pausedWorker(groupPause)
		var held []leases.Delivery // two responses of each broker, as franz-go holds them
		for i := range int32(6) {
			held = append(held, w.fetch(i%3, 500))
		}

		for round := range 30 {
			for _, d := range held[:3] {
				time.Sleep(time.Duration(size(d)) * 900 * time.Millisecond)
			}
			for _, d := range held[:3] {
				w.acknowledge(d, policy.Accept)
				held = append(held, w.fetch(d.Partition.Index, 500))
			}
			held = held[3:]
			if _, eased := w.limit(); !eased {
				t.Fatalf("the easing gives up in round %d, want it to go on for a member whose cap has risen", round)
			}
		}
	})
}
