package e2e

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/deadletter"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
	"github.com/ackproxy/ackproxy/policy"
)

const lossRecords = 20

// TestReplayLostRecords loses records in five ways, and pastes the commands that ackproxy prints. The test keeps its
// own account of the work, in which every record must then be done.
func TestReplayLostRecords(t *testing.T) {
	testenv.BeforeRelease(t, "a minute of real Kafka")
	dlqCases(t, sharedCluster(t, oneBroker), map[string]func(*dlqFixture){
		"broker": replayBrokersDeadLetters, "rejects": replayRejects, "killed": replayAfterKill,
		"spool": replayLostSpool, "pause": replayAfterPause,
	})
}

// TestSpringTopicNames: a dead letter that is rejected in TOPIC-dlt gets no second dead letter, and is not lost.
func TestSpringTopicNames(t *testing.T) {
	f := newDLQFixture(t, sharedCluster(t, oneBroker))
	f.start(`topic: "{topic}-dlt", allowed_prefix: "", profile: spring`)
	f.produce(randomRecord(10))
	for _, topic := range []string{f.topic, f.topic + "-dlt"} {
		f.read(topic, 1)
		consumer := deadletter.Consumer{Bootstrap: f.proxy.Bootstrap(), Group: group(t, f.cluster, topic, nil), Topic: topic}
		_, err := consumer.Settle(f.ctx, 1)
		f.must(err)
	}

	f.eventually("ackproxy explain "+f.topic+"-dlt/0/0 "+f.proxy.Audit, "is already a dead letter")
	f.command("report --records lost "+f.proxy.Audit, 0, "no lost records")
	if out := f.command("dlq inspect -c "+f.config, 0, f.topic+"-dlt "); strings.Contains(out, "-dlt-dlt") {
		t.Errorf("got %s, want one dead-letter topic", out)
	}
}

func replayBrokersDeadLetters(f *dlqFixture) {
	f.create(f.dlq, queueAllowed+"=true")
	r := newLossRig(f, "", queueTopic+"="+f.dlq)
	r.rejectHalf()
	f.read(f.dlq, lossRecords/2)
	r.paste(f.redrive("", 1, "10 skipped: the dead letter lacks the record"))
	r.wantRecovered(0)
}

func replayRejects(f *dlqFixture) {
	r := newLossRig(f, "")
	r.rejectHalf()
	r.paste(r.awaitReport("10 lost"))
	r.wantRecovered(0)
	f.command("explain "+f.topic+"/0/1 -c "+f.config+" "+f.proxy.Audit, 0,
		fmt.Sprintf("rejected; replayed to topic %q", f.topic))
}

func replayAfterKill(f *dlqFixture) {
	r := newLossRig(f, "", "share.delivery.count.limit=2")
	r.produceRecords(lossRecords)
	member := f.member(r.group)
	f.settle(member, lossRecords, policy.Release)
	f.fetch(member, lossRecords)
	for i := range lossRecords / 2 { // finished, and never acknowledged
		r.runs[strconv.Itoa(i)]++
	}
	r.awaitAudit(`"count":2`)

	f.must(f.proxy.Kill())
	f.must(f.proxy.Restart(f.ctx))
	report := r.awaitReport("LOST")

	// A redrive would wait two lock durations for the member, which fetches no more.
	leave := kmsg.ShareGroupHeartbeatRequest{GroupID: r.group, MemberID: member.ID, MemberEpoch: -1}
	_, err := leave.RequestWith(f.ctx, f.cluster.Client())
	f.must(err)
	r.paste(report)
	r.wantRecovered(lossRecords / 2)
}

func replayLostSpool(f *dlqFixture) {
	r := newLossRig(f, "{name: dlq, builtin: dlq, config: {create: false}}") // its topic does not exist
	r.rejectHalf()
	r.awaitReport("10 dead-lettered")

	f.must(f.proxy.Kill())
	f.must(os.RemoveAll(filepath.Join(f.proxy.Dir, "state")))
	f.must(f.proxy.Restart(f.ctx))
	r.paste(r.awaitReport("Replay:"))
	r.wantRecovered(0)
}

func replayAfterPause(f *dlqFixture) {
	r := newLossRig(f, "", "share.auto.offset.reset=latest")
	control := " " + r.group + " --admin " + f.proxy.Admin
	consumer := r.startConsumer()
	f.eventually("ackproxy pause"+control+" && echo succeeded", "succeeded")
	r.awaitAudit(`"unstored"`)

	consumer.Close()
	f.must(f.proxy.Stop())
	r.produceRecords(lossRecords) // earlier, the proxy would have the start offset saved
	f.must(f.proxy.Restart(f.ctx))
	f.command("resume"+control, 0)
	consumer = r.startConsumer()
	for len(r.runs) == 0 {
		r.produceRecords(1)
		r.processPoll(consumer)
	}
	consumer.Close()
	if r.runs["0"] > 0 {
		f.Fatal("got the first record, want it skipped by the restart")
	}

	r.paste(r.awaitReport("Replay:"))
	r.wantRecovered(0)
}

// lossRig is a group behind a proxy, with an account of its work that ackproxy does not see.
type lossRig struct {
	*dlqFixture
	group, workDir string
	produced       map[string]*kgo.Record // by key
	runs           map[string]int         // how often the work was finished, by key
}

func newLossRig(f *dlqFixture, policies string, groupSettings ...string) *lossRig {
	r := &lossRig{dlqFixture: f, workDir: dir(f.T), produced: map[string]*kgo.Record{}, runs: map[string]int{}}
	groupSettings = append(groupSettings, "share.record.lock.duration.ms=60000")
	r.group = group(f.T, f.cluster, "g", keyValues(groupSettings))
	f.id = f.create(f.topic)
	f.config = f.file(fmt.Sprintf("upstream: {bootstrap: [%s]}\npolicies: [%s]", f.cluster.Bootstrap(), policies))
	f.proxy = proxy(f.T, f.cluster, gateway.Options{Args: []string{"--config", f.config, "--rules", f.file("rules: []\n")}})
	return r
}

func (r *lossRig) produceRecords(count int) {
	var records []*kgo.Record
	for range count {
		record := randomRecord(300)
		record.Key = []byte(strconv.Itoa(len(r.produced)))
		record.Headers = []kgo.RecordHeader{{Key: "trace", Value: record.Value[:16]}}
		r.produced[string(record.Key)] = record
		records = append(records, record)
	}
	r.produce(records...)
}

func (r *lossRig) rejectHalf() {
	r.produceRecords(lossRecords)
	consumer := deadletter.Consumer{Bootstrap: r.proxy.Bootstrap(), Group: r.group, Topic: r.topic}
	consumer.Ack = func(record *kgo.Record) kgo.AckStatus {
		if record.Offset%2 == 1 {
			return kgo.AckReject
		}
		r.runs[string(record.Key)]++
		return kgo.AckAccept
	}
	_, err := consumer.Settle(r.ctx, lossRecords)
	r.must(err)
}

func (r *lossRig) startConsumer() *kgo.Client {
	consumer, err := kgo.NewClient(kgo.SeedBrokers(r.proxy.Bootstrap()), kgo.ShareGroup(r.group), kgo.ConsumeTopics(r.topic),
		kgo.FetchMaxWait(200*time.Millisecond))
	r.must(err)
	r.Cleanup(consumer.Close)
	return consumer
}

func (r *lossRig) processPoll(consumer *kgo.Client) {
	r.must(r.ctx.Err())
	pollCtx, cancel := context.WithTimeout(r.ctx, 2*time.Second)
	defer cancel()
	for _, got := range consumer.PollFetches(pollCtx).Records() {
		want := r.produced[string(got.Key)]
		if trace, _ := deadletter.Header(got, "trace"); !bytes.Equal(got.Value, want.Value) || trace != string(want.Value[:16]) {
			r.Errorf("got %+v, want the bytes of %+v", got, want)
		}
		r.runs[string(got.Key)]++
		got.Ack(kgo.AckAccept)
	}
	r.must(consumer.FlushAcks(r.ctx))
}

func (r *lossRig) awaitAudit(text string) {
	r.Helper()
	testkit.Within(r.T, time.Minute, text+" in the audit log", func() bool {
		events, _ := os.ReadFile(r.proxy.Audit) // it may not exist yet
		return strings.Contains(string(events), text)
	})
}

func (r *lossRig) awaitReport(text string) string {
	r.Helper()
	return r.eventually("ackproxy report -c "+r.config+" "+r.proxy.Audit, text)
}

var replayCommand = regexp.MustCompile(`(?m)^  (?:List: |Replay: )?ackproxy ((?:report|dlq redrive) .*)$`)

// paste runs the commands in an output, and the commands that these print. It runs each twice, which must do no harm.
func (r *lossRig) paste(output string) {
	program, err := gateway.Program()
	r.must(err)
	for _, match := range replayCommand.FindAllStringSubmatch(output, -1) {
		for range 2 {
			shell := exec.CommandContext(r.ctx, "sh", "-c", `"$0" `+match[1], program)
			shell.Dir = r.workDir
			printed, err := shell.CombinedOutput()
			r.Logf("ackproxy %s\n%s", match[1], printed)
			if err != nil && !replayCommand.Match(printed) {
				r.Fatalf("got %v, want success or another command", err)
			}
			r.paste(string(printed))
		}
	}
}

// wantRecovered checks that each unprocessed record runs once, and how many finished records run again.
func (r *lossRig) wantRecovered(wantRepeated int) {
	finished := maps.Clone(r.runs)
	total := len(r.produced)
	r.produceRecords(1) // it comes after all copies
	consumer := r.startConsumer()
	for r.runs[strconv.Itoa(total)] == 0 {
		r.processPoll(consumer)
	}
	consumer.Close()

	repeated := 0
	for key := range r.produced {
		if finished[key] > 0 {
			repeated += r.runs[key] - finished[key]
		} else if r.runs[key] != 1 {
			r.Errorf("the unprocessed record %s ran %d times, want once", key, r.runs[key])
		}
	}
	r.Logf("%d records, %d unprocessed before the replay, %d finished records ran again", total, total-len(finished), repeated)
	if repeated != wantRepeated {
		r.Errorf("%d finished records ran again, want %d", repeated, wantRepeated)
	}
	if report := r.awaitReport("replayed"); strings.Contains(report, "LOST") || strings.Contains(report, "Replay:") {
		r.Errorf("got this report, want nothing left to replay:\n%s", report)
	}
}
