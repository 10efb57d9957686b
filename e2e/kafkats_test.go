package e2e

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/deadletter"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

const unseenAcks = "ackproxy_unseen_acks_total"

// TestKafkats: a client that fetches on one connection and acknowledges on another gets the same as without a proxy. Each
// Reject has its dead letter, and the audit log is true.
func TestKafkats(t *testing.T) {
	const each = 20
	r := newKafkatsRig(t, sharedCluster(t, threeBrokers), "rules: []")
	r.startMembers(client.Spec{Renew: true}, nil)
	r.produceEach(each)
	r.finish(partitions * each)
	if got := r.metric(r.proxy, unseenAcks); got > 0 {
		t.Errorf("%s is %v, want 0", unseenAcks, got)
	}
	lines := audited(t, r.proxy)

	r.wantSameAsControl()
	r.wantLetters(r.rejected())
	compare(t, lines, r.topicID, true, r.member)
	even(t, r.member, lines)
	r.wantNoLapses(r.proxy)
	r.wantAccounted(r.proxy)
	r.wantTwoConnections(lines)
}

// TestKafkatsUnderRulesAndDrains has the rest of what depends on knowing which records a member holds.
func TestKafkatsUnderRulesAndDrains(t *testing.T) {
	testenv.BeforeRelease(t, "seven proxies and ten clients")
	c := sharedCluster(t, threeBrokers)
	sideBySide(t, map[string]func(*testing.T){
		"retry":     func(t *testing.T) { kafkatsRetry(t, c) },
		"pause":     func(t *testing.T) { kafkatsPause(t, c) },
		"drain":     func(t *testing.T) { kafkatsDrain(t, c) },
		"successor": func(t *testing.T) { kafkatsSuccessor(t, c) },
		"replicas":  func(t *testing.T) { kafkatsReplicas(t, c) },
	})
}

// All work fails. A rule retries each record up to the group's limit, and waits before each retry.
func kafkatsRetry(t *testing.T, c *kafka.Cluster) {
	const each, limit, delay = 2, 3, 500 * time.Millisecond
	r := newKafkatsRig(t, c, fmt.Sprintf("rules: [{name: retry, match: {type: reject}, do: {change: release, delay: %v}}]", delay))
	r.startMembers(client.Spec{Failures: 100}, map[string]string{"share.delivery.count.limit": fmt.Sprint(limit)})
	r.produceEach(each)
	r.awaitSettled(r.member.Group)
	r.finish(partitions * each)
	noError(t, r.proxy.Stop())

	r.wantHistory(r.control, "reject 1")
	r.wantHistory(r.member, "reject 1", "reject 2", "reject 3")
	r.wantLetters(r.rejected())
	r.wantNoLapses(r.proxy)
	r.wantAccounted(r.proxy)
	// The proxy's times are used, because the test may read the client's output late.
	previous := map[client.Record]time.Time{}
	for _, line := range r.deliveries(r.member.Group) {
		for _, offset := range leasedOffsets(line) {
			record := client.Record{Partition: line.Target.Partition, Offset: offset}
			if waited := line.At().Sub(previous[record]); waited < delay {
				t.Errorf("%+v came again after %v, want %v at least", record, waited, delay)
			}
			previous[record] = line.At()
		}
	}
}

// Records arrive while a rule pauses the group. The control works them off meanwhile.
func kafkatsPause(t *testing.T, c *kafka.Cluster) {
	const each = 10
	r := newKafkatsRig(t, c, "rules: []")
	r.startMembers(client.Spec{}, nil)
	r.produceEach(each)
	r.awaitSettled(r.member.Group)
	r.setRules(`rules: [{name: database-down, match: {group: "*", type: fetch}, do: {pause: true}}]`)
	// The library asks all brokers in rounds. So after a round of paused fetches, no earlier one waits at a broker.
	r.awaitPausedRounds(2)
	before := len(acks(time.Time{}, r.member))
	r.produceEach(each)
	r.awaitSettled(r.control.Group)
	r.awaitPausedRounds(2)
	if got := len(acks(time.Time{}, r.member)) - before; got > 0 {
		t.Errorf("%d records were delivered in the pause, want none", got)
	}
	r.setRules("rules: []")
	r.finish(2 * partitions * each)
	noError(t, r.proxy.Stop())

	r.wantSameAsControl()
	r.wantLetters(r.rejected())
	r.wantNoLapses(r.proxy)
	r.wantAccounted(r.proxy)
}

// A sidecar stops while its member works.
func kafkatsDrain(t *testing.T, c *kafka.Cluster) {
	r := newKafkatsRig(t, c, "rules: []")
	r.startSlowWork()
	r.drain(r.proxy)

	r.wantSameAsControl()
	r.wantLetters(r.rejected())
	r.wantNoLapses(r.proxy)
	r.wantAccounted(r.proxy)
}

// A replica stops while its member works, and new connections reach another. The connections on which the member will
// acknowledge hold nothing. If the drain closed them, the Rejects would reach a replica that has not seen the deliveries.
func kafkatsSuccessor(t *testing.T, c *kafka.Cluster) {
	r, b := newBalancedKafkatsRig(t, c)
	old, successor := b.replicas[0], b.replicas[1]
	r.startSlowWork()
	b.current.Store(successor)
	r.drain(old)
	noError(t, successor.Stop())

	r.wantSameAsControl()
	r.wantLetters(r.rejected())
	r.wantNoLapses(old, successor)
	r.wantAccounted(old, successor)
}

// The fetches pass one replica, and the acknowledgements another. That one cannot know that the member has got the records.
func kafkatsReplicas(t *testing.T, c *kafka.Cluster) {
	const each = 10
	r, b := newBalancedKafkatsRig(t, c)
	delivering, acknowledging := b.replicas[0], b.replicas[1]
	b.current.Store(acknowledging)
	b.forFetches.Store(delivering)
	r.startMembers(client.Spec{}, nil)
	r.produceEach(each)
	r.awaitSettled(r.member.Group)
	r.finish(partitions * each)
	if got := r.metric(acknowledging, unseenAcks); got == 0 {
		t.Errorf("%s is 0, want it to count the acknowledgements", unseenAcks)
	}
	noError(t, delivering.Stop(), acknowledging.Stop())

	want := histories(r.control)
	for record, history := range want {
		if slices.Equal(history, []string{"reject 1"}) { // the pattern accepts each redelivery
			want[record] = []string{"reject 1", "accept 2"}
		}
	}
	if got := histories(r.member); len(r.rejected()) == 0 || !maps.EqualFunc(got, want, slices.Equal) {
		t.Errorf("the member has done\n%v\nwant each Reject to act as a Release:\n%v", got, want)
	}
	r.wantLetters(nil)
	r.wantAccounted(delivering, acknowledging)
	if !slices.ContainsFunc(strings.Split(acknowledging.Logs(1000), "\n"), func(line string) bool {
		return strings.Contains(line, `"level":"warn","client_id":"kafkats"`) && strings.Contains(line, "affinity")
	}) {
		t.Error("the log lacks a warning with the client id and the remedy")
	}
}

// kafkatsRig has a proxy with rules and dead letters, a member behind it, and a control that does the same without a proxy.
type kafkatsRig struct {
	*rulesRig
	topicID         string
	produced        map[client.Record]string // the values
	member, control *client.Client
}

func newKafkatsRig(t *testing.T, c *kafka.Cluster, rules string) *kafkatsRig {
	r := newKafkatsTopics(t, c, rules)
	r.proxy = r.startProxy(gateway.Options{})
	return r
}

// newBalancedKafkatsRig has two replicas behind a balancer.
func newBalancedKafkatsRig(t *testing.T, c *kafka.Cluster) (*kafkatsRig, *replicaBalancer) {
	r := newKafkatsTopics(t, c, "rules: []")
	options := gateway.Options{Advertise: balancerHost, Env: []string{"ACKPROXY_DRAIN_DELAY=100ms"}}
	r.proxy = r.startProxy(options)
	return r, startReplicaBalancer(t, r.proxy, r.startProxy(options))
}

func newKafkatsTopics(t *testing.T, c *kafka.Cluster, rules string) *kafkatsRig {
	if gateway.Direct() {
		t.Skip("the test has a control without ackproxy")
	}
	r := &kafkatsRig{
		rulesRig: &rulesRig{T: t, cluster: c, file: filepath.Join(dir(t), "rules.yaml"), partitions: partitions},
		produced: map[client.Record]string{},
	}
	r.topic, r.topicID = topic(t, c)
	_, err := c.CreateTopic(t.Context(), "dlq."+r.topic, 1)
	noError(t, err, os.WriteFile(r.file, []byte(rules), 0o600))
	return r
}

func (r *kafkatsRig) startProxy(o gateway.Options) *gateway.Gateway {
	args, err := deadletter.Configure(dir(r), r.cluster.Bootstrap(), "", nil)
	noError(r, err)
	o.Args = append(args, "--rules", r.file)
	return proxy(r.T, r.cluster, o)
}

// startMembers returns when the member and the control are ready for records. settings are those of their groups.
func (r *kafkatsRig) startMembers(spec client.Spec, settings map[string]string) {
	spec.Kind, spec.Topic, spec.Mode = client.Kafkats, r.topic, client.Explicit
	startOne := func(name, bootstrap string) *client.Client {
		spec.ID, spec.Bootstrap = name, bootstrap
		spec.Group = group(r.T, r.cluster, name, settings)
		return start(r.T, spec)
	}
	r.member = startOne("kafkats", r.proxy.Bootstrap())
	r.control = startOne("kafkats-direct", r.cluster.Bootstrap())
	for _, m := range []*client.Client{r.member, r.control} {
		testkit.Within(r, 2*time.Minute, m.ID+" to join its group", func() bool {
			return slices.ContainsFunc(m.Events(), func(e client.Event) bool { return e.Event == "ready" })
		})
	}
}

// startSlowWork returns when the member has got records that take it seconds. It rejects every other one.
func (r *kafkatsRig) startSlowWork() {
	const records = 4
	outage := filepath.Join(dir(r), "outage")
	noError(r, os.WriteFile(outage, nil, 0o600))
	r.startMembers(client.Spec{Work: 2 * time.Second, Outage: outage, OutageEvery: 2}, map[string]string{"share.record.lock.duration.ms": "60000"})
	// One batch is delivered as a whole, so no record is left for a later fetch.
	producer := r.producer(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ManualFlushing(), kgo.ProducerBatchCompression(kgo.NoCompression()))
	for offset := range int64(records) {
		value := fmt.Sprint("job-", offset)
		r.produced[client.Record{Offset: offset}] = value
		producer.Produce(r.Context(), kgo.StringRecord(value), nil)
	}
	noError(r, producer.Flush(r.Context()))
	r.partitions = 1 // brokers know no lag for the empty ones
	testkit.Within(r, time.Minute, "a delivery", func() bool { return len(r.deliveries(r.member.Group)) > 0 })
}

// produceEach adds n records to each partition.
func (r *kafkatsRig) produceEach(n int) {
	first := len(r.produced) / partitions
	noError(r, r.cluster.Produce(r.Context(), r.topic, partitions, n))
	for partition := range int32(partitions) {
		for i := range n {
			r.produced[client.Record{Partition: partition, Offset: int64(first + i)}] = fmt.Sprintf("%s-%d-%d", r.topic, partition, i)
		}
	}
}

// drain stops a proxy, which must not have to wait for its time-out, and returns when all records are settled. What the member
// does afterwards is not checked: kafkats may end with an error once it has lost its connections.
func (r *kafkatsRig) drain(g *gateway.Gateway) {
	began := time.Now()
	noError(r, g.Stop())
	r.Logf("the drain took %v", time.Since(began).Round(100*time.Millisecond))
	if log := g.Logs(1000); strings.Contains(log, "still open at the end of the drain") {
		r.Errorf("the drain has run out of time, want it to end when the member has acknowledged them:\n%s", log)
	}
	r.awaitAll(len(r.produced))
}

// finish stops the member and the control when each has settled so many records.
func (r *kafkatsRig) finish(records int) {
	r.awaitAll(records)
	r.stopWithoutErrors(r.member, r.control)
}

func (r *kafkatsRig) awaitAll(records int) {
	for _, m := range []*client.Client{r.member, r.control} {
		testkit.Within(r, 2*time.Minute, fmt.Sprintf("%s to settle %d records", m.ID, records), func() bool { return m.Settled() == records })
		r.awaitSettled(m.Group)
	}
}

// histories returns the acknowledgements of each record, with its delivery count, such as "release 1" and "accept 2".
func histories(m *client.Client) map[client.Record][]string {
	all := map[client.Record][]string{}
	for _, e := range acks(time.Time{}, m) {
		record := client.Record{Partition: e.Partition, Offset: e.Offset}
		all[record] = append(all[record], fmt.Sprint(e.Type, " ", e.DeliveryCount))
	}
	return all
}

// rejected returns the values of the records that the control has rejected.
func (r *kafkatsRig) rejected() (values []string) {
	for record, history := range histories(r.control) {
		if slices.Contains(history, "reject 1") {
			values = append(values, r.produced[record])
		}
	}
	if len(values) == 0 {
		r.Error("the control has rejected nothing, want some Rejects to compare")
	}
	return values
}

func (r *kafkatsRig) wantSameAsControl() {
	got, want := histories(r.member), histories(r.control)
	for record := range r.produced {
		if !slices.Equal(got[record], want[record]) {
			r.Errorf("%+v: %q, want %q as without a proxy", record, got[record], want[record])
		}
	}
}

func (r *kafkatsRig) wantHistory(m *client.Client, want ...string) {
	got := histories(m)
	for record := range r.produced {
		if !slices.Equal(got[record], want) {
			r.Errorf("%s, %+v: %q, want %q", m.ID, record, got[record], want)
		}
	}
}

// wantLetters checks the values of all dead letters. The proxies must have stopped.
func (r *kafkatsRig) wantLetters(want []string) {
	letters, err := deadletter.Read(r.Context(), r.cluster.Bootstrap(), "dlq."+r.topic)
	noError(r, err)
	var got []string
	for _, letter := range letters {
		got = append(got, string(letter.Value))
	}
	slices.Sort(got)
	slices.Sort(want)
	r.Logf("%d records, %d acknowledgements, %d dead letters", len(r.produced), len(acks(time.Time{}, r.member)), len(got))
	if !slices.Equal(got, want) {
		r.Errorf("the dead letters have the values %q, want %q", got, want)
	}
}

func (r *kafkatsRig) wantNoLapses(proxies ...*gateway.Gateway) {
	for _, g := range proxies {
		log, err := os.ReadFile(g.Audit)
		noError(r, err)
		if n := strings.Count(string(log), `"type":"`+event.TypeLeaseLapsed+`"`); n > 0 {
			r.Errorf("%s has %d lines %s, want none: the member has acknowledged every record", g.Audit, n, event.TypeLeaseLapsed)
		}
	}
}

// wantAccounted checks that "ackproxy report" counts the member's Accepts, and knows the end of each record.
func (r *kafkatsRig) wantAccounted(proxies ...*gateway.Gateway) {
	program, err := gateway.PlainProgram()
	noError(r, err)
	args := []string{"report", "-o", "json", "--group", r.member.Group}
	for _, g := range proxies {
		args = append(args, g.Audit)
	}
	out, _ := exec.Command(program, args...).Output() // the status is 1 with a finding
	var report findings.Report
	noError(r, json.Unmarshal(out, &report))
	if len(report.Topics) != 1 {
		r.Fatalf("the report has %d topics, want 1:\n%s", len(report.Topics), out)
	}
	if got, want := report.Topics[0].Accepted, int64(len(acceptances(r.member))); got != want {
		r.Errorf("the report counts %d Accepts, want %d", got, want)
	}
	if got := report.Checks[findings.Accounted]; got != findings.OK {
		r.Errorf("the report says accounted %v, want ok: %+v", got, report.Findings)
	}
}

// wantTwoConnections fails if the library no longer does what these tests are for.
func (r *kafkatsRig) wantTwoConnections(lines []*event.Event) {
	delivering := map[string]bool{}
	for _, line := range lines {
		if line.Type == event.TypeAcquire {
			delivering[line.Lease.Connection] = true
		}
	}
	if slices.ContainsFunc(lines, func(line *event.Event) bool { return line.Type == event.TypeAck && delivering[line.Request.Connection] }) {
		r.Error("the member has acknowledged on a connection that has delivered records, want it to use another")
	}
}

// leasedOffsets returns the offsets of a line about deliveries or their lapse.
func leasedOffsets(line *event.Event) (offsets []int64) {
	for _, delivery := range line.Lease.Ranges {
		for offset := delivery.First; offset <= delivery.Last; offset++ {
			offsets = append(offsets, int64(offset))
		}
	}
	return offsets
}
