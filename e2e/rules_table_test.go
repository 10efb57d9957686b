//go:build rules

package e2e

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// measuredRules has the rule of docs/rules.md for the groups that end in -delay.
const measuredRules = `rules:
- {name: release, match: {group: "*-release", type: reject}, do: {change: release}}
- {name: retry, match: {group: "*-delay", type: reject}, do: {change: release, delay: 1s}}`

// TestRulesTable measures how many of 450 records three members never accept. They get 30 records a second.
func TestRulesTable(t *testing.T) {
	c := exclusiveCluster(t, threeBrokers)
	for _, kind := range client.Kinds {
		for _, failure := range []string{"random", "pod", "outage"} {
			t.Run(string(kind)+"-"+failure, func(t *testing.T) {
				r := newRulesRig(t, c, measuredRules, true)
				outage := filepath.Join(dir(t), "outage")
				groups := map[string][]*client.Client{}
				for _, rule := range []string{"none", "release", "delay"} {
					g := group(t, c, rule, nil)
					for i := range 3 {
						spec := r.worker(kind, g, i)
						spec.Outage = outage
						spec.Failures = map[string][3]int{"random": {5, 5, 5}, "pod": {100}}[failure][i]
						groups[rule] = append(groups[rule], start(t, spec))
					}
				}
				first := r.warmUp(groups)
				const records = 450
				r.trickle(records, func(i int) {
					if failure == "outage" && i == 150 {
						noError(t, os.WriteFile(outage, nil, 0o600))
						time.AfterFunc(3*time.Second, func() { os.Remove(outage) })
					}
				})
				missed := map[string]int{}
				for rule, members := range groups {
					r.awaitSettled(members[0].Group)
					missed[rule] = records - len(acceptedFrom(first, members...))
				}
				t.Logf("never accepted: %d without a rule, %d with a Release, %d with a delay too", missed["none"], missed["release"], missed["delay"])
				if missed["none"] == 0 || missed["delay"] > 2 {
					t.Fail()
				}
			})
		}
	}
}

// TestRulesRate measures how quickly one member works off a backlog if 1 % of the deliveries fail.
func TestRulesRate(t *testing.T) {
	r := newRulesRig(t, exclusiveCluster(t, threeBrokers), measuredRules, true)
	const records = 10_000
	r.produce(records)
	for _, kind := range client.Kinds {
		var members []*client.Client
		for _, rule := range []string{"none", "delay"} {
			spec := r.worker(kind, group(t, r.cluster, string(kind)+"-"+rule, nil), 0)
			spec.Failures = 1
			members = append(members, start(t, spec))
		}
		var rates []float64
		for _, m := range members {
			r.awaitSettled(m.Group)
			noError(t, m.Stop())
			times := slices.SortedFunc(maps.Values(acceptedFrom(0, m)), time.Time.Compare)
			rates = append(rates, float64(len(times))/times[len(times)-1].Sub(times[0]).Seconds())
		}
		t.Logf("%s: %.0f records a second without the rule, and %.2f times that with it", kind, rates[0], rates[1]/rates[0])
		if rates[1] < rates[0]/2 {
			t.Fail()
		}
	}
}

func (r *rulesRig) worker(kind client.Kind, group string, number int) client.Spec {
	return client.Spec{Kind: kind, Bootstrap: r.proxy.Bootstrap(), Topic: r.topic, Group: group, ID: fmt.Sprint("pod-", number), Mode: client.Explicit,
		Defaults: true, Work: time.Millisecond}
}

// warmUp writes records until each member has got one, and returns their number.
func (r *rulesRig) warmUp(groups map[string][]*client.Client) (records int64) {
	for _, members := range groups {
		for _, m := range members {
			testkit.Within(r, 3*time.Minute, "a record for "+m.ID, func() bool {
				r.trickle(3, func(int) {})
				records += 3
				return slices.ContainsFunc(m.Events(), func(e client.Event) bool { return e.Event == "ack" })
			})
		}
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

// acceptedFrom returns when members have accepted each offset from first on, by their own output.
func acceptedFrom(first int64, members ...*client.Client) map[int64]time.Time {
	accepted := map[int64]time.Time{}
	for _, m := range members {
		for _, e := range m.Events() {
			if e.Event == "ack" && e.Type == "accept" && e.Offset >= first {
				accepted[e.Offset] = e.At
			}
		}
	}
	return accepted
}
