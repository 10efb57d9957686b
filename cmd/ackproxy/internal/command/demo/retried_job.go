package demo

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/dlq"
)

// Without --once, the first job fails all its delivery attempts, as if its payment provider were down. The proxy's
// scheduler sends it again, and it succeeds in that round.

// retriedJobKey is the key of the first record, and of its copy.
const retriedJobKey = "order-48000"

// retriedJobPosition is where the producer writes its first record.
var retriedJobPosition = recordPosition{topic: topicNames[0]}

// retrySettings is the setting retry of the dead-letter policy.
var retrySettings = map[string]any{"to": dlq.RetryToSource, "backoff": "2s..1m"}

// retriedJob is what the members have done with the job.
type retriedJob struct {
	failures    int
	succeededAt *recordPosition // of its copy; nil until then
}

// chooseAckForRetriedJob returns false for all other records.
func (m *member) chooseAckForRetriedJob(r *kgo.Record) (status kgo.AckStatus, isRetriedJob bool) {
	if m.slowUntil == nil || string(r.Key) != retriedJobKey {
		return 0, false
	}

	position := positionOfRecord(r)
	m.tally.mu.Lock()
	defer m.tally.mu.Unlock()
	switch {
	case position != retriedJobPosition:
		m.tally.retriedJob.succeededAt = &position
	case !isClosed(m.slowUntil): // a demo that is ending does not wait for a round
		m.tally.retriedJob.failures++
		return kgo.AckRelease, true
	default:
		m.tally.retriedJob = retriedJob{}
	}
	return kgo.AckAccept, true
}

// lines returns the story of the job so far, or nothing before its first failure.
func (j retriedJob) lines() []line {
	if j.failures == 0 {
		return nil
	}

	story := line{plainSpan(fmt.Sprintf(" job %s failed %s", retriedJobPosition, english.Count(j.failures, "time")))}
	if j.succeededAt == nil {
		return []line{append(story, span{style: yellow, text: "; the proxy retries it after its last attempt"})}
	}
	return []line{append(story, span{style: green, text: ", and succeeded in round 1 as " + j.succeededAt.String()})}
}
