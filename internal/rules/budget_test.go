package rules

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
	"github.com/ackproxy/ackproxy/policy"
)

// queue is one partition with one member. Like Kafka, it offers the lowest offsets first, and the last two deliveries
// alone.
type queue struct {
	*rig
	partition int32
	limit     int16 // of deliveries; 0: the default
	perSecond int   // at which records arrive; 0: all are there
	batch     int   // records a fetch
	each      bool  // a request for each record
	fails     func(offset int, at time.Duration) bool

	began    time.Time
	counts   []int16 // by offset
	waiting  []int
	lost     int
	accepted int
	took     time.Duration // until the last Accept
}

const workTime, roundTripTime = time.Millisecond, 5 * time.Millisecond

func (q *queue) deliveryLimit() int16 { return cmp.Or(q.limit, policy.DefaultDeliveryLimit) }

func (q *queue) run(records int) {
	q.began = time.Now()
	for q.lost+q.accepted < records {
		arrived := records
		if q.perSecond > 0 {
			arrived = min(records, int(time.Since(q.began).Seconds()*float64(q.perSecond)))
		}
		for len(q.counts) < arrived {
			q.waiting = append(q.waiting, len(q.counts))
			q.counts = append(q.counts, 0)
		}
		time.Sleep(roundTripTime)
		q.work(q.fetch())
	}
}

func (q *queue) fetch() (held holder) {
	n := min(len(q.waiting), q.batch)
	if isolated := slices.IndexFunc(q.waiting[:n], func(offset int) bool {
		return q.counts[offset] >= q.deliveryLimit()-2
	}); isolated >= 0 {
		n = max(isolated, 1)
	}

	now := time.Now()
	for _, offset := range q.waiting[:n] {
		q.counts[offset]++
		held = append(held, policy.Acquisition{
			First:         int64(offset),
			Last:          int64(offset),
			DeliveryCount: q.counts[offset],
			Acquired:      now,
			LockUntil:     now.Add(30 * time.Second),
		})
	}

	q.waiting = q.waiting[n:]
	return held
}

func (q *queue) work(held holder) {
	for len(held) > 0 {
		n := len(held)
		if q.each {
			n = 1
		}
		time.Sleep(time.Duration(n) * workTime)
		q.acknowledge(held[:n], held)
		held = held[n:]
	}
}

// heldIn has the leases of a holder in another partition.
type heldIn struct {
	holder
	partition int32
}

func (h heldIn) Leases(yield func(string, policy.PartitionID, policy.Acquisition) bool) {
	h.holder.Leases(func(group string, _ policy.PartitionID, a policy.Acquisition) bool {
		return yield(group, policy.PartitionID{Index: h.partition}, a)
	})
}

func (h heldIn) Everywhere() policy.Leases { return h }

func (q *queue) acknowledge(done, held holder) {
	partition := codec.AckPartition{PartitionIndex: q.partition}
	var again []int
	for _, a := range done {
		ack := policy.Release
		switch {
		case !q.fails(int(a.First), time.Since(q.began)):
			ack = policy.Accept
			q.accepted++
			q.took = time.Since(q.began)
		case a.DeliveryCount == q.deliveryLimit():
			q.lost++
		default:
			again = append(again, int(a.First))
		}

		partition.Batches.Append(codec.AckBatch{FirstOffset: a.First, LastOffset: a.Last, Types: []byte{byte(ack)}})
	}

	r := &policy.Request{
		GroupID:      []byte("billing"),
		SessionEpoch: 1,
		Held:         []policy.Held{{Partition: q.partition, Acquired: done}},
		Records:      held,
		Leases:       heldIn{held, q.partition},
		Received:     time.Now(),
	}

	r.Topics = behindOtherPartitions(partition)
	name := func(codec.UUID) (string, bool) { return "orders", true }
	if !q.chain.Ignores(r, name) {
		time.Sleep(q.chain.Decide(q.Context(), r, name).DelayForward)
	}
	if len(again) > 0 {
		q.waiting = slices.Concat(again, q.waiting)
		slices.Sort(q.waiting[:min(len(q.waiting), 2*q.batch)])
	}
}

const (
	delayRule  = "rules: [{name: retry, match: {type: [reject, release]}, do: {change: release, delay: 1s}}]"
	doubleRule = "rules: [{name: retry, match: {type: [reject, release]}, do: {change: release, delay: 1s, double: true}}]"
)

// simulate runs a queue, and returns it with the time that its good records have taken.
func simulate(t *testing.T, rules string, q queue, records int) (queue, time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		q.rig = newRig(t, rules, Options{Limit: limit(int(q.deliveryLimit()), policy.LimitFromBroker)})
		q.run(records)
	})
	return q, q.took
}

var shapes = map[string]queue{
	"backlog":                 {batch: 500},
	"backlog, commit of each": {batch: 500, each: true},
	"backlog, one at a time":  {batch: 1},
	"steady":                  {batch: 500, perSecond: 200},
	"steady, commit of each":  {batch: 500, perSecond: 200, each: true},
}

func TestRecordsThatAlwaysFailCostLittle(t *testing.T) {
	testenv.Bulk(t)
	t.Parallel()
	for name, q := range shapes {
		for _, place := range []int{49, 25}[:testenv.Rounds(2, 1)] { // 49 is the end of a batch
			q.fails = func(offset int, _ time.Duration) bool { return offset%50 == place }
			_, direct := simulate(t, "rules: []", q, 12_000)
			for _, rules := range []string{delayRule, doubleRule} {
				if _, took := simulate(t, rules, q, 12_000); direct.Seconds()/took.Seconds() < 0.8 {
					t.Errorf("%s, offset %d of 50, %s: %v, want at least 80 %% of the rate without a rule (%v)",
						name, place, rules, took, direct)
				}
			}
		}
	}
}

// Each tenth upload of 20 records is bad. The first looks like an outage, and the next few may be one.
func TestRunsOfBadRecordsCostLittle(t *testing.T) {
	testenv.Bulk(t)
	t.Parallel()
	const once = 20 * time.Second
	for _, q := range []queue{{batch: 10}, {batch: 500}, {batch: 500, each: true}, {batch: 500, perSecond: 200}} {
		q.fails = func(offset int, _ time.Duration) bool { return offset%200 >= 100 && offset%200 < 120 }
		_, direct := simulate(t, "rules: []", q, 6000)
		if _, took := simulate(t, delayRule, q, 6000); took-once > direct*5/4 {
			t.Errorf("batches of %d, commit of each %v: %v, want little more than %v, and %v once",
				q.batch, q.each, took, direct, once)
		}
	}
}

// An outage that is too long for some records is no run of bad ones, because the last of them recover.
func TestOutageAfterALongerOne(t *testing.T) {
	t.Parallel()
	long := func(_ int, at time.Duration) bool { return at > 5*time.Second && at < 19500*time.Millisecond }
	both := func(offset int, at time.Duration) bool {
		return long(offset, at) || at > 30*time.Second && at < 33*time.Second
	}
	first, _ := simulate(t, delayRule, queue{batch: 500, perSecond: 30, fails: long}, 1200)
	second, _ := simulate(t, delayRule, queue{batch: 500, perSecond: 30, fails: both}, 1200)
	if first.lost == 0 || second.lost != first.lost {
		t.Errorf("the long outage loses %d records, and both %d; want some, and no more by the second",
			first.lost, second.lost)
	}
}

// The first three records of a batch are bad, and the member commits after each record.
func TestBadRecordsDoNotHoldUpTheirBatch(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := queue{
			rig:     newRig(t, delayRule, Options{}),
			batch:   5,
			each:    true,
			counts:  make([]int16, 5),
			waiting: []int{0, 1, 2, 3, 4},
			began:   time.Now(),
		}

		q.fails = func(offset int, _ time.Duration) bool { return offset < 3 }
		q.work(q.fetch())
		if took := time.Since(q.began); took != 5*workTime {
			t.Errorf("the batch has taken %v, want no delay", took)
		}
	})
}

func TestOutagesAreSurvived(t *testing.T) {
	testenv.Bulk(t)
	t.Parallel()
	for i, perSecond := range []int{1, 30, 200, 1, 30, 200} {
		for rules, length := range map[string]time.Duration{
			delayRule:  2900 * time.Millisecond,
			doubleRule: 9900 * time.Millisecond,
		} {
			q := queue{batch: 500, perSecond: perSecond, each: i >= 3}
			// three in a row
			q.fails = func(_ int, at time.Duration) bool { return at%(20*time.Second) > 20*time.Second-length }
			if q, _ = simulate(t, rules, q, 60*perSecond); q.lost > 0 {
				t.Errorf("%d records a second, commit of each %v, %s: outages of %v lose %d records, want none",
					perSecond, q.each, rules, length, q.lost)
			}
		}
	}
}

// What a bridged outage has spent returns, so the next may follow at once.
func TestServiceThatFlaps(t *testing.T) {
	t.Parallel()
	for _, each := range []bool{false, true} {
		q := queue{batch: 500, perSecond: 5, each: each}
		q.fails = func(_ int, at time.Duration) bool { return at%(4*time.Second) > 2*time.Second }
		if q, _ = simulate(t, delayRule, q, 200); q.lost > 0 {
			t.Errorf("commit of each %v: outages of 2 s in every 4 s lose %d records, want none", each, q.lost)
		}
	}
}

// The member takes one record at a time, and has never accepted one. So it has no good work that a delay could hold up.
func TestMemberStartsDuringALongOutage(t *testing.T) {
	t.Parallel()
	q := queue{batch: 1, perSecond: 5}
	q.fails = func(_ int, at time.Duration) bool { return at < 30*time.Second }
	if q, _ = simulate(t, doubleRule, q, 150); q.lost > 2 {
		t.Errorf("an outage of 30 s loses %d records, want 2 at most: one for each 11 s", q.lost)
	}
}

func TestHigherLimitSurvivesALongerOutage(t *testing.T) {
	t.Parallel()
	for perSecond, records := range map[int]int{0: 5000, 1: 40, 30: 1200} {
		q := queue{batch: 500, perSecond: perSecond, limit: 10}
		q.fails = func(_ int, at time.Duration) bool { return at > 2*time.Second && at < 27*time.Second }
		if q, _ = simulate(t, doubleRule, q, records); q.lost > 0 {
			t.Errorf("%d records a second: an outage of 25 s loses %d records, want none", perSecond, q.lost)
		}
	}
}

func TestOutageAfterBadRecords(t *testing.T) {
	t.Parallel()
	for name, q := range shapes {
		for kind, isBad := range map[string]func(int) bool{
			"2 %":        func(offset int) bool { return offset%50 == 25 },
			"one upload": func(offset int) bool { return offset >= 100 && offset < 130 },
		} {
			var began time.Duration
			goodFailures := map[int]int{}
			q.fails = func(offset int, at time.Duration) bool {
				if began == 0 && offset >= 1010 {
					began = at
				}
				inOutage := began > 0 && at < began+2900*time.Millisecond
				if inOutage && !isBad(offset) {
					goodFailures[offset]++
				}
				return inOutage || isBad(offset)
			}

			simulate(t, delayRule, q, 2000)
			maps.DeleteFunc(goodFailures, func(_, n int) bool { return n < policy.DefaultDeliveryLimit })

			// One record alone cannot be told from a bad one.
			if mayLose := map[bool]int{true: 1}[q.batch == 1]; len(goodFailures) > mayLose {
				t.Errorf("%s, %s bad: an outage loses %d good records, want %d at most",
					name, kind, len(goodFailures), mayLose)
			}
		}
	}
}

func TestOutageOfATenth(t *testing.T) {
	t.Parallel()
	for perSecond, records := range map[int]int{0: 10_000, 10: 100, 20: 200, 200: 2000} {
		q := queue{batch: 500, perSecond: perSecond}
		q.fails = func(offset int, at time.Duration) bool {
			return offset%10 == 0 && at > 2*time.Second && at < 5*time.Second
		}
		q, _ = simulate(t, delayRule, q, records)
		if mayLose := min(5, records/1000); q.lost > mayLose {
			t.Errorf("%d records a second: %d are lost, want %d at most", perSecond, q.lost, mayLose)
		}
	}
}

// A member commits after each of 40 records, and all fail.
func TestDelaysOfOneLock(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		q := queue{
			rig:    newRig(t, delayRule, Options{}),
			batch:  40,
			each:   true,
			counts: make([]int16, 40),
			began:  time.Now(),
		}

		q.fails = func(int, time.Duration) bool { return true }
		for offset := range q.counts {
			q.waiting = append(q.waiting, offset)
		}

		held := q.fetch()
		for i := range held[:39] {
			q.acknowledge(held[i:i+1], held[i:])
		}

		if total := time.Since(q.began); total != maxDelay {
			t.Errorf("the delays total %v while the member holds other records, want %v", total, maxDelay)
		}
	})
}

func TestLastDeliveryIsNotDelayed(t *testing.T) {
	t.Parallel()
	r := newRig(t, delayRule, Options{})
	if got := fmt.Sprint(r.decide(request("l", 5)).Disturbs(),
		r.decide(request("l", 4)).Disturbs()); got != "false true" {
		t.Errorf("delays of the last delivery and the one before: %s, want false true", got)
	}
}

// The member has a connection to each of three brokers. Their delays run side by side, and must be paid only once.
func TestOutageOnSeveralBrokers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		shared := newRig(t, delayRule, Options{})
		var brokers sync.WaitGroup
		for partition := range int32(3) {
			brokers.Go(func() {
				q := queue{rig: shared, partition: partition, batch: 500}
				q.fails = func(_ int, at time.Duration) bool { return at < 3900*time.Millisecond }
				if q.run(1); q.lost > 0 {
					t.Errorf("partition %d loses its record in an outage of 3.9 s, want it to survive", partition)
				}
			})
		}

		brokers.Wait()
	})
}
