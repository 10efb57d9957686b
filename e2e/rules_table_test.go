//go:build rules

package e2e

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// measuredRules has the rule of docs/rules.md for the groups that end in -delay and -double.
const measuredRules = `rules:
- {name: retry, match: {group: "*-delay", type: [reject, release]}, do: {change: release, delay: 1s}}
- {name: double, match: {group: "*-double", type: [reject, release]}, do: {change: release, delay: 1s, double: true}}`

// failure is a way in which three members fail.
type failure struct {
	name     string
	failures [3]int // percent, for each member
	outage   time.Duration
	every    int // the outage concerns only one of so many records
	rule     string
	mostLost int
}

// TestRulesTable measures how many of 450 records three members never accept. They get 30 records a second.
func TestRulesTable(t *testing.T) {
	c := exclusiveCluster(t, threeBrokers)
	for _, kind := range client.Kinds {
		for _, f := range []failure{
			{name: "random", failures: [3]int{5, 5, 5}, rule: "delay", mostLost: 2},
			{name: "pod", failures: [3]int{100}, rule: "delay", mostLost: 2},
			{name: "outage", outage: 3 * time.Second, rule: "delay", mostLost: 2},
			{name: "long-outage", outage: 9 * time.Second, rule: "double", mostLost: 2},
			{name: "tenth", outage: 3 * time.Second, every: 10, rule: "delay", mostLost: 5},
		} {
			t.Run(string(kind)+"-"+f.name, func(t *testing.T) { f.measure(newRulesRig(t, c, measuredRules, true), kind) })
		}
	}
}

func (f failure) measure(r *rulesRig, kind client.Kind) {
	const records = 450
	outage := filepath.Join(dir(r), "outage")
	groups := map[string][]*client.Client{}
	for _, rule := range []string{"direct", f.rule} {
		g := group(r.T, r.cluster, rule, nil)
		for i, failures := range f.failures {
			spec := r.worker(kind, g, i)
			spec.Outage, spec.OutageEvery, spec.Failures = outage, f.every, failures
			groups[rule] = append(groups[rule], start(r.T, spec))
		}
	}
	first := r.warmUp(slices.Concat(groups["direct"], groups[f.rule]))
	r.trickle(records, func(i int) {
		if f.outage > 0 && i == 150 {
			r.fail(outage, f.outage)
		}
	})
	missed := map[string]int{}
	for rule, members := range groups {
		r.awaitSettled(members[0].Group)
		missed[rule] = records - len(acceptedFrom(first, members...))
	}
	r.Logf("never accepted: %d direct, %d with the rule", missed["direct"], missed[f.rule])
	if missed["direct"] == 0 || missed[f.rule] > f.mostLost {
		r.Errorf("want some direct, and at most %d with the rule", f.mostLost)
	}
}

// fail begins an outage.
func (r *rulesRig) fail(outage string, length time.Duration) {
	noError(r, os.WriteFile(outage, nil, 0o600))
	time.AfterFunc(length, func() { os.Remove(outage) })
}

// TestRulesPartialOutage has one member with 200 records a second, of which a tenth fails for 3 s.
func TestRulesPartialOutage(t *testing.T) {
	r := newRulesRig(t, exclusiveCluster(t, threeBrokers), measuredRules, true)
	outage := filepath.Join(dir(t), "outage")
	var members []*client.Client
	for _, kind := range client.Kinds {
		for _, rule := range []string{"-direct", "-delay"} {
			spec := r.worker(kind, group(t, r.cluster, string(kind)+rule, nil), 0)
			spec.Outage, spec.OutageEvery = outage, 10
			members = append(members, start(t, spec))
		}
	}
	records := int(r.warmUp(members))
	stop := r.stream(200)
	time.Sleep(5 * time.Second)
	r.fail(outage, 3*time.Second)
	time.Sleep(5 * time.Second)
	records += stop()
	for _, m := range members {
		r.awaitSettled(m.Group)
		missed := records - len(acceptances(m))
		t.Logf("%s: %d of %d records never accepted", m.Group, missed, records)
		if missed > 5 && !isDirect(m.Group) {
			t.Errorf("%s: want at most 5", m.Group)
		}
	}
}

// TestRulesRate has one member for which 2 % of the records always fail. The manual promises that a delay leaves it
// most of its throughput, and it must accept every good record. The exact share is only logged, for bench/README.md.
func TestRulesRate(t *testing.T) {
	c := exclusiveCluster(t, threeBrokers)
	for _, kind := range client.Kinds {
		t.Run(string(kind)+"-steady", func(t *testing.T) {
			r := newRulesRig(t, c, measuredRules, true)
			members := r.poisoned(kind)
			r.warmUp(members)
			from := time.Now()
			stop := r.stream(200)
			time.Sleep(30 * time.Second)
			r.compareRates(from, members, stop)
		})
		t.Run(string(kind)+"-backlog", func(t *testing.T) {
			r := newRulesRig(t, c, measuredRules, true)
			members := r.poisoned(kind)
			r.warmUp(members)
			from := time.Now()
			r.produceBatches(24)
			r.awaitSettled(members[0].Group)
			r.compareRates(from, members, func() int { return 0 })
		})
	}
}

// poisoned starts a member in a direct group, and in one for each rule with a delay.
func (r *rulesRig) poisoned(kind client.Kind) (members []*client.Client) {
	for _, rule := range []string{"direct", "delay", "double"} {
		spec := r.worker(kind, group(r.T, r.cluster, rule, nil), 0)
		spec.Poison = 50
		members = append(members, start(r.T, spec))
	}
	return members
}

// compareRates compares the records that members have accepted from a time until the latest Accept of the first one.
func (r *rulesRig) compareRates(from time.Time, members []*client.Client, stop func() int) {
	accepts := func(m *client.Client) []client.Event {
		return slices.DeleteFunc(acks(from, m), func(e client.Event) bool { return e.Type != "accept" })
	}
	direct := accepts(members[0])
	end := direct[len(direct)-1].At
	stop()
	for _, m := range members[1:] {
		inTime := slices.DeleteFunc(accepts(m), func(e client.Event) bool { return e.At.After(end) })
		share := float64(len(inTime)) / float64(len(direct))
		r.awaitSettled(m.Group)
		r.awaitSettled(members[0].Group)
		missed := len(acceptances(members[0])) - len(acceptances(m))
		r.Logf("%s: %.2f of the direct %.0f good records a second; %d good ones never accepted", m.Group, share,
			float64(len(direct))/end.Sub(from).Seconds(), missed)
		if share <= 0.5 {
			r.Errorf("%s: kept %.2f of the direct rate, want most of it", m.Group, share)
		}
		if missed > 0 {
			r.Errorf("%s: never accepted %d good records, want none", m.Group, missed)
		}
	}
}

// TestRulesCommitEach has a Java member that commits after each record. Its batch takes 22 s of a lock of 30 s, and every second
// record fails.
func TestRulesCommitEach(t *testing.T) {
	const records = 40
	r := newRulesRig(t, exclusiveCluster(t, threeBrokers), measuredRules, true)
	r.produce(records)
	var members []*client.Client
	for _, rule := range []string{"direct", "delay"} {
		spec := r.worker(client.Java, group(t, r.cluster, rule, nil), 0)
		spec.Mode, spec.Work, spec.Poison = client.ExplicitEach, 550*time.Millisecond, 2
		members = append(members, start(t, spec))
	}
	for _, m := range members {
		r.awaitSettled(m.Group)
		accepts := slices.DeleteFunc(acks(time.Time{}, m), func(e client.Event) bool { return e.Type != "accept" })
		t.Logf("%s: %d good records were processed %d times", m.Group, records/2, len(accepts))
		if len(accepts) != records/2 {
			t.Errorf("%s: want each once", m.Group)
		}
	}
}

// TestRulesCleanStop has a rule that turns Releases into Rejects.
func TestRulesCleanStop(t *testing.T) {
	c := exclusiveCluster(t, threeBrokers)
	for _, kind := range client.Kinds {
		sideBySide(t, map[string]func(*testing.T){
			string(kind):             func(t *testing.T) { cleanStop(t, c, kind, "proxied") },
			string(kind) + "-direct": func(t *testing.T) { cleanStop(t, c, kind, "direct") },
		})
	}
}

// TestRulesForFetches runs the scenarios of TestRulesOnDeliveries at full length, and those whose result is a time.
func TestRulesForFetches(t *testing.T) {
	f := fetchTrial{cluster: exclusiveCluster(t, threeBrokers), kinds: client.Kinds, timed: true, length: 2 * time.Minute}
	sideBySide(t, map[string]func(*testing.T){"pause": f.pause, "rate": f.rate})
	t.Run("cap", f.cap)
	t.Run("restarts", f.restarts)
	for _, kind := range client.Kinds {
		f.kinds = []client.Kind{kind}
		t.Run("leave-"+string(kind), f.leave)
	}
}

func (f fetchTrial) rate(t *testing.T) {
	r := newWideRulesRig(t, f.cluster, `rules: [{name: go-slowly, match: {group: "*", type: fetch}, do: {rate_per_member: 3}}]`, false, 3)
	r.produceBatches(2)
	var members []*client.Client
	f.groups(t, func(kind client.Kind, g string) { members = append(members, start(t, r.worker(kind, g, 0))) })
	r.awaitAcks(time.Time{}, members...)
	time.Sleep(time.Minute)
	r.stopWithoutErrors(members...)
	for _, m := range members {
		all := acks(time.Time{}, m)
		end := all[0].At.Add(time.Minute)
		records := len(slices.DeleteFunc(all, func(e client.Event) bool { return e.At.After(end) }))
		t.Logf("%s: %d records in the first minute", m.Group, records)
		if (records < 160 || records > 200) && !isDirect(m.Group) {
			t.Errorf("%s: want 160 to 200", m.Group)
		}
	}
}

// A batch of 500 takes 35 s, and the lock lasts 30 s.
func (f fetchTrial) cap(t *testing.T) {
	const records = 500
	r := newRulesRig(t, f.cluster, `rules: [{name: small-batches, match: {group: "*", type: fetch}, do: {max_records: 5}}]`, false)
	r.produceBatches(1)
	var members []*client.Client
	f.groups(t, func(kind client.Kind, g string) {
		spec := r.worker(kind, g, 0)
		spec.Work = 70 * time.Millisecond
		members = append(members, start(t, spec))
	})
	for _, m := range members {
		if !isDirect(m.Group) {
			r.awaitSettled(m.Group)
			r.stopWithoutErrors(m)
			continue
		}
		testkit.Within(t, 3*time.Minute, "repeated work in "+m.Group, func() bool { return len(acks(time.Time{}, m)) > records })
		noError(t, m.Kill())
	}
	for _, m := range members {
		done := len(acks(time.Time{}, m))
		t.Logf("%s: %d records were processed %d times so far", m.Group, records, done)
		if done != records && !isDirect(m.Group) {
			t.Errorf("%s: want each once", m.Group)
		}
	}
}

// warmUp writes records until each member has got one, and returns their number.
func (r *rulesRig) warmUp(members []*client.Client) (records int64) {
	for _, m := range members {
		testkit.Within(r, 3*time.Minute, "a record for "+m.ID+" of "+m.Group, func() bool {
			r.trickle(3, func(int) {})
			records += 3
			return len(acks(time.Time{}, m)) > 0
		})
	}
	return records
}

func (r *rulesRig) trickle(records int, before func(i int)) {
	cl, err := kgo.NewClient(kgo.SeedBrokers(r.cluster.Nodes[0].Client()), kgo.DefaultProduceTopic(r.topic))
	noError(r, err)
	defer cl.Close()
	tick := time.Tick(time.Second / 30)
	for i := range records {
		<-tick
		before(i)
		noError(r, cl.ProduceSync(r.Context(), kgo.StringRecord("job")).FirstErr())
	}
}

// acceptedFrom returns the offsets from first on that members have accepted, by their own output.
func acceptedFrom(first int64, members ...*client.Client) (offsets []int64) {
	for record := range acceptances(members...) {
		if record.Offset >= first {
			offsets = append(offsets, record.Offset)
		}
	}
	return offsets
}
