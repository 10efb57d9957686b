package e2e

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/deadletter"
	"github.com/ackproxy/ackproxy/e2e/deadletter/outage"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
)

const redriveHistory = "ackproxy-redrive.history"

// TestRedriveOnce tries the ways in which a record can have several dead letters, or one that is no longer right.
func TestRedriveOnce(t *testing.T) {
	dlqCases(t, sharedCluster(t, oneBroker), map[string]func(*dlqFixture){
		"late": lateRejects, "accepted": acceptedAfterLateReject, "groups": severalGroups, "flags": otherFlags,
		"compacted": compactedTarget, "hops": hopsOfBrokerLetters,
	})
}

// rejectLate rejects a record when the proxy has seen its lock expire for the n-th time.
func (f *dlqFixture) rejectLate(member *outage.Hand, n int) {
	f.fetch(member, 1)
	testkit.Within(f.T, time.Minute, "the lock to expire", func() bool { return strings.Count(kafka.Tail(f.proxy.Audit, 1000), `"share.lease_lapsed"`) >= n })
	if f.acknowledge(member, 1, policy.Reject) {
		f.Fatal("the broker took a late Reject")
	}
}

func lateRejects(f *dlqFixture) {
	f.start("")
	f.produce(kgo.StringRecord("v"))
	member := f.join("g", "share.record.lock.duration.ms=1000")
	for n := range 3 {
		f.rejectLate(member, n+1)
	}
	testkit.Within(f.T, time.Minute, "three dead letters", func() bool { return f.metric("letters_total") >= 3 })
	f.redrive("", 0, "Replayed 1 ", "not needed: the job is already replayed")
	f.read(f.topic, 2)
}

func acceptedAfterLateReject(f *dlqFixture) {
	f.start("")
	f.produce(kgo.StringRecord("v"))
	member := f.join("g", "share.record.lock.duration.ms=5000")
	f.rejectLate(member, 1)
	f.settle(member, 1, policy.Accept)
	testkit.Within(f.T, time.Minute, "the dead letter, and its entry in the history", func() bool {
		all, _ := deadletter.Read(f.ctx, f.cluster.Bootstrap(), redriveHistory) // it may not exist yet
		return f.metric("letters_total") > 0 && slices.ContainsFunc(all, func(r *kgo.Record) bool { return bytes.HasSuffix(r.Key, []byte(member.Group)) })
	})
	f.redrive("", 0, "Replayed 0 ", "the group has finished the job since")
	f.read(f.topic, 1)
}

func severalGroups(f *dlqFixture) {
	f.start("")
	f.produce(kgo.StringRecord("v"))
	f.settle(f.join("a"), 1, policy.Reject)
	f.settle(f.join("b"), 1, policy.Reject)
	stopped := f.join("c")
	f.settle(stopped, 1, policy.Accept)
	_, err := stopped.Ask(&kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: stopped.Group, MemberID: stopped.ID, MemberEpoch: -1})
	f.must(err)
	f.must(f.cluster.Admin().CommitAllOffsets(f.ctx, f.topic+"-d", kadm.Offsets{f.topic: {0: {Topic: f.topic, At: 1, LeaderEpoch: -1}}}))
	f.read(f.dlq, 2)
	for _, flags := range []string{"--dry-run", ""} {
		f.redrive(flags, 1, ": "+f.topic+"-c, "+f.topic+"-d. ", "--to", "--ignore-groups")
	}
	f.read(f.topic, 1)

	retry := &dlqFixture{T: f.T, ctx: f.ctx, cluster: f.cluster, proxy: f.proxy, topic: f.topic + ".retry"}
	retry.id = f.create(retry.topic)
	f.redrive("--to "+retry.topic, 1, "No group reads "+retry.topic)
	retrier := retry.join("retrier") // it stops before it has had a record
	_, err = retrier.Ask(&kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: retrier.Group, MemberID: retrier.ID, MemberEpoch: -1})
	f.must(err)
	f.redrive("--to "+retry.topic, 0, "Replayed 1 dead letter from "+f.dlq+" to "+retry.topic+".")

	f.redrive("--ignore-groups", 0, "Replayed 0 ") // that has closed both dead letters
	for _, flags := range []string{"--ignore-groups --dry-run", "--ignore-groups"} {
		f.redrive(flags+" --afresh again", 0, " 1 dead letter from "+f.dlq+" to "+f.topic+".", ": "+f.topic+"-c, "+f.topic+"-d. ", "--to")
	}
	f.read(f.topic, 2)
}

func otherFlags(f *dlqFixture) {
	f.start("")
	f.produce(kgo.KeyStringRecord("a", "1"), kgo.KeyStringRecord("b", "2"), kgo.KeyStringRecord("c", "3"))
	f.settle(f.join("g"), 3, policy.Reject)
	id, _ := deadletter.Header(f.read(f.dlq, 3)[0], "ackproxy.dlq.id")
	f.redrive("--filter id="+id, 0, "Replayed 1 ")
	f.command("dlq inspect --letters --filter key=a -c "+f.config+" --topic "+f.dlq, 0, "replayed to "+f.topic)
	f.redrive("", 0, "Replayed 2 ")
	f.redrive("", 0, "Replayed 0 ", "none of the selected dead letters is open")
	f.redrive("--afresh "+f.topic+"-g", 1, "group of an application")
	f.redrive("--afresh "+f.join("idle").Group, 1, "group of an application")
	f.redrive("--ignore-groups --afresh afresh", 0, "Replayed 3 ")
	f.redrive("--max-hops 5 --afresh afresh", 0, "Replayed 0 ")
	f.read(f.topic, 9)
}

func compactedTarget(f *dlqFixture) {
	f.start("", "cleanup.policy=compact")
	f.produce(kgo.KeyStringRecord("changed", "1"), kgo.KeyStringRecord("deleted", "1"), kgo.KeyStringRecord("same", "1"))
	f.settle(f.join("g"), 3, policy.Reject)
	f.produce(kgo.KeyStringRecord("changed", "2"), &kgo.Record{Key: []byte("deleted")})
	f.read(f.dlq, 3)
	f.redrive("", 1, "Replayed 1 ", "2 skipped: the topic is compacted")
	if last := f.read(f.topic, 6)[5]; string(last.Key) != "same" {
		f.Errorf("%q was returned", last.Key)
	}
	f.redrive("--overwrite", 0, "Replayed 2 ")
}

// hopsOfBrokerLetters lets the broker write the dead letters of a record that is always rejected.
func hopsOfBrokerLetters(f *dlqFixture) {
	f.create(f.dlq, queueAllowed+"=true")
	f.start("")
	f.produce(kgo.StringRecord("v"))
	direct := deadletter.Consumer{Bootstrap: f.cluster.Bootstrap(), Topic: f.topic,
		Group: group(f.T, f.cluster, "g", map[string]string{queueTopic: f.dlq, queueCopies: "true"})}
	for status, text := range []string{"Replayed 1 ", "1 skipped: the job has failed again"} {
		_, err := direct.Settle(f.ctx, 1)
		f.must(err)
		f.read(f.dlq, status+1)
		f.redrive("--max-hops 1", status, text)
	}
}
