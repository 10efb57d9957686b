package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/attack"
	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// kafkaDefaults undoes the short intervals of the test clusters.
var kafkaDefaults = map[string]string{"share.heartbeat.interval.ms": "5000", "share.assignment.interval.ms": "1000"}

// fetchTrial has the scenarios for rules with the type fetch. "make rules" runs them at full length, and checks their times.
type fetchTrial struct {
	cluster *kafka.Cluster
	kinds   []client.Kind
	timed   bool          // times are checked, and each group has a direct twin
	length  time.Duration // of a pause
}

// A pause costs no delivery attempt, and a new group skips no record for it. A paused member leaves its group, and
// returns. Pauses, rate limits and batch size limits outlast a stop and a kill. make rules measures them on three
// brokers.
func TestRulesOnDeliveries(t *testing.T) {
	f := fetchTrial{cluster: sharedCluster(t, oneBroker), kinds: client.Kinds, length: 6 * time.Second}
	quick := f
	quick.kinds = []client.Kind{client.Python, client.Kgo}
	sideBySide(t, map[string]func(*testing.T){"pause": f.pause, "leave": quick.leave, "restarts": quick.restarts, "new-group": f.newGroup})
}

// groups creates a group for each library, and its twin.
func (f fetchTrial) groups(t *testing.T, each func(kind client.Kind, group string)) {
	for _, kind := range f.kinds {
		if !f.timed {
			each(kind, group(t, f.cluster, string(kind), nil))
			continue
		}
		each(kind, group(t, f.cluster, string(kind), kafkaDefaults))
		each(kind, group(t, f.cluster, string(kind)+"-direct", kafkaDefaults))
	}
}

func (f fetchTrial) checkTime(t *testing.T, what string, took, limit time.Duration) {
	t.Logf("%s after %v", what, took.Round(10*time.Millisecond))
	if f.timed && took > limit {
		t.Errorf("%s after %v, want %v at most", what, took, limit)
	}
}

// All work fails, and a rule pauses the group.
func (f fetchTrial) pause(t *testing.T) {
	r := newWideRulesRig(t, f.cluster, "rules: []", false, 3)
	outage := filepath.Join(dir(t), "outage")
	var members []*client.Client
	f.groups(t, func(kind client.Kind, g string) {
		spec := r.worker(kind, g, 0)
		spec.Outage = outage
		members = append(members, start(t, spec))
	})
	stop := r.stream(30)
	r.awaitAcks(time.Time{}, members...)
	if f.timed {
		time.Sleep(5 * time.Second) // until the slowest to start has caught up
	}
	noError(t, os.WriteFile(outage, nil, 0o600))
	inForce := r.setRules(`rules: [{name: database-down, match: {group: "*", type: fetch}, do: {pause: true}}]`)
	time.Sleep(f.length)
	if !r.hasMetric(fmt.Sprintf(`rule_paused_groups{policy="rules",rule="database-down"} %d`, len(f.kinds))) {
		t.Error("the metric does not count each paused group")
	}
	noError(t, os.Remove(outage))
	ended := r.setRules("rules: []")
	r.awaitAcks(ended, members...)
	records := stop()
	for _, m := range members {
		r.awaitSettled(m.Group)
	}
	r.stopWithoutErrors(members...)
	noError(t, r.proxy.Stop())
	for _, m := range members {
		accepted := acceptances(m)
		t.Logf("%s: %d of %d records never accepted", m.Group, records-len(accepted), records)
		if isDirect(m.Group) {
			continue
		}
		f.checkTime(t, m.Group+": records flow", acks(ended, m)[0].At.Sub(ended), 2*time.Second)
		if all := acks(time.Time{}, m); len(all) != records || slices.ContainsFunc(all, func(e client.Event) bool { return e.DeliveryCount > 1 }) {
			t.Errorf("%s: %d deliveries of %d records, want one of each", m.Group, len(all), records)
		}
		late := slices.DeleteFunc(r.deliveries(m.Group), func(e *event.Event) bool { return e.At().Before(inForce) || e.At().After(ended) })
		if len(late) > int(r.partitions) {
			t.Errorf("%s: %d deliveries in the pause, want only those of the fetches under way", m.Group, len(late))
		}
		for _, kind := range []string{event.KindLimited, event.KindLimitEnded} {
			if len(r.limitLines(kind, m.Group)) == 0 {
				t.Errorf("%s: the audit log has no line %s", m.Group, kind)
			}
		}
	}
}

func (r *rulesRig) limitLines(kind, group string) []*event.Event {
	return r.limits(kind, event.ReasonRule, group)
}

// One of three members fails everything, and a rule takes it out. The second time, the proxy is killed, and the rule ends meanwhile.
func (f fetchTrial) leave(t *testing.T) {
	const rule = `rules: [{name: bad-pod, match: {group: "*", type: fetch, client_id: pod-0}, do: {pause: true}}]`
	r := newWideRulesRig(t, f.cluster, "rules: []", false, 3)
	var all []*client.Client
	var proxied [][]*client.Client
	f.groups(t, func(kind client.Kind, g string) {
		for i, failures := range []int{100, 0, 0} {
			spec := r.worker(kind, g, i)
			spec.Failures = failures
			all = append(all, start(t, spec))
		}
		if !isDirect(g) {
			proxied = append(proxied, slices.Clone(all[len(all)-3:]))
		}
	})
	stop := r.stream(30)
	r.awaitAcks(time.Time{}, all...)
	takeOut := func() {
		inForce := r.setRules(rule)
		for _, members := range proxied {
			testkit.Within(t, 2*time.Minute, "two members in the group", func() bool { return r.members(members[0].Group) == 2 })
		}
		out := time.Now()
		for _, members := range proxied {
			var served time.Time
			testkit.Within(t, 2*time.Minute, "the others to serve each partition", func() bool {
				served = allServed(acks(out, members[1:]...), r.partitions)
				return !served.IsZero()
			})
			f.checkTime(t, members[0].Group+": the others serve all partitions", served.Sub(inForce), 15*time.Second)
		}
	}
	awaitReturn := func(since time.Time) {
		for _, members := range proxied {
			r.awaitAcks(since, members[0])
			f.checkTime(t, members[0].Group+": the member works again", acks(since, members[0])[0].At.Sub(since), 15*time.Second)
		}
	}
	if f.timed {
		time.Sleep(10 * time.Second) // until each member has one partition
		takeOut()
		from := time.Now()
		time.Sleep(10 * time.Second)
		for members := range slices.Chunk(all, 3) {
			failed := len(acks(from, members[0]))
			t.Logf("%s: the bad member has failed %d records in 10 s", members[0].Group, failed)
			if failed > 0 && !isDirect(members[0].Group) {
				t.Errorf("%s: want none", members[0].Group)
			}
		}
		awaitReturn(r.setRules("rules: []"))
		for _, m := range all {
			if i := slices.IndexFunc(m.Events(), func(e client.Event) bool { return e.Error != nil && !isCountingError(*e.Error) }); i >= 0 {
				t.Errorf("%s of %s has seen the error %q, want none", m.ID, m.Group, *m.Events()[i].Error)
			}
		}
	}
	takeOut()
	noError(t, r.proxy.Kill(), os.WriteFile(r.file, []byte("rules: []"), 0o600), r.proxy.Restart(t.Context()))
	awaitReturn(time.Now())
	stop()
	for _, m := range all {
		noError(t, m.Stop())
	}
}

// members asks the brokers how many members a group has.
func (r *rulesRig) members(group string) int {
	described, err := r.cluster.Admin().DescribeShareGroups(r.Context(), group)
	if err != nil {
		return -1
	}
	return len(described[group].Members)
}

// allServed returns when each partition has had an acknowledgement, or zero.
func allServed(all []client.Event, partitions int32) time.Time {
	served := map[int32]bool{}
	for _, e := range all {
		served[e.Partition] = true
		if len(served) == int(partitions) {
			return e.At
		}
	}
	return time.Time{}
}

// A pause, a rate and a cap are in force from the first fetch after a leader change, a stop and a kill.
func (f fetchTrial) restarts(t *testing.T) {
	const rate, most = 3, 5
	r := newWideRulesRig(t, f.cluster, fmt.Sprintf(`rules:
- {name: pause, match: {group: "*-pause", type: fetch}, do: {pause: true}}
- {name: rate, match: {group: "*-rate", type: fetch}, do: {rate_per_member: %d}}
- {name: cap, match: {group: "*-cap", type: fetch}, do: {max_records: %d}}`, rate, most), false, 3)
	r.produceBatches(3)
	var paused, working []*client.Client
	for _, kind := range f.kinds {
		paused = append(paused, start(t, r.worker(kind, group(t, f.cluster, string(kind)+"-pause", nil), 0)))
		for _, rule := range []string{"-rate", "-cap"} {
			spec := r.worker(kind, group(t, f.cluster, string(kind)+rule, nil), 0)
			spec.Work = 100 * time.Millisecond
			working = append(working, start(t, spec))
		}
	}
	goOn := func(step func()) {
		step()
		from := time.Now()
		for _, m := range working {
			testkit.Within(t, 3*time.Minute, "a delivery to "+m.Group, func() bool {
				return slices.ContainsFunc(r.deliveries(m.Group), func(e *event.Event) bool { return e.At().After(from) })
			})
		}
		for _, m := range paused {
			testkit.Within(t, 3*time.Minute, "a paused fetch of "+m.Group, func() bool {
				return slices.ContainsFunc(r.limitLines(event.KindLimited, m.Group), func(e *event.Event) bool { return e.Stream.ID == r.latestStream() })
			})
		}
	}
	goOn(func() {})
	if len(f.cluster.Nodes) > 1 {
		goOn(func() {
			for p := range r.partitions {
				leader, err := f.cluster.Leader(t.Context(), r.topic, p)
				noError(t, err, f.cluster.MoveLeader(t.Context(), r.topic, p, leader%3+1))
			}
		})
	}
	goOn(func() { noError(t, r.proxy.Stop(), r.proxy.Restart(t.Context())) })
	goOn(func() { noError(t, r.proxy.Kill(), r.proxy.Restart(t.Context())) })
	for _, m := range slices.Concat(paused, working) {
		noError(t, m.Stop())
	}
	noError(t, r.proxy.Stop())
	for _, m := range paused {
		if n := len(acks(time.Time{}, m)); n > 0 {
			t.Errorf("%s has got %d records, want none", m.Group, n)
		}
	}
	for _, m := range working {
		all := r.deliveries(m.Group)
		var records, largest int64
		for _, e := range all {
			records += int64(e.Lease.Records)
			largest = max(largest, int64(e.Lease.Records))
		}
		seconds := all[len(all)-1].At().Sub(all[0].At()).Seconds()
		t.Logf("%s: %d records in %.0f s, at most %d at once", m.Group, records, seconds, largest)
		const burst = 3 * 15 // at each start: the saved rate, and the fetches of three brokers
		if largest > most || strings.HasSuffix(m.Group, "-rate") && float64(records) > rate*seconds+burst {
			t.Errorf("%s: want at most %d records at once, and %d a second with the rate", m.Group, most, rate)
		}
	}
}

func (r *rulesRig) latestStream() string {
	starts := r.lines(func(e *event.Event) bool { return e.Control != nil && e.Control.Kind == event.KindStart })
	return starts[len(starts)-1].Stream.ID
}

// A group that starts at the latest offset, as by default, is paused from its first fetch. It must not skip what comes meanwhile.
func (f fetchTrial) newGroup(t *testing.T) {
	const records = 20
	r := newRulesRig(t, f.cluster, `rules: [{name: not-yet, match: {group: "*", type: fetch}, do: {pause: true}}]`, false)
	r.produce(1)
	var members []*client.Client
	for _, kind := range f.kinds {
		g := group(t, f.cluster, string(kind), map[string]string{"share.auto.offset.reset": "latest"})
		members = append(members, start(t, r.worker(kind, g, 0)))
	}
	for _, m := range members {
		testkit.Within(t, 3*time.Minute, "a paused fetch of "+m.Group, func() bool { return len(r.limitLines(event.KindLimited, m.Group)) > 0 })
		r.awaitStartOffsets(m.Group)
	}
	r.produce(records)
	time.Sleep(time.Second) // of fetches that would bring the records
	if n := len(acks(time.Time{}, members...)); n > 0 {
		t.Errorf("%d records were delivered in the pause, want none", n)
	}
	r.setRules("rules: []")
	for _, m := range members {
		testkit.Within(t, time.Minute, "all records for "+m.Group, func() bool { return len(acceptances(m)) == records })
	}
	r.stopWithoutErrors(members...)
}

// A pause works on each release. A cap needs record_limit, and otherwise gives a warning.
func olderLimits(t *testing.T, c *kafka.Cluster, recordLimit bool) {
	r := newRulesRig(t, c, `rules: [{name: pause, match: {group: "*", type: fetch}, do: {pause: true}}]`, false)
	r.produce(20)
	m := start(t, r.worker(client.Kgo, group(t, c, "g", nil), 0))
	testkit.Within(t, 3*time.Minute, "a paused fetch", func() bool { return len(r.limitLines(event.KindLimited, m.Group)) > 0 })
	capped := r.setRules(`rules: [{name: cap, match: {group: "*", type: fetch}, do: {max_records: 3}}]`)
	testkit.Within(t, time.Minute, "all records", func() bool { return len(acceptances(m)) == 20 })
	r.stopWithoutErrors(m)
	noError(t, r.proxy.Stop())
	for _, e := range r.deliveries(m.Group) {
		if e.At().Before(capped) || recordLimit && e.Lease.Records > 3 {
			t.Errorf("%d records at %v, want none before %v, and then 3 at most", e.Lease.Records, e.At(), capped)
		}
	}
	if warned := strings.Contains(r.proxy.Logs(100), "only whole producer batches"); warned == recordLimit {
		t.Errorf("a warning about whole batches: %v, want %v", warned, !recordLimit)
	}
}

// awaitStartOffsets waits until the broker has set the start offsets of a group with latest. Each partition must have a record
// from before the group. The broker stores a start offset only with the first acknowledgement, so no administrator can ask for it.
// But it accepts an acknowledgement of that older record from the moment at which the start offset is past it.
func (r *rulesRig) awaitStartOffsets(group string) {
	topics, err := r.cluster.Admin().ListTopics(r.Context(), r.topic)
	noError(r, err)
	for partition := range r.partitions {
		leader, err := r.cluster.Leader(r.Context(), r.topic, partition)
		noError(r, err)
		node := r.cluster.Nodes[slices.IndexFunc(r.cluster.Nodes, func(n *kafka.Node) bool { return n.ID == leader })]
		older := attack.Ack{Topic: topics[r.topic].ID, Partition: partition, Types: []int8{policy.Accept}}

		testkit.Within(r, time.Minute, "the start offset of "+group, func() bool {
			conn, err := attack.Dial(node.Client(), "")
			noError(r, err)
			defer conn.Close()
			ask := func(req kmsg.Request) kmsg.Response {
				req.SetVersion(1) // Kafka 4.1 has no other
				resp, err := conn.Ask(req)
				noError(r, err)
				return resp
			}

			m := attack.Member{Group: group, ID: "AAAAAAAAAAAAAAAAAAAAAg"}
			ask(m.Fetch(0))
			m.Epoch++
			resp := ask(m.Acknowledge(older)).(*kmsg.ShareAcknowledgeResponse)
			return resp.ErrorCode == 0 && resp.Topics[0].Partitions[0].ErrorCode == 0
		})
	}
}
