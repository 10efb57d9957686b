//go:build rules

package e2e

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// backlog is the work of one trial, for three partitions. Without a cap, jobs that take time outlast the default lock.
type backlog struct {
	job, poll     time.Duration
	each          int  // records in each partition
	transactional bool // one transaction for each five records
	limit         time.Duration
}

// The groups of a trial differ in their last word.
const (
	afterPause   = "paused"
	afterTakeOut = "out"
	underFitLock = "fit"
	control      = "control" // it has no cap
)

const lastingRule = `
- {name: fit, match: {group: "*-fit", type: fetch}, do: {fit_lock: true}}`

const pausingRules = `
- {name: pause, match: {group: "*-paused", type: fetch}, do: {pause: true}}
- {name: out, match: {group: "*-out", type: fetch, member: "*"}, do: {pause: true}}
- {name: control, match: {group: "*-control", type: fetch}, do: {pause: true, ease: false}}
- {name: wait, match: {group: "*-fit", type: fetch}, do: {pause: true, ease: false}}`

// TestRulesFitTheLock lets each client work off a backlog after a pause, after a take-out, and under fit_lock.
func TestRulesFitTheLock(t *testing.T) {
	c := exclusiveCluster(t, threeBrokers)
	const slack = 15 * time.Second
	slow, medium := 700*time.Millisecond, 60*time.Millisecond
	trial := func(b backlog, ways ...string) func(*testing.T) {
		return func(t *testing.T) { b.workOff(t, c, ways) }
	}
	sideBySide(t, map[string]func(*testing.T){
		"700ms": trial(backlog{job: slow, each: 30, limit: 90*slow + slack}, afterPause, underFitLock),
		"60ms":  trial(backlog{job: medium, each: 350, limit: 1050*medium + slack}, afterPause, underFitLock),
	})
	t.Run("0s", trial(backlog{each: 10_000, limit: slack}, control, afterPause, underFitLock))
	sideBySide(t, map[string]func(*testing.T){
		"take-out":      trial(backlog{job: slow, each: 30}, afterTakeOut),
		"transactional": trial(backlog{job: slow, each: 30, transactional: true}, afterPause),
		"bulk":          trial(backlog{job: time.Millisecond, poll: 6 * time.Second, each: 350, limit: 150 * time.Second}, afterPause),
	})
}

func (b backlog) workOff(t *testing.T, c *kafka.Cluster, ways []string) {
	r := newWideRulesRig(t, c, "rules:"+lastingRule+pausingRules, false, 3)
	var members []*client.Client
	for _, kind := range client.Kinds {
		for _, way := range ways {
			spec := r.worker(kind, group(t, c, string(kind)+"-"+way, kafkaDefaults), 0)
			spec.Work, spec.PollWork = b.job, b.poll
			if b.job == 0 { // an explicit member without work would also release and reject
				spec.Mode = client.Implicit
			}
			members = append(members, start(t, spec))
		}
	}
	for _, m := range members {
		r.awaitLimit(event.KindLimited, event.ReasonRule, m.Group)
		if strings.HasSuffix(m.Group, afterTakeOut) {
			r.awaitMembers(m.Group, 0)
		}
	}
	time.Sleep(10 * time.Second) // until each member has its partitions
	if b.transactional {
		r.produceTransactions(b.each)
	} else {
		r.produceTo(b.each, 0, 1, 2)
	}
	ended := r.setRules("rules:" + lastingRule)
	records := 3 * b.each
	for _, m := range members {
		for deadline := ended.Add(4 * time.Minute); len(acceptances(m)) < records && time.Now().Before(deadline); {
			time.Sleep(time.Second) // counting is too costly to do more often
		}
	}
	for _, m := range members {
		r.awaitSettled(m.Group)
	}
	var uncapped time.Duration
	for _, m := range members {
		all := acks(time.Time{}, m)
		took := all[len(all)-1].At.Sub(ended).Round(100 * time.Millisecond)
		t.Logf("%s: %d jobs for %d records, done after %v", m.Group, len(all), records, took)
		if strings.HasSuffix(m.Group, control) {
			uncapped = took
		}
		if len(all) != records && b.poll == 0 {
			t.Errorf("%s: want each record once", m.Group)
		}
		if b.limit > 0 && took > uncapped+b.limit {
			t.Errorf("%s: want it done within %v", m.Group, uncapped+b.limit)
		}
	}
}

func (r *rulesRig) produceTransactions(each int) {
	cl := r.producer(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.TransactionalID(r.topic))
	for range each / 5 {
		var records []*kgo.Record
		for i := range 5 * r.partitions {
			records = append(records, &kgo.Record{Partition: i % r.partitions, Value: []byte("job")})
		}
		noError(r, cl.BeginTransaction(), cl.ProduceSync(r.Context(), records...).FirstErr(), cl.EndTransaction(r.Context(), kgo.TryCommit))
	}
}

// TestRulesAtTheirEdges has the limits that once lost records, starved partitions, or slowed a member far more than they said.
func TestRulesAtTheirEdges(t *testing.T) {
	c := exclusiveCluster(t, threeBrokers)
	sideBySide(t, map[string]func(*testing.T){
		"quota":      func(t *testing.T) { capUnderQuota(t, c) },
		"partitions": func(t *testing.T) { rateOverPartitions(t, c) },
	})
	t.Run("one-broker", func(t *testing.T) { capWithIdleBrokers(t, c) })
}

// Each fetch of five records carries a batch of 0.9 MB, and the quota is 1 MiB a second.
func capUnderQuota(t *testing.T, c *kafka.Cluster) {
	const records, most = 200, 5
	r := newRulesRig(t, c, fmt.Sprintf(`rules: [{name: cap, match: {group: "*", type: fetch}, do: {max_records: %d}}]`, most), false)
	r.produceLargeBatch(records)
	var specs []client.Spec
	for _, kind := range client.Kinds {
		for _, name := range []string{string(kind), string(kind) + "-direct"} {
			spec := r.worker(kind, group(t, c, name, map[string]string{"share.record.lock.duration.ms": "5000"}), 0)
			spec.ID = spec.Group
			r.setByteQuota(spec.ID, 1<<20)
			specs = append(specs, spec)
		}
	}
	group(t, c, "last", nil) // brokers apply changes in order, so they have the quotas when they know this group
	var members []*client.Client
	for _, spec := range specs {
		members = append(members, start(t, spec))
	}
	for _, m := range members {
		r.awaitAccepted(m, records)
		all := acks(time.Time{}, m)
		late := slices.DeleteFunc(slices.Clone(all), func(e client.Event) bool { return e.DeliveryCount == 1 })
		seconds := all[len(all)-1].At.Sub(all[0].At).Seconds()
		t.Logf("%s: all %d records in %.0f s, and %d have lost a delivery", m.Group, records, seconds, len(late))
		if len(late) > 2*most || slices.ContainsFunc(late, func(e client.Event) bool { return e.DeliveryCount > 2 }) || records/seconds < 2 {
			t.Errorf("%s: want the records of at most two fetches to lose one delivery, and two records a second", m.Group)
		}
		if !isDirect(m.Group) {
			r.awaitLimit(event.KindLimited, event.ReasonQuota, m.Group)
		}
	}
	r.awaitLog("a quota has throttled a fetch with a batch size limit")
}

// A busy machine hides the fault in a single group.
func rateOverPartitions(t *testing.T, c *kafka.Cluster) {
	const records, longestGap = 250, 100
	r := newWideRulesRig(t, c, `rules: [{name: slowly, match: {group: "*", type: fetch}, do: {rate_per_member: 2.5}}]`, false, 6)
	r.produceTo(records, 0, 1, 2, 3, 4, 5)
	var members []*client.Client
	for i := range 4 {
		members = append(members, start(t, r.worker(client.Python, group(t, c, fmt.Sprint(i), kafkaDefaults), 0)))
	}
	for _, m := range members {
		r.awaitAccepted(m, records)
		gaps := map[int32]int{}
		longest := 0
		for _, e := range acks(time.Time{}, m) {
			for p := range r.partitions {
				gaps[p]++
			}
			gaps[e.Partition] = 0
			longest = max(longest, slices.Max(slices.Collect(maps.Values(gaps))))
		}
		t.Logf("%s: a partition is left out for at most %d records", m.Group, longest)
		if longest > longestGap {
			t.Errorf("%s: want %d at most", m.Group, longestGap)
		}
	}
}

// librdkafka asks its brokers in turns, and two of three have nothing.
func capWithIdleBrokers(t *testing.T, c *kafka.Cluster) {
	const length = 30 * time.Second
	r := newWideRulesRig(t, c, `rules: [{name: cap, match: {group: "*", type: fetch}, do: {max_records: 5}}]`, false, 6)
	for range 40 {
		r.produceTo(500, 0)
	}
	python := start(t, r.worker(client.Python, group(t, c, "python", kafkaDefaults), 0))
	franz := start(t, r.worker(client.Kgo, group(t, c, "kgo", kafkaDefaults), 0))
	r.awaitAcks(time.Time{}, python, franz)
	from := time.Now()
	time.Sleep(length)
	got, other := len(acks(from, python)), len(acks(from, franz))
	t.Logf("in %v, librdkafka gets %d records, and franz-go %d", length, got, other)
	if 3*got < other {
		t.Error("want at least a third")
	}
}
