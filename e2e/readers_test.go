package e2e

import (
	"encoding/binary"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/attack"
	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// TestReaders follows records from a ticket to their reason and back, where the broker decides.
func TestReaders(t *testing.T) {
	testenv.BeforeRelease(t, "Kafka for a reader of the log")
	if gateway.Direct() {
		t.Log("direct: there is no audit")
		return
	}
	c := sharedCluster(t, kafka.Options{Version: kafka.Versions[0], Nodes: 1, Patience: time.Minute, Cold: true})
	dlqCases(t, c, map[string]func(*dlqFixture){"first-group": redriveWithoutCoordinator})
	noError(t, c.WarmUp(t.Context()))
	dlqCases(t, c, map[string]func(*dlqFixture){
		"undelivered":  explainUndelivered,
		"transactions": explainTransactions,
		"suggested":    suggestedCommands,
		"slow-member":  redriveToSlowMember,
		"late-release": lateReleaseIsNoLoss,
	})
	dlqCases(t, c, map[string]func(*dlqFixture){"quota": searchUnderQuota}) // the quota would slow the others
}

// startAudited starts a proxy that also writes to an audit topic, and returns the flag for its readers.
func (f *dlqFixture) startAudited() (from string) {
	f.id = f.create(f.topic)
	f.config = f.file("upstream: {bootstrap: [" + f.cluster.Bootstrap() + "]}\nstate: {dir: " + dir(f.T) + "}\n" +
		"policies: [{name: dlq, builtin: dlq, config: {create: {}, budget: 15s}}]")
	f.create("audit."+f.topic, "message.timestamp.type=LogAppendTime")
	f.proxy = proxy(f.T, f.cluster, gateway.Options{Args: []string{"--config", f.config, "--audit", "kafka:audit." + f.topic}})
	return " --from kafka://" + f.cluster.Bootstrap() + "/audit." + f.topic
}

// eventually runs a command line in a shell until it prints all texts.
func (f *dlqFixture) eventually(line string, texts ...string) (out string) {
	f.Helper()
	program, err := gateway.PlainProgram()
	f.must(err)
	defer func() { f.Logf("$ %s\n%.3000s", line, out) }()
	testkit.Within(f.T, time.Minute, fmt.Sprintf("%q", texts), func() bool {
		printed, _ := exec.CommandContext(f.ctx, "bash", "-c", `ackproxy() { "$0" "$@"; }; `+line, program).CombinedOutput()
		out = string(printed)
		for _, text := range texts {
			if !strings.Contains(out, text) {
				return false
			}
		}
		return true
	})
	return out
}

var suggestedLine = regexp.MustCompile(`(?m)^  (ackproxy .*)$`)

// putLetters writes n dead letters of a group, without a proxy.
func (f *dlqFixture) putLetters(group string, n int) {
	f.id = f.create(f.topic)
	f.create(f.dlq)
	var records []*kgo.Record
	for i := range n {
		l := letter.Letter{Group: group, Topic: f.topic, TopicID: f.id, Offset: int64(i), Reason: letter.ClientReject, Payload: letter.Full,
			Time: time.Now(), Source: &policy.Record{}}
		r := &kgo.Record{Topic: f.dlq, Value: fmt.Append(nil, i)}
		for _, h := range l.Headers(letter.KIP1191) {
			r.Headers = append(r.Headers, kgo.RecordHeader(h))
		}
		records = append(records, r)
	}
	f.produce(records...)
}

func redriveWithoutCoordinator(f *dlqFixture) {
	f.putLetters("billing", 3)
	f.command("dlq redrive --bootstrap "+f.cluster.Bootstrap()+" --topic "+f.dlq, 0, "Replayed 3 ")
}

// The member asks for 20 records at a time. A lock holds more, but not all. The test counts them, and times nothing.
func redriveToSlowMember(f *dlqFixture) {
	const records, maxPoll = 300, 20
	name := group(f.T, f.cluster, "g", nil)
	f.putLetters(name, records)
	f.command("dlq redrive --bootstrap "+f.cluster.Bootstrap()+" --topic "+f.dlq, 0, "Replayed 300 ")
	member := start(f.T, client.Spec{Kind: client.Java, Bootstrap: f.cluster.Bootstrap(), Topic: f.topic, Group: name, ID: "slow", Mode: client.ExplicitSync,
		MaxPoll: maxPoll, Work: time.Millisecond, Count: records, Log: filepath.Join(dir(f.T), "slow.log")})
	f.must(member.Wait(f.ctx))
	inPoll, largest := 0, 0
	for _, e := range member.Events() {
		switch e.Event {
		case "poll":
			inPoll = 0
		case "ack":
			inPoll++
			largest = max(largest, inPoll)
		}
	}
	if largest == 0 || largest > maxPoll {
		f.Errorf("a poll has %d records", largest)
	}
}

func explainUndelivered(f *dlqFixture) {
	from := f.startAudited()
	for batch := range uint64(15) {
		var records []*kgo.Record
		for i := range uint64(10) {
			records = append(records, &kgo.Record{Key: binary.BigEndian.AppendUint64(nil, 10*batch+i)})
		}
		f.produce(records...)
	}
	done := f.join("done")
	f.settle(done, 150, policy.Accept)

	stuck := f.join("stuck", "share.partition.max.record.locks=100")
	f.fetch(stuck, 100)
	_, err := stuck.Acknowledge(attack.Ack{First: 1, Last: 99, Types: []int8{policy.Accept}})
	f.must(err)

	late := f.join("late", "share.auto.offset.reset=latest") // it has the partition, but nothing to acknowledge

	gone := group(f.T, f.cluster, "gone", nil) // it reads from the broker, and leaves
	cl, err := f.cluster.NewClient(kgo.ShareGroup(gone), kgo.ConsumeTopics(f.topic), kgo.ShareMaxRecords(1), kgo.ShareMaxRecordsStrict())
	f.must(err)
	for cl.PollFetches(f.ctx).NumRecords() == 0 {
		f.must(f.ctx.Err())
	}
	cl.Close()

	for _, log := range []string{from, " " + f.proxy.Audit + " --upstream " + f.cluster.Bootstrap()} {
		out := f.eventually("ackproxy explain "+f.topic+" --key-hex 000000000000008c"+log, "(hex 000000000000008c)",
			done.Group+`": accepted`,
			stuck.Group+`": not delivered yet, waiting behind a record that blocks the partition`,
			late.Group+`": no delivery in the log, and the group has settled nothing`, "share.auto.offset.reset=latest",
			gone+`": not delivered yet, no member reads the partition`)
		f.eventually(suggestedLine.FindStringSubmatch(out)[1], `/0/0 in group "`+stuck.Group+`": `, "Delivery 1")
	}
	f.eventually("ackproxy explain "+f.topic+"/0/150"+from, "there is no such offset")
	f.eventually("ackproxy explain "+f.topic+"/1/0"+from, "The last partition of the topic is 0")
	f.eventually("ackproxy explain "+f.topic+"/0/140 --group nobody"+from, "no such share group", done.Group)

	testkit.Within(f.T, time.Minute, "a record for the late group", func() bool {
		f.produce(&kgo.Record{})
		_, err := late.Fetch(within(f.T, 2*time.Second), 1, 1)
		return err == nil
	})
	f.eventually("ackproxy explain "+f.topic+"/0/140 --group "+late.Group+from, "the group has moved past this offset",
		"share.auto.offset.reset=latest")
}

// The offsets have: a record, an aborted one, its marker, and one of an open transaction.
func explainTransactions(f *dlqFixture) {
	from := f.startAudited()
	f.produce(&kgo.Record{})
	member := f.join("g", "share.isolation.level=read_committed")
	f.settle(member, 1, policy.Accept)
	producer := f.producer(kgo.TransactionalID(f.topic), kgo.TransactionTimeout(5*time.Minute))
	f.must(producer.BeginTransaction())
	f.must(producer.ProduceSync(f.ctx, &kgo.Record{}).FirstErr())
	f.must(producer.EndTransaction(f.ctx, kgo.TryAbort))
	f.must(producer.BeginTransaction())
	f.must(producer.ProduceSync(f.ctx, &kgo.Record{}).FirstErr())
	for offset, want := range []string{"accepted", "its transaction was aborted", "there is no record at this offset",
		"waiting for an open transaction"} {
		f.eventually(fmt.Sprintf("ackproxy explain %s/0/%d%s", f.topic, offset, from), want)
	}
	_, err := f.cluster.Admin().DeleteRecords(f.ctx, kadm.Offsets{f.topic: {0: {Topic: f.topic, At: 2}}})
	f.must(err)
	f.eventually("ackproxy explain "+f.topic+"/0/1"+from, "the topic no longer has the record")
}

// Whichever way explain is called, its command finds the dead letter, and that of dlq inspect would return it.
func suggestedCommands(f *dlqFixture) {
	from := f.startAudited()
	f.produce(&kgo.Record{Value: []byte("v")})
	f.settle(f.join("g"), 1, policy.Reject)
	reader := f.file("audit: {sinks: [{type: kafka, topic: audit." + f.topic + ", cluster: {bootstrap: [" + f.cluster.Bootstrap() + "]}}]}")
	for _, log := range []string{from, from + " -c " + reader, from + " -c " + f.config, " --admin " + f.proxy.Admin, " " + f.proxy.Audit} {
		out := f.eventually("ackproxy explain "+f.topic+"/0/0"+log, "dead-lettered")
		f.eventually(suggestedLine.FindStringSubmatch(out)[1], f.topic+"/0/0, dead letter at "+f.dlq+"/0/0")
	}
	out := f.eventually("ackproxy dlq inspect --topic "+f.dlq+" -c "+reader, letter.MessageRejected)
	f.eventually(suggestedLine.FindStringSubmatch(out)[1], "Would replay 1 ")
	f.eventually("ackproxy tail --type reject --since 1h --until 1ms"+from, "dead letter")
}

func lateReleaseIsNoLoss(f *dlqFixture) {
	f.start("")
	f.produce(&kgo.Record{Value: []byte("v")})
	member := f.join("g", "share.delivery.count.limit=2", "share.record.lock.duration.ms=1000")
	f.fetch(member, 1)
	f.fetch(member, 1) // after the first lock
	f.eventually("cat "+f.proxy.Audit, "share.presumed_archived")
	f.acknowledge(member, 1, policy.Release)
	// The expired lock and the late Release can each write one.
	f.eventually("ackproxy dlq redrive --dry-run -c "+f.config+" --topic "+f.dlq, "Would replay 1 ")
	if n := f.metric("lost_without_dlq_total"); n != 0 {
		f.Errorf("%v records count as lost", n)
	}
}

// The topic has more than ten seconds of the quota, which is what a broker lets through at once.
func searchUnderQuota(f *dlqFixture) {
	f.create(f.topic)
	for range 25 {
		f.produce(randomRecord(100_000))
	}
	f.produce(&kgo.Record{Key: []byte("order-4711")})
	setQuota := func(op kadm.AlterClientQuotaOp) {
		op.Key = "consumer_byte_rate"
		entity := kadm.ClientQuotaEntity{{Type: "client-id", Name: new("ackproxy-reader")}}
		answers, err := f.cluster.Admin().AlterClientQuotas(f.ctx, []kadm.AlterClientQuotaEntry{{Entity: entity, Ops: []kadm.AlterClientQuotaOp{op}}})
		f.must(err)
		f.must(answers[0].Err)
	}
	setQuota(kadm.AlterClientQuotaOp{Value: 200_000})
	defer setQuota(kadm.AlterClientQuotaOp{Remove: true})
	f.create(f.dlq) // the broker applies changes in order, so it has the quota when it knows this topic
	f.command("explain "+f.topic+" - --key order-4711 --upstream "+f.cluster.Bootstrap(), 1, "Found "+f.topic+"/0/25", "slowed by a quota")
}
