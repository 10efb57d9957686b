package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/attack"
	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/deadletter"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/inprocess"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
)

// rulesRig is a proxy with a rules file, and a topic with one partition. The key of each record is its offset.
type rulesRig struct {
	*testing.T
	cluster     *kafka.Cluster
	proxy       *gateway.Gateway
	topic, file string
	partitions  int32 // 0 means 1
}

func newRulesRig(t *testing.T, c *kafka.Cluster, rules string, letters bool) *rulesRig {
	return newWideRulesRig(t, c, rules, letters, 1)
}

// newWideRulesRig is newRulesRig for a topic with several partitions.
func newWideRulesRig(t *testing.T, c *kafka.Cluster, rules string, letters bool, partitions int32) *rulesRig {
	r := &rulesRig{T: t, cluster: c, topic: strings.ReplaceAll(t.Name(), "/", "-"), file: filepath.Join(dir(t), "rules.yaml"), partitions: partitions}
	_, err := c.CreateTopic(t.Context(), r.topic, partitions)
	noError(t, err, os.WriteFile(r.file, []byte(rules), 0o600))
	args := []string{"--rules", r.file}
	if letters {
		_, err := c.CreateTopic(t.Context(), "dlq."+r.topic, 1)
		noError(t, err)
		more, err := deadletter.Configure(dir(t), c.Bootstrap(), "", nil)
		noError(t, err)
		args = append(args, more...)
	}
	r.proxy = proxy(t, c, gateway.Options{Args: args})
	return r
}

// produce writes batches of ten records.
func (r *rulesRig) produce(records int) { r.produceFrom(0, records) }

// produceFrom writes the records with the keys of the numbers from first to before end.
func (r *rulesRig) produceFrom(first, end int) {
	cl, err := kgo.NewClient(kgo.SeedBrokers(r.cluster.Nodes[0].Client()), kgo.DefaultProduceTopic(r.topic))
	noError(r, err)
	defer cl.Close()
	var all []*kgo.Record
	for i := first; i < end; i++ {
		all = append(all, kgo.KeyStringRecord(fmt.Sprint("key-", i), "job"))
	}
	for batch := range slices.Chunk(all, 10) {
		noError(r, cl.ProduceSync(r.Context(), batch...).FirstErr())
	}
}

func (r *rulesRig) logs(text string) bool {
	lines, _ := os.ReadFile(r.proxy.Audit)
	return bytes.Contains(lines, []byte(text))
}

// awaitSettled allows for five locks of 30 s: librdkafka does not acknowledge a transaction marker that arrives alone, so the
// marker counts as lag until it reaches the delivery limit.
func (r *rulesRig) awaitSettled(group string) {
	testkit.Within(r, 4*time.Minute, "a lag of 0", func() bool {
		lag, err := r.cluster.ShareLag(r.Context(), group, r.topic, max(r.partitions, 1))
		return err == nil && lag == 0
	})
}

// read runs a command on the audit log.
func (r *rulesRig) read(args ...string) []byte {
	program, err := gateway.PlainProgram()
	noError(r, err)
	out, _ := exec.Command(program, append(args, r.proxy.Audit)...).Output() // the status is 1 with a finding
	return out
}

func (r *rulesRig) report(group string) (report findings.Report) {
	noError(r, json.Unmarshal(r.read("report", "-o", "json", "--group", group), &report))
	if slices.ContainsFunc(report.Findings, func(f findings.Finding) bool { return f.Kind == findings.Repeated }) {
		r.Errorf("%+v", report.Findings)
	}
	return report
}

func (r *rulesRig) awaitLetters(n int) (letters []*kgo.Record) {
	testkit.Within(r, time.Minute, fmt.Sprint(n, " dead letters"), func() bool {
		letters, _ = deadletter.Read(r.Context(), r.cluster.Bootstrap(), "dlq."+r.topic)
		return len(letters) == n
	})
	return letters
}

// With each client, a rule retries rejected records up to the group's limit, and each then has one dead letter. report
// counts the changes. make rules measures how many records the rule saves.
func TestRuleRetries(t *testing.T) {
	r := newRulesRig(t, sharedCluster(t, oneBroker), `rules:
- {name: one, match: {type: reject, key: key-3}, do: {change: release}, dry_run: true}
- {name: retry, match: {type: reject}, do: {change: release, delay: 500ms}}`, true)
	r.produce(10)
	var members []*client.Client
	for _, kind := range client.Kinds {
		g := group(t, r.cluster, string(kind), map[string]string{"share.delivery.count.limit": "3"})
		members = append(members, start(t, client.Spec{Kind: kind, Bootstrap: r.proxy.Bootstrap(), Topic: r.topic, Group: g, ID: g, Mode: client.Explicit, Failures: 100}))
	}
	for _, m := range members {
		r.awaitSettled(m.Group)
		noError(t, m.Stop())
	}
	r.awaitLetters(30)
	noError(t, r.proxy.Stop())
	for _, m := range members {
		row := r.report(m.Group).Topics[0]
		changes := slices.DeleteFunc(slices.Clone(row.Policies), func(c ledger.PolicyCount) bool { return c.Action == "delay" && c.Rule == "retry" })
		if len(changes) == len(row.Policies) {
			t.Errorf("%s: %v, want the delays of the rule, too", m.Kind, row.Policies)
		}
		if got := fmt.Sprint(changes); row.Rejected != 10 || row.Lost > 0 || got != "[{{rules one change reject release true} 2} {{rules retry change reject release false} 20}]" {
			t.Errorf("%s: %+v", m.Kind, row)
		}
	}
	story := string(r.read("explain", r.topic+"/0/4"))
	if !regexp.MustCompile(`changed the acknowledgement to Release: .*\bretry\b`).MatchString(story) ||
		strings.Contains(story, "dry run") || r.logs("key-3") {
		t.Errorf("the story is wrong, or the log has a key:\n%s", story)
	}
}

func TestLimitIsLoweredDuringADelay(t *testing.T) {
	r := newRulesRig(t, sharedCluster(t, oneBroker), "rules: [{name: retry, match: {type: reject}, do: {change: release, delay: 2s, double: true}}]", true)
	r.produce(1)
	g := group(t, r.cluster, "g", nil)
	m := start(t, client.Spec{Kind: client.Kgo, Bootstrap: r.proxy.Bootstrap(), Topic: r.topic, Group: g, ID: g, Mode: client.Explicit, Failures: 100})
	testkit.Within(t, 2*time.Minute, "the second delivery", func() bool {
		return slices.ContainsFunc(m.Events(), func(e client.Event) bool { return e.DeliveryCount == 2 })
	})
	time.Sleep(1500 * time.Millisecond) // into the delay; at any other time, the letter is due as well
	group(t, r.cluster, "g", map[string]string{"share.delivery.count.limit": "2"})
	r.awaitSettled(g)
	r.awaitLetters(1)
}

// The member may have stopped during the delay, and what its fetch takes then uses up a delivery.
func TestDelayedFetchTakesNoRecords(t *testing.T) {
	r := newRulesRig(t, sharedCluster(t, oneBroker), "rules: [{name: retry, match: {type: reject}, do: {change: release, delay: 2s}}]", false)
	r.produce(20)
	topics, err := r.cluster.Admin().ListTopics(t.Context(), r.topic)
	noError(t, err)
	id := [16]byte(topics[r.topic].ID)
	conn, err := attack.Dial(r.proxy.Bootstrap(), "")
	noError(t, err)
	defer conn.Close()
	m := attack.Member{Group: group(t, r.cluster, "g", nil), ID: "AAAAAAAAAAAAAAAAAAAAAg"}
	noError(t, conn.Join(m, r.topic))
	_, err = conn.Acquire(&m, id, 10)
	noError(t, err)
	answer, err := conn.Ask(m.Fetch(100, attack.Ack{Topic: id, Last: 9, Types: []int8{policy.Reject}}))
	noError(t, err)
	if row := answer.(*kmsg.ShareFetchResponse).Topics[0].Partitions[0]; row.AcknowledgeErrorCode != 0 || len(row.AcquiredRecords) > 0 {
		t.Errorf("the code %d, and the records %v", row.AcknowledgeErrorCode, row.AcquiredRecords)
	}
}

// A member renews three records, so that the broker's window fills. An edit of the file settles the middle one.
func TestRuleFreesPartition(t *testing.T) {
	r := newRulesRig(t, sharedCluster(t, oneBroker), "rules: []", true)
	const records, window, batch = 300, 100, 20
	r.produce(batch)
	g := group(t, r.cluster, "g", map[string]string{"share.partition.max.record.locks": fmt.Sprint(window)})
	cl, err := kgo.NewClient(kgo.SeedBrokers(r.proxy.Bootstrap()), kgo.ShareGroup(g), kgo.ConsumeTopics(r.topic), kgo.FetchMaxWait(100*time.Millisecond),
		kgo.ShareMaxRecords(batch), kgo.ShareMaxRecordsStrict(), kgo.MaxConcurrentFetches(0), kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
			if err := results.Error(); err != nil {
				t.Error(err)
			}
		}))
	noError(t, err)
	defer cl.Close()
	first := cl.PollFetches(within(t, time.Minute)).Records()
	if len(first) != batch {
		t.Fatalf("the first poll has %d records, want %d", len(first), batch)
	}
	stuck, slow := first[1], []*kgo.Record{first[0], first[2]}
	// franz-go may start one more fetch as the poll ends. That must find nothing, because nobody would read its records.
	// It is over once the acknowledgements have been answered.
	cl.MarkAcks(kgo.AckAccept, first[3:]...)
	noError(t, cl.FlushAcks(t.Context()))
	r.produceFrom(batch, records)
	renewUntil := func(what string, done func() bool, records ...*kgo.Record) {
		testkit.Within(t, time.Minute, what, func() bool {
			cl.MarkAcks(kgo.AckRenew, records...)
			noError(t, cl.FlushAcks(t.Context()))
			return done()
		})
	}
	other := start(t, client.Spec{Kind: client.Kgo, Bootstrap: r.proxy.Bootstrap(), Topic: r.topic, Group: g, ID: "other", Mode: client.ExplicitSync, Work: time.Millisecond})
	renewUntil("a full window", func() bool { return other.Settled() >= window-batch }, first[:3]...)
	noError(t, os.WriteFile(r.file, []byte("rules: [{name: skip, match: {type: renew, offsets: 1}, do: {change: reject}}]"), 0o600))
	renewUntil("a Renew of the settled record", func() bool { return r.logs("already_settled") }, first[:3]...)
	if other.Settled() > window {
		t.Fatal("the partition was not blocked")
	}
	cl.MarkAcks(kgo.AckAccept, slow...)
	renewUntil("the records behind the window", func() bool { return other.Settled() > window }, stuck)
	renewUntil("a note about the member", func() bool {
		return bytes.Contains(r.read("report", "-o", "json"),
			[]byte("still renewing"))
	}, stuck)
	stuck.Ack(kgo.AckAccept)
	cl.Close()
	r.awaitSettled(g)
	if letter := r.awaitLetters(1)[0]; string(letter.Key) != "key-1" {
		t.Errorf("the dead letter has the key %s", letter.Key)
	}
	noError(t, other.Stop(), r.proxy.Stop())

	if row := r.report(g).Topics[0]; row.Accepted != records-1 || row.Rejected != 1 || row.Refused > 0 {
		t.Errorf("%+v", row)
	}
	story := string(r.read("explain", r.topic+"/0/1"))
	if !regexp.MustCompile(`changed the acknowledgement to Reject: .*\bskip\b`).MatchString(story) ||
		!strings.Contains(story, "Already settled") || strings.Contains(story, "accepted") || r.logs("ack_not_held") {
		t.Error(story)
	}
	if !r.logs(`"rules":[{"name":"skip","match":"offsets 1, type renew","do":"change to reject","dry_run":false}]`) {
		t.Error("the log lacks the new rules")
	}
}

// Records are kept from the first rule on that needs them. Java renews the offsets that end in 4, and then accepts them.
func TestFirstRuleWithAKey(t *testing.T) {
	r := newRulesRig(t, sharedCluster(t, oneBroker), "rules: []", false)
	g := group(t, r.cluster, "g", nil)
	m := start(t, client.Spec{Kind: client.Java, Bootstrap: r.proxy.Bootstrap(), Topic: r.topic, Group: g, ID: "java", Mode: client.Explicit, Renew: true, Count: 30})
	noError(t, os.WriteFile(r.file, []byte("rules: [{name: skip, match: {type: renew, key: key-14}, do: {change: reject}}]"), 0o600))
	testkit.Eventually(t, "the new rules", func() bool { return r.logs(`"name":"skip"`) })
	r.produce(30)
	noError(t, m.Wait(within(t, 2*time.Minute)), r.proxy.Stop())
	if row := r.report(g).Topics[0]; row.Refused > 0 || fmt.Sprint(row.Policies) != "[{{rules skip change renew reject false} 1}]" || !r.logs("already_settled") {
		t.Errorf("%+v", row)
	}
}

// releasesAtRenew settles offset 1 in a way that only a plugin can.
type releasesAtRenew struct{}

func (releasesAtRenew) Name() string          { return "plugin" }
func (releasesAtRenew) Traits() policy.Traits { return policy.Traits{} }
func (releasesAtRenew) Decide(_ context.Context, r *policy.Request) (v policy.Verdict, err error) {
	for ack := range r.Acks() {
		if ack.Offset == 1 && ack.Type == policy.Renew {
			v.Edits = append(v.Edits, ack.Change(policy.Release, ""))
		}
	}
	return v, nil
}

// A record that a policy has settled at its Renew does not spoil later acknowledgements.
func TestSettledAtRenew(t *testing.T) {
	c := sharedCluster(t, oneBroker)
	r := &rulesRig{T: t, cluster: c, topic: t.Name()}
	id, err := c.CreateTopic(t.Context(), r.topic, 1)
	noError(t, err)
	r.produce(4)
	chain, err := policy.NewChain(policy.Member{Policy: releasesAtRenew{}})
	noError(t, err)
	p, err := inprocess.Start([]string{c.Bootstrap()}, t.TempDir(), chain)
	noError(t, err)
	defer p.Stop()
	conn, err := attack.Dial(p.Bootstrap, "")
	noError(t, err)
	defer conn.Close()
	m := attack.Member{Group: group(t, c, "g", nil), ID: "AAAAAAAAAAAAAAAAAAAAAg"}
	noError(t, conn.Join(m, r.topic))
	acquire := func(n int32) {
		_, err := conn.Acquire(&m, id, n)
		noError(t, err)
	}
	send := func(what string, first, last int64, kind int8, want int16) {
		q := m.Acknowledge(attack.Ack{Topic: id, First: first, Last: last, Types: []int8{kind}}).(*kmsg.ShareAcknowledgeRequest)
		q.IsRenewAck = kind == policy.Renew
		answer, err := conn.Ask(q)
		noError(t, err)
		m.Epoch++
		if code := attack.Code(answer, id); code != want || len(answer.(*kmsg.ShareAcknowledgeResponse).Topics) != 1 {
			t.Fatalf("%s: %+v, want the code %d", what, answer, want)
		}
	}
	const invalidRecordState = 121
	acquire(4)
	send("another record", 3, 3, policy.Accept, 0)
	send("a Renew that the broker refuses settles nothing", 0, 3, policy.Renew, invalidRecordState)
	send("the Renew", 0, 2, policy.Renew, 0)
	send("the settled record alone", 1, 1, policy.Renew, 0)
	send("the broker's error for the rest", 1, 3, policy.Renew, invalidRecordState)
	send("the Accept of all three", 0, 2, policy.Accept, 0)
	acquire(1)
	send("the Accept of the redelivery", 1, 1, policy.Accept, 0)
	r.awaitSettled(m.Group)
}
