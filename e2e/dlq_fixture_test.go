package e2e

import (
	"context"
	"crypto/rand"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/attack"
	"github.com/ackproxy/ackproxy/e2e/deadletter"
	"github.com/ackproxy/ackproxy/e2e/deadletter/outage"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// dlqFixture is a source topic with one partition, and a proxy that writes its dead letters.
type dlqFixture struct {
	*testing.T
	ctx        context.Context
	cluster    *kafka.Cluster
	proxy      *gateway.Gateway
	config     string
	topic, dlq string
	id         [16]byte
	budget     time.Duration // of the policy
}

// dlqCases runs cases all at once, whatever -parallel says, since they mostly wait.
func dlqCases(t *testing.T, c *kafka.Cluster, cases map[string]func(*dlqFixture)) {
	var running sync.WaitGroup
	for name, run := range cases {
		running.Go(func() { t.Run(name, func(t *testing.T) { run(newDLQFixture(t, c)) }) })
	}
	running.Wait()
}

func newDLQFixture(t *testing.T, c *kafka.Cluster) *dlqFixture {
	name := strings.ReplaceAll(t.Name(), "/", "-")
	return &dlqFixture{T: t, ctx: within(t, 5*time.Minute), cluster: c, topic: name, dlq: "dlq." + name, budget: 15 * time.Second}
}

func (f *dlqFixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

// keyValues reads settings of the form key=value.
func keyValues(settings []string) map[string]string {
	all := map[string]string{}
	for _, one := range settings {
		key, value, _ := strings.Cut(one, "=")
		all[key] = value
	}
	return all
}

func (f *dlqFixture) create(topic string, settings ...string) (id [16]byte) {
	f.Helper()
	f.must(deadletter.Topic(f.ctx, f.cluster.Client(), topic, 1, keyValues(settings)))
	testkit.Within(f.T, time.Minute, "the topic", func() bool {
		all, err := f.cluster.Admin().ListTopics(f.ctx, topic)
		id = all[topic].ID
		return err == nil && all[topic].Err == nil
	})
	return id
}

func (f *dlqFixture) file(text string) string {
	path := filepath.Join(dir(f.T), "file")
	f.must(os.WriteFile(path, []byte(text), 0o600))
	return path
}

// start creates the source topic and starts the proxy. policy has further keys of the policy, in YAML's flow style.
func (f *dlqFixture) start(policy string, topicSettings ...string) {
	f.Helper()
	f.id = f.create(f.topic, topicSettings...)
	f.config = f.file("upstream: {bootstrap: [" + f.cluster.Bootstrap() + "]}\nstate: {dir: " + dir(f.T) + "}\n" +
		"policies: [{name: dlq, builtin: dlq, config: {create: {}, budget: " + f.budget.String() + ", " + policy + "}}]")
	f.proxy = proxy(f.T, f.cluster, gateway.Options{Args: []string{"--config", f.config}})
}

func (f *dlqFixture) producer(opts ...kgo.Opt) *kgo.Client {
	cl, err := f.cluster.NewClient(append(opts, kgo.DefaultProduceTopic(f.topic), kgo.ProducerBatchMaxBytes(20<<20))...)
	f.must(err)
	f.Cleanup(cl.Close)
	return cl
}

func (f *dlqFixture) produce(records ...*kgo.Record) {
	f.Helper()
	f.must(f.producer().ProduceSync(f.ctx, records...).FirstErr())
}

func randomRecord(bytes int) *kgo.Record {
	r := &kgo.Record{Value: make([]byte, bytes)}
	rand.Read(r.Value)
	return r
}

// join returns the only member of a new group.
func (f *dlqFixture) join(name string, settings ...string) *outage.Hand {
	f.Helper()
	all := keyValues(append([]string{"share.record.lock.duration.ms=60000"}, settings...))
	created := group(f.T, f.cluster, name, all)
	// A broker applies changes in order, so it has the settings once it has a later topic. Without them, the group would
	// begin at the end of its partition.
	f.create("barrier-" + rand.Text())
	return f.member(created)
}

// member joins a group, and waits for the partition as clients do. Before that, the group has no state for it.
func (f *dlqFixture) member(group string) *outage.Hand {
	f.Helper()
	member, err := outage.Join(f.proxy.Bootstrap(), group, f.topic, f.id)
	f.must(err)
	f.Cleanup(func() { member.Close() })
	_, err = member.Ask(&kmsg.MetadataRequest{Version: 12}) // as clients do, so that the audit has the names of topics
	f.must(err)
	testkit.Within(f.T, time.Minute, "an assignment", func() bool {
		answer, err := member.Ask(&kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: group, MemberID: member.ID, SubscribedTopicNames: []string{f.topic}})
		f.must(err)
		assigned := answer.(*kmsg.ShareGroupHeartbeatResponse).Assignment
		return assigned != nil && len(assigned.TopicPartitions) > 0
	})
	return member
}

func (f *dlqFixture) fetch(member *outage.Hand, n int) {
	f.Helper()
	_, err := member.Fetch(f.ctx, 1, n)
	f.must(err)
}

// acknowledge acknowledges the first n offsets, and reports whether the broker gave no error.
func (f *dlqFixture) acknowledge(member *outage.Hand, n int, kind int8) bool {
	f.Helper()
	x, err := member.Acknowledge(attack.Ack{Last: int64(n - 1), Types: []int8{kind}})
	f.must(err)
	for _, code := range x.Codes {
		if code != 0 {
			return false
		}
	}
	return x.Top == 0
}

func (f *dlqFixture) settle(member *outage.Hand, n int, kind int8) {
	f.Helper()
	if f.fetch(member, n); !f.acknowledge(member, n, kind) {
		f.Fatal("the broker refused the acknowledgement")
	}
}

// read waits for n records of a topic, and fails if it has more.
func (f *dlqFixture) read(topic string, n int) (all []*kgo.Record) {
	f.Helper()
	testkit.Within(f.T, time.Minute, "records in "+topic, func() bool {
		all, _ = deadletter.Read(f.ctx, f.cluster.Client().OptValue(kgo.SeedBrokers).([]string)[0], topic) // it may not exist yet
		return len(all) >= n
	})
	if len(all) != n {
		f.Fatalf("%s has %d records, want %d", topic, len(all), n)
	}
	return all
}

func (f *dlqFixture) metric(name string) float64 {
	all, err := gateway.Sums(f.ctx, f.proxy.Admin)
	f.must(err)
	return all["ackproxy_dlq_"+name]
}

func (f *dlqFixture) logged(text string) {
	f.Helper()
	testkit.Within(f.T, time.Minute, text+" in the log", func() bool { return strings.Contains(f.proxy.Logs(1000), text) })
}

// command runs ackproxy, and checks its exit status and that it prints some texts.
func (f *dlqFixture) command(args string, status int, texts ...string) string {
	f.Helper()
	program, err := gateway.Program()
	f.must(err)
	cmd := exec.CommandContext(f.ctx, program, strings.Fields(args)...)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != status {
		f.Fatalf("%s: %v, want status %d\n%s", args, err, status, out)
	}
	for _, text := range texts {
		if !strings.Contains(string(out), text) {
			f.Fatalf("%s does not say %q:\n%s", args, text, out)
		}
	}
	return string(out)
}

// redrive has a rate, because it would otherwise wait for members that fetch only when their test tells them to.
func (f *dlqFixture) redrive(flags string, status int, texts ...string) string {
	f.Helper()
	return f.command("dlq redrive --rate 1000 -c "+f.config+" --topic "+f.dlq+" "+flags, status, texts...)
}
