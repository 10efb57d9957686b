package letter

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/internal/kafka/dlqname"
	"github.com/ackproxy/ackproxy/policy"
)

// A round sends a copy of a failed record back to its group. This file has the headers that rounds need.

const (
	headerDue         = "ackproxy.dlq.due"
	headerRounds      = "ackproxy.dlq.rounds"
	headerJob         = "ackproxy.dlq.job"
	headerSourceTopic = "ackproxy.dlq.source-topic"
	headerNoRetry     = "ackproxy.dlq.no-retry"
)

// MaxDelay is the longest time between a failure and its round.
const MaxDelay = 24 * time.Hour

// The values of Retry.NoRetry that this package's users share.
const (
	NoRetryWithoutPayload = "it has no payload"
	NoRetryUnwritable     = "the scheduled topic could not be written"
)

// Retry has what a dead letter says about rounds. It is zero if the configuration has no retry for the record.
type Retry struct {
	Due     time.Time // of the next round; zero: there is none
	NoRetry string    // why there is none
	Rounds  int       // that the job has had
	Job     string    // the job's first record, as TOPIC/PARTITION/OFFSET; empty before its first round
	// SourceTopic is set if the record has failed in a retry topic.
	SourceTopic string
}

// Place is where a record is.
type Place struct {
	Topic     string
	Partition int32
	Offset    int64
}

// String returns the place as Retry.Job has it.
func (p Place) String() string {
	return p.Topic + "/" + strconv.Itoa(int(p.Partition)) + "/" + strconv.FormatInt(p.Offset, 10)
}

// JobTopic returns the topic that the job was first sent to.
func (i *Info) JobTopic() string {
	if i.SourceTopic != "" {
		return i.SourceTopic
	}
	return i.Topic
}

// JobPlace returns the job's first record. Its partition and offset are -1 if they are not known.
func (i *Info) JobPlace() Place {
	if i.Job == "" && i.SourceTopic == "" {
		return Place{Topic: i.Topic, Partition: i.Partition, Offset: i.Offset}
	}

	rest, offset, _ := cutAtLastSlash(i.Job)
	_, partition, _ := cutAtLastSlash(rest)
	return Place{
		Topic:     i.JobTopic(),
		Partition: int32(parseNonNegativeInt(partition, 32, -1)),
		Offset:    parseNonNegativeInt(offset, 64, -1),
	}
}

// PastRounds returns the rounds and the job that a failed record has from the scheduler. Those of another group or
// source topic do not count, because applications pass headers on to the jobs that they create.
func PastRounds(headers []policy.RecordHeader, group, sourceTopic string) (rounds int, job string) {
	const maxJobBytes = 300
	info, _ := Read(headers)
	isSameJob := info.Group == group && strings.HasPrefix(info.Job, sourceTopic+"/") && len(info.Job) <= maxJobBytes
	if !isSameJob {
		return 0, ""
	}
	return info.Rounds, info.Job
}

// Retried returns the headers for the copy of a round. It is Redriven, but counts a round instead of a hop.
func Retried(headers []policy.RecordHeader, info *Info) []policy.RecordHeader {
	return append(Original(headers),
		policy.RecordHeader{Key: headerJob, Value: []byte(info.JobPlace().String())},
		policy.RecordHeader{Key: headerRounds, Value: strconv.AppendInt(nil, int64(info.Rounds)+1, 10)},
		policy.RecordHeader{Key: HeaderID, Value: []byte(info.ID)},
		policy.RecordHeader{Key: HeaderHops, Value: strconv.AppendInt(nil, int64(max(info.Hops-1, 0)), 10)})
}

// includeRoundHeaders moves the index of a copy's id back to the other headers that Retried has added.
func includeRoundHeaders(headers []policy.RecordHeader, index int) int {
	if index >= 2 && headers[index-2].Key == headerJob && headers[index-1].Key == headerRounds {
		return index - 2
	}
	return index
}

func (r *Retry) addHeaders(b *headerBuilder) {
	b.addIfNotEmpty(headerSourceTopic, r.SourceTopic)
	b.addIfNotEmpty(headerJob, r.Job)
	if r.Rounds > 0 {
		b.addDecimal(headerRounds, int64(r.Rounds))
	}
	b.addIfNotEmpty(headerNoRetry, r.NoRetry)
	if !r.Due.IsZero() { // last, where Record.HasDue looks for it
		b.addAppendedValue(headerDue, r.Due.UTC().AppendFormat(b.values, timeLayout))
	}
}

func (r *Retry) parseHeader(key string, value []byte) {
	switch key {
	case headerDue:
		r.Due, _ = time.Parse(time.RFC3339, string(value))
	case headerRounds:
		r.Rounds = int(parseNonNegativeInt(string(value), 31, 0))
	case headerJob:
		r.Job = string(value)
	case headerSourceTopic:
		r.SourceTopic = string(value)
	case headerNoRetry:
		r.NoRetry = string(value)
	}
}

// HasDue reports whether the record belongs into the scheduled topic of its Topic.
func (r *Record) HasDue() bool {
	return len(r.Headers) > 0 && r.Headers[len(r.Headers)-1].Key == headerDue
}

// InScheduledTopic returns the record as it is written there. Its version keeps earlier releases from replaying it.
func (r *Record) InScheduledTopic() *Record {
	scheduled := *r
	scheduled.Topic = dlqname.Scheduled(r.Topic)
	version := policy.RecordHeader{Key: HeaderVersion, Value: []byte(strconv.Itoa(Version))}
	scheduled.Headers = append(slices.Clip(r.Headers), version)
	return &scheduled
}

// Unschedule makes the record an ordinary dead letter.
func (r *Record) Unschedule(reason string) {
	if r.HasDue() {
		others := slices.Clip(r.Headers[:len(r.Headers)-1])
		r.Headers = append(others, policy.RecordHeader{Key: headerNoRetry, Value: []byte(reason)})
	}
}
