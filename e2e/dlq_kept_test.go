package e2e

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
)

// TestPayloadIsKept tries the settings of topics and groups that can make a dead letter vanish or shrink.
func TestPayloadIsKept(t *testing.T) {
	dlqCases(t, sharedCluster(t, oneBroker), map[string]func(*dlqFixture){
		"large":   func(f *dlqFixture) { f.start("", "max.message.bytes=10000000"); f.keeps(randomRecord(3_000_000), 1) },
		"largest": func(f *dlqFixture) { f.start(""); f.keeps(randomRecord(1_048_300), 1) },
		"queue-without-copy": func(f *dlqFixture) {
			f.create(f.dlq, queueAllowed+"=true")
			f.start("")
			f.keeps(randomRecord(10), 2, queueTopic+"="+f.dlq)
			f.redrive("", 0, "Replayed 1 ", "1 not needed: the job is already replayed")
		},
		"queue-too-small": func(f *dlqFixture) {
			f.create(f.dlq+"-broker", queueAllowed+"=true")
			f.start("")
			f.keeps(randomRecord(1_048_400), 1, queueTopic+"="+f.dlq+"-broker", queueCopies+"=true")
		},
		"old-timestamp": func(f *dlqFixture) {
			f.create(f.dlq, "message.timestamp.before.max.ms=3600000")
			f.start("timestamp: original")
			f.keeps(&kgo.Record{Value: []byte("v"), Timestamp: time.Now().Add(-48 * time.Hour)}, 1)
		},
		"too-small": topicTooSmall, "compacted": topicCompacted, "lowered": limitLowered, "names": topicNames,
		"markers-lapsed":   func(f *dlqFixture) { markersGetNoLetter(f, false) },
		"markers-rejected": func(f *dlqFixture) { markersGetNoLetter(f, true) },
	})
}

// keeps rejects a record, and expects its value in one of so many dead letters.
func (f *dlqFixture) keeps(r *kgo.Record, letters int, groupSettings ...string) {
	f.produce(r)
	f.settle(f.join("g", groupSettings...), 1, policy.Reject)
	if !slices.ContainsFunc(f.read(f.dlq, letters), func(l *kgo.Record) bool { return bytes.Equal(l.Value, r.Value) }) {
		f.Error("no dead letter has the value")
	}
}

func topicTooSmall(f *dlqFixture) {
	f.create(f.dlq, "max.message.bytes=10000")
	f.start("")
	f.produce(randomRecord(50_000))
	f.settle(f.join("g"), 1, policy.Reject)
	f.logged("without payload")
	if bare, full := f.metric(`letters_total{payload="unavailable"}`), f.metric(`letters_total{payload="full"}`); bare != 1 || full != 0 {
		f.Errorf("%v unavailable, %v full", bare, full)
	}
	f.command("dlq inspect --letters --filter payload=unavailable -c "+f.config+" --topic "+f.dlq, 0, f.topic+"/0/0")
	f.must(f.proxy.Stop())
	if headline, _, _ := strings.Cut(f.command("explain "+f.topic+"/0/0 "+f.proxy.Audit, 0, "too large"), "\n"); !strings.Contains(headline, "without") {
		f.Errorf("explain says %q", headline)
	}
}

func topicCompacted(f *dlqFixture) {
	f.create(f.dlq, "cleanup.policy=compact")
	f.start("topic: " + f.dlq)
	f.produce(kgo.KeyStringRecord("k", "v"))
	f.settle(f.join("g"), 1, policy.Reject)
	f.logged("wait in the spool: the topic is compacted")
	f.command("validate --online -c "+f.config, 1, f.dlq+": cleanup.policy=compact")

	repair := []kadm.AlterConfig{{Name: "cleanup.policy", Value: new("delete")}}
	_, err := kadm.NewClient(f.cluster.Client()).AlterTopicConfigs(f.ctx, repair, f.dlq)
	f.must(err)
	if l := f.read(f.dlq, 1)[0]; string(l.Value) != "v" {
		f.Errorf("after the repair: got a dead letter with the value %q, want v", l.Value)
	}
}

func limitLowered(f *dlqFixture) {
	f.start("")
	f.produce(kgo.StringRecord("v"))
	member := f.join("g")
	f.settle(member, 1, policy.Release)
	f.fetch(member, 1)
	f.must(f.cluster.ShareGroup(f.ctx, member.Group, map[string]string{"share.delivery.count.limit": "2"}))
	f.create(f.dlq) // the broker applies changes in order, so it has the new limit once it has the topic
	f.acknowledge(member, 1, policy.Release)
	if l := f.read(f.dlq, 1)[0]; string(l.Value) != "v" {
		f.Errorf("the dead letter has %q", l.Value)
	}
}

// topicNames tries Kafka's rules for names: at most 249 characters, and a dot collides with an underscore.
func topicNames(f *dlqFixture) {
	f.topic += strings.Repeat("x", 249-len(f.topic))
	f.create("dlq.a.b")
	f.start(`rules: [{match: {group: "*-collides"}, topic: dlq.a_b}]`)
	f.produce(kgo.StringRecord("v"))
	f.settle(f.join("g"), 1, policy.Reject)
	testkit.Within(f.T, time.Minute, "the dead letter", func() bool { return f.metric(`letters_total{payload="full"}`) == 1 })
	f.settle(f.join("collides"), 1, policy.Reject)
	f.logged("collides with")
}

// markersGetNoLetter has records at the offsets 0, 2 and 4, and commit markers between them.
func markersGetNoLetter(f *dlqFixture, rejected bool) {
	f.start("infer: true")
	producer := f.producer(kgo.TransactionalID(f.topic))
	for i := range 2 {
		f.must(producer.BeginTransaction())
		f.must(producer.ProduceSync(f.ctx, kgo.StringRecord("v")).FirstErr())
		f.must(producer.EndTransaction(f.ctx, kgo.TryCommit))
		f.read(f.topic, i+1)
	}
	f.produce(kgo.StringRecord("v"))
	member := f.join("g", "share.delivery.count.limit=2")
	if rejected {
		f.settle(member, 5, policy.Reject)
	} else {
		f.settle(member, 5, policy.Release)
		f.fetch(member, 5)
		member.Close()
	}
	for _, l := range f.read(f.dlq, 3) {
		if string(l.Value) != "v" {
			f.Errorf("a dead letter without a record: %q", l.Headers)
		}
	}
	if n := f.metric("lost_without_dlq_total"); n != 0 {
		f.Errorf("%v records count as lost", n)
	}
}
