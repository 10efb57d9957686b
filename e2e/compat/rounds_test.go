package compat

import (
	"os/exec"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/kafka/dlqname"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// The history of 0.16.0 is by target, so it would not see a replay to a retry topic.
func TestReleaseReplaysNoScheduledLetter(t *testing.T) {
	r := newTurnsRig(t, lastWithoutHistory)
	scheduledTopic := dlqname.Scheduled(letterTopic)
	check(t, r.cluster.CreateTopic(scheduledTopic, 1, nil))
	check(t, r.cluster.CreateTopic("retry", 1, nil))
	r.scheduleJob("a", 2000)
	r.scheduleJob("b", 2001)
	r.dlq(r.newer, "redrive", "--include", "scheduled", "--filter", "key=a", "--to", "retry")
	r.wantRecords("retry", "a")

	r.failJobs("c")
	r.dlq(r.older, "redrive")
	_ = exec.CommandContext(r.ctx, r.older, "dlq", "redrive", "--bootstrap", r.broker, "--topic", scheduledTopic).Run() // it skips all
	r.wantRecords(sourceTopic, "c")

	r.dlq(r.newer, "redrive", "--include", "scheduled")
	r.wantNothingLeft("c b")
}

func (r *turnsRig) scheduleJob(job string, offset int64) {
	dead := letter.Letter{
		Group: "billing", Topic: sourceTopic, TopicID: r.cluster.TopicInfo(sourceTopic).TopicID, Offset: offset,
		Reason: letter.ReleaseAtLimit, Payload: letter.Full, Time: time.Now(), Source: &policy.Record{},
		Retry: &letter.Retry{Due: time.Now().Add(time.Hour)},
	}
	scheduled := (&letter.Record{Topic: letterTopic, Headers: dead.Headers(letter.KIP1191)}).InScheduledTopic()
	record := &kgo.Record{Topic: scheduled.Topic, Key: []byte(job), Value: []byte(job)}
	for _, header := range scheduled.Headers {
		record.Headers = append(record.Headers, kgo.RecordHeader(header))
	}
	check(r.t, r.client.ProduceSync(r.ctx, record).FirstErr())
}
