package e2e

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/attack"
	"github.com/ackproxy/ackproxy/e2e/deadletter"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/internal/auditformat/envelope"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// The topic that the consumers in the log share. It has one partition.
const (
	queriesTopic   = "orders"
	queriesRecords = 40
)

// queriesRig is a gateway with dead letters, in front of an embedded broker.
type queriesRig struct {
	*gateway.Gateway
	broker  *kfake.Cluster
	options gateway.Options
	topic   [16]byte
}

// newQueriesRig starts the broker and the gateway.
func newQueriesRig(t *testing.T) *queriesRig {
	c := testkit.Broker(t, kfake.SeedTopics(1, queriesTopic),
		kfake.BrokerConfigs(map[string]string{"group.share.record.lock.duration.ms": "5000", "share.record.lock.sweep.interval.ms": "100"}))
	for _, group := range []string{"billing", "shipping"} {
		c.SetGroupConfigs(group, map[string]string{"share.auto.offset.reset": "earliest"})
	}
	producer, err := kgo.NewClient(kgo.SeedBrokers(c.ListenAddrs()...), kgo.DefaultProduceTopic(queriesTopic))
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	for i := range queriesRecords {
		if err := producer.ProduceSync(t.Context(), kgo.StringRecord(fmt.Sprint("order ", i))).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	r := &queriesRig{broker: c, topic: c.TopicInfo(queriesTopic).TopicID}
	files := dir(t)
	args, err := deadletter.Configure(files, c.ListenAddrs()[0], "", map[string]any{"create": map[string]any{"partitions": 1}, "stand_down": "never"})
	if err != nil {
		t.Fatal(err)
	}
	r.options = gateway.Options{Upstream: c.ListenAddrs()[0], Brokers: 1, Dir: files, Args: args, Env: []string{"ACKPROXY_AUDIT_INSTANCE=pod-a"}}
	r.start(t)
	return r
}

func (r *queriesRig) start(t *testing.T) {
	var err error
	if r.Gateway, err = gateway.Start(t.Context(), r.options); err != nil {
		t.Fatal(err)
	}
}

// consumer is a member of a share group.
type consumer struct {
	*attack.Conn
	attack.Member
	t     *testing.T
	topic [16]byte
}

func (r *queriesRig) consumer(t *testing.T, group, name string) *consumer {
	c, err := attack.Dial(r.Bootstrap(), "")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	c.ClientID = name
	names := kmsg.NewPtrMetadataRequest() // from the answer, the gateway learns the topic's name
	names.Version = 12
	if _, err := c.Ask(names); err != nil {
		t.Fatal(err)
	}
	m := attack.Member{Group: group, ID: name + "-" + fmt.Sprint(time.Now().UnixNano())}
	if err := c.Join(m, queriesTopic); err != nil {
		t.Fatal(err)
	}
	return &consumer{c, m, t, r.topic}
}

// take acquires n consecutive records.
func (c *consumer) take(n int32) (first int64) {
	first, err := c.Acquire(&c.Member, c.topic, n)
	if err != nil {
		c.t.Fatal(err)
	}
	return first
}

// settle acknowledges consecutive records, beginning with first, each with its own type.
func (c *consumer) settle(first int64, types ...int8) {
	c.ask(attack.Ack{First: first, Last: first + int64(len(types)) - 1, Types: types})
}

// ask sends the given acknowledgements.
func (c *consumer) ask(all ...attack.Ack) {
	for i := range all {
		all[i].Topic = c.topic
	}
	q := c.Acknowledge(all...).(*kmsg.ShareAcknowledgeRequest)
	q.IsRenewAck = all[0].Types[0] == renew
	if _, err := c.Ask(q); err != nil {
		c.t.Fatal(err)
	}
	c.Epoch++
}

const accept, release, reject, renew int8 = 1, 2, 3, 4

// play creates the events that the queries ask about. At the end it kills the gateway while a consumer holds records,
// and starts it again.
func (r *queriesRig) play(t *testing.T) {
	one, two, three := r.consumer(t, "billing", "billing-1"), r.consumer(t, "billing", "billing-2"), r.consumer(t, "billing", "billing-3")
	one.settle(one.take(10), accept, accept, accept, accept, accept, accept, accept, reject, reject, reject)
	two.settle(two.take(8), accept, accept, accept, accept, accept, release, release, reject)
	for _, as := range []int8{release, release, accept} { // until their fourth delivery
		two.settle(two.take(2), as, as)
	}
	kept := one.take(2)
	one.settle(kept, renew, renew)
	two.settle(kept, accept) // another member holds it
	one.settle(kept, accept, accept)

	r.spooled(func() { // one request with two audit lines
		last := one.take(1)
		one.ask(attack.Ack{First: last, Last: last, Types: attack.Rejects}, attack.Ack{Partition: 1, Types: attack.Rejects})
	})

	three.settle(three.take(5), accept)
	three.Close()
	r.logged(t, func(e *event.Event) bool { return e.Lease.Reason == "connection_closed" })
	one.settle(one.take(4), accept, accept, accept, accept)

	r.consumer(t, "billing", "stranger").ask(attack.Ack{Last: math.MaxInt64, Types: attack.Rejects},
		attack.Ack{Partition: 1, Types: attack.Rejects}, attack.Ack{Partition: 1, Last: 4, Types: attack.Repeat(2, reject)}) // one superseded, one malformed

	slow, next := r.consumer(t, "shipping", "shipping-1"), r.consumer(t, "shipping", "shipping-2")
	late := slow.take(queriesRecords) // all records, so that the next consumer has to wait until their locks expire
	taken := next.take(queriesRecords)
	slow.settle(late, accept, accept)
	next.settle(taken, attack.Repeat(queriesRecords, accept)...)
	r.logged(t, func(e *event.Event) bool { return e.Lease.Reason == "lock_timeout" })

	held := two.take(3)
	two.settle(held, renew, renew, renew)
	r.logged(t, func(e *event.Event) bool { return len(e.Ack.Asked) == 1 && int64(e.Ack.Asked[0].First) == held })
	if err := r.Kill(); err != nil {
		t.Fatal(err)
	}
	r.start(t)
	if err := r.Stop(); err != nil {
		t.Fatal(err)
	}
}

// spooled makes the broker delay its next answer to a dead letter until f has returned.
func (r *queriesRig) spooled(f func()) {
	done := make(chan struct{})
	defer close(done)
	r.broker.ControlKey(int16(kmsg.Produce), func(kmsg.Request) (kmsg.Response, error, bool) {
		r.broker.SleepControl(func() { <-done })
		return nil, nil, false
	})
	f()
}

// logged waits until the log has a matching event.
func (r *queriesRig) logged(t *testing.T, is func(*event.Event) bool) {
	t.Helper()
	testkit.Within(t, time.Minute, "an event of the log", func() bool {
		for _, e := range r.events(t) {
			if is(e) {
				return true
			}
		}
		return false
	})
}

// events returns the events of all complete lines of the log.
func (r *queriesRig) events(t *testing.T) []*event.Event {
	text, err := os.ReadFile(r.Audit)
	if err != nil {
		t.Fatal(err)
	}
	return parsed(t, text[:bytes.LastIndexByte(text, '\n')+1])
}

func parsed(t *testing.T, log []byte) (all []*event.Event) {
	for line := range bytes.Lines(log) {
		e, err := event.Parse(line)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, e)
	}
	return all
}

// archive writes the log to a folder, in the state of a log after some time, and returns its events. The older half is
// compressed. The other half has an incomplete line, and repeats some lines of the older one.
func (r *queriesRig) archive(t *testing.T, folder string) []*event.Event {
	text, err := os.ReadFile(r.Audit)
	if err != nil {
		t.Fatal(err)
	}
	lines := bytes.SplitAfter(text, []byte("\n"))
	half := len(lines) / 2
	older := bytes.Join(lines[:half], nil)
	newer := bytes.Join(lines[half/2:half*3/2], nil)
	for _, line := range lines[half*3/2:] { // as from a pod's log
		if len(line) > 0 {
			newer = envelope.Append(newer, line)
		}
	}
	for name, log := range map[string][]byte{"audit.jsonl.1.gz": zipped(t, older), "audit.jsonl": append([]byte("{\"v\":1,\"typ\n"), newer...)} {
		if err := os.WriteFile(filepath.Join(folder, name), log, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return parsed(t, text)
}

func zipped(t *testing.T, log []byte) []byte {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	if _, err := w.Write(log); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}
