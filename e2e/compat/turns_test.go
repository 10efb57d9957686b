package compat

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// lastWithoutHistory is 0.16.0, the last release whose redrive could run without the history.
const lastWithoutHistory release = "b4a4eb34"

// turnsRig has dead letters that a release and the checkout replay in turn. The source topic gets only their copies.
type turnsRig struct {
	*rig
	older, newer string // programs
	failedJobs   int64
}

func newTurnsRig(t *testing.T, older release) *turnsRig {
	t.Parallel()
	r := &turnsRig{older: older.program(t), newer: current(t)}
	r.rig = newRig(t)
	r.createLetterTopic()
	return r
}

func TestRedrivesInTurn(t *testing.T) {
	r := newTurnsRig(t, lastRelease(t))
	r.failJobs("a b")
	r.dlq(r.older, "redrive")
	r.failJobs("c d")
	r.dlq(r.newer, "redrive")
	r.wantRecords(sourceTopic, "a b c d")

	r.failJobs("e")
	r.dlq(r.older, "redrive") // its position is before c
	r.wantNothingLeft("a b c d e")
}

func TestRedrivesInTurnAfterAKill(t *testing.T) {
	r := newTurnsRig(t, lastRelease(t))
	r.failJobs("a b c d")
	r.killAtSecondCopy()
	r.wantRecords(sourceTopic, "a b")

	r.failJobs("e")
	r.dlq(r.older, "redrive") // it must leave c and d, which a frozen run could still send
	r.wantRecords(sourceTopic, "a b e")

	r.dlq(r.newer, "redrive")
	r.wantNothingLeft("a b e c d")
}

func TestRedrivesInTurnAfterAPurge(t *testing.T) {
	r := newTurnsRig(t, lastRelease(t))
	r.failJobs("a b c d e")
	r.dlq(r.older, "redrive", "--filter", "key=b")
	r.dlq(r.newer, "redrive", "--filter", "key.in=c,e")

	// That moves the dead letters before e, also the replayed ones, behind the position of the release.
	r.dlq(r.newer, "purge", "--filter", "key=e", "--yes")
	if left := r.dlq(r.newer, "show", "--filter", "key=e", "-o", "json"); left != "" {
		t.Fatalf("the purge has left %s", left)
	}
	r.dlq(r.older, "redrive", "--filter", "key=b")
	r.dlq(r.older, "redrive", "--filter", "key!=d")
	r.wantRecords(sourceTopic, "b c e a")

	r.dlq(r.newer, "purge", "--yes")
	r.dlq(r.newer, "redrive")
	r.wantNothingLeft("b c e a d")
}

func TestRedrivesInTurnWithoutHistory(t *testing.T) {
	r := newTurnsRig(t, lastWithoutHistory)
	r.failJobs("a b")
	refusals := r.cluster.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.CreateTopics}, Err: kerr.TopicAuthorizationFailed, Count: -1})
	r.dlq(r.older, "redrive")
	refusals.Remove()
	if r.cluster.TopicInfo(historyTopic) != nil {
		t.Fatal("the release has created the history, so the test shows nothing")
	}

	r.failJobs("c")
	r.wantUnconfirmed(2, r.newer, r.dlqArgs("redrive")...)
	r.wantRecords(sourceTopic, "a b c")

	r.failJobs("d")
	r.dlq(r.older, "redrive") // with the history, so that its position no longer looks old
	r.wantUnconfirmed(2, r.newer, r.dlqArgs("redrive")...)
	r.wantRecords(sourceTopic, "a b c d")

	r.dlq(r.newer, "discard", "--filter", "state=unconfirmed")
	r.wantNothingLeft("a b c d")
}

// failJobs writes a dead letter for each word, which is its key and its value.
func (r *turnsRig) failJobs(words string) {
	const firstOffset = 1000 // beyond all copies
	for job := range strings.FieldsSeq(words) {
		dead := letter.Letter{
			Group: "billing", Topic: sourceTopic, TopicID: r.cluster.TopicInfo(sourceTopic).TopicID, Offset: firstOffset + r.failedJobs,
			Reason: letter.ClientReject, Payload: letter.Full, Time: time.Now(), Source: &policy.Record{},
		}
		record := &kgo.Record{Topic: letterTopic, Key: []byte(job), Value: []byte(job)}
		for _, header := range dead.Headers(letter.KIP1191) {
			record.Headers = append(record.Headers, kgo.RecordHeader(header))
		}
		check(r.t, r.client.ProduceSync(r.ctx, record).FirstErr())
		r.failedJobs++
	}
}

func (r *turnsRig) dlqArgs(command string, flags ...string) []string {
	return append([]string{"dlq", command, "--bootstrap", r.broker, "--topic", letterTopic}, flags...)
}

// dlq runs a command that must succeed.
func (r *turnsRig) dlq(program, command string, flags ...string) string {
	r.t.Helper()
	return output(r.t, "", program, r.dlqArgs(command, flags...)...)
}

// wantNothingLeft gives each program another turn. With its new filter, the release has no position to rely on.
func (r *turnsRig) wantNothingLeft(copies string) {
	r.t.Helper()
	r.wantRecords(sourceTopic, copies)
	r.dlq(r.newer, "redrive")
	r.dlq(r.older, "redrive", "--filter", "topic="+sourceTopic)
	r.wantRecords(sourceTopic, copies)
}

// killAtSecondCopy runs the checkout's redrive. The broker takes that copy, but the run never learns of it.
func (r *turnsRig) killAtSecondCopy() {
	source := r.cluster.TopicInfo(sourceTopic).TopicID
	started := make(chan *kafka.Process, 1)
	copies := 0
	r.cluster.ControlKey(int16(kmsg.Produce), func(request kmsg.Request) (kmsg.Response, error, bool) {
		topic := request.(*kmsg.ProduceRequest).Topics[0]
		if topic.TopicID != source && topic.Topic != sourceTopic {
			return nil, nil, false
		}
		if copies++; copies == 2 {
			if err := (<-started).Kill(); err != nil {
				r.t.Error(err)
			}
		}
		return nil, nil, false
	})

	run, err := kafka.Start(r.newer, r.dlqArgs("redrive"), kafka.ProcessOptions{})
	check(r.t, err)
	started <- run
	if err := run.Wait(r.ctx); err == nil || !strings.Contains(err.Error(), "killed") {
		r.t.Fatalf("got %v, want a killed redrive", err)
	}
}
