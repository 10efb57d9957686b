package explain

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/internal/kafka/dlqname"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// This file lets a search find a job by its dead letter, which often outlives the record.

// findByDeadLetters returns the newest records of a topic whose dead letters meet all conditions, oldest first.
func (e *explainer) findByDeadLetters(topic string, conditions []condition) []recordToExplain {
	ctx := cli.ContextOf(e.cmd)
	var since time.Time // a record that has expired is older than the default of --since
	if e.cmd.Flags().Changed("since") {
		since = e.search.since.Time
	}

	var found []recordToExplain
	hasMore := false
	visit := func(r *kgo.Record, info *letter.Info) {
		if e.group != "" && info.Group != e.group {
			return
		}

		record, ok := recordOfDeadLetter(info, topic)
		if !ok || !meetsAll(conditions, withOriginalHeaders(r)) {
			return
		}

		found = addDeadLetterMatch(found, record, r, info)
		if len(found) > e.search.max {
			found = found[1:]
			hasMore = true
		}
	}
	for _, dlqTopic := range e.listDeadLetterTopics(ctx, topic) {
		if term.IsTerminal(e.cmd.ErrOrStderr()) {
			e.cmd.PrintErrln("searching the dead letters in " + dlqTopic)
		}
		e.readDeadLetters(ctx, dlqTopic, since, time.Time{}, visit)
	}

	if hasMore {
		e.cmd.PrintErrln("older dead letters match too (--max shows more)")
	}
	return found
}

// recordOfDeadLetter returns the first record of the dead letter's job if that is in a topic, or else the record that
// has failed if that is.
func recordOfDeadLetter(info *letter.Info, topic string) (record source.Record, ok bool) {
	for _, record := range recordsOfDeadLetter(info) {
		if record.Topic == topic && record.Partition >= 0 && record.Offset >= 0 {
			return record, true
		}
	}
	return source.Record{}, false
}

// recordsOfDeadLetter returns the job's first record, and the record that has failed. They differ after a round.
func recordsOfDeadLetter(info *letter.Info) [2]source.Record {
	job := info.JobPlace()
	return [2]source.Record{
		{Topic: job.Topic, Partition: job.Partition, Offset: job.Offset},
		{Topic: info.Topic, Partition: info.Partition, Offset: info.Offset},
	}
}

// addDeadLetterMatch keeps the matches sorted by their dead letters' times. A record may have several dead letters.
func addDeadLetterMatch(
	matches []recordToExplain,
	record source.Record,
	r *kgo.Record,
	info *letter.Info,
) []recordToExplain {
	index := slices.IndexFunc(matches, func(match recordToExplain) bool { return match.Record == record })
	if index < 0 {
		index = len(matches)
		matches = append(matches, recordToExplain{Record: record, key: newShownKey(r.Key), reasons: reasons{}})
	}

	match := &matches[index]
	match.reasons.add(info)
	if !info.Time.Before(match.deadLetterTime) {
		match.deadLetter = fmt.Sprintf("%s/%d/%d", r.Topic, r.Partition, r.Offset)
		match.deadLetterTime = info.Time
	}
	if isAboutRecord := record == recordsOfDeadLetter(info)[1]; isAboutRecord && info.TopicID != (codec.UUID{}) {
		match.topicID = info.TopicID.String()
		match.timestamp = info.Timestamp
	}

	slices.SortStableFunc(matches, func(a, b recordToExplain) int { return a.deadLetterTime.Compare(b.deadLetterTime) })
	return matches
}

func headersOf(r *kgo.Record) []policy.RecordHeader {
	var headers []policy.RecordHeader
	for _, h := range r.Headers {
		headers = append(headers, policy.RecordHeader(h))
	}
	return headers
}

func withOriginalHeaders(deadLetter *kgo.Record) *kgo.Record {
	original := &kgo.Record{Key: deadLetter.Key, Value: deadLetter.Value}
	for _, h := range letter.Original(headersOf(deadLetter)) {
		original.Headers = append(original.Headers, kgo.RecordHeader(h))
	}
	return original
}

// listDeadLetterTopics returns the dead-letter topics and their scheduled topics that the user can see, except those
// that are named for another source topic.
func (e *explainer) listDeadLetterTopics(ctx context.Context, sourceTopic string) []string {
	var schemes []dlqname.Scheme
	for _, p := range e.config.Policies {
		if parsed := p.Settings(); p.Implementation() == "dlq" && parsed.Err == nil {
			schemes = append(schemes, config.DLQScheme(&parsed.DLQ))
		}
	}
	if schemes == nil {
		schemes = []dlqname.Scheme{dlqname.Default}
	}

	all, err := kadm.NewClient(e.records.Client().Client).ListTopics(ctx)
	if err != nil {
		e.warnOnce("the dead letters were not searched: " + err.Error())
		return nil
	}

	isForOthers := map[string]bool{}
	for _, name := range append(all.Names(), sourceTopic) { // the last one has the last word
		for _, scheme := range schemes {
			for _, dlqTopic := range scheme.UsualTopics(e.group, name) {
				isForOthers[dlqTopic] = name != sourceTopic
			}
		}
	}

	return slices.DeleteFunc(all.Names(), func(topic string) bool {
		dlqTopic, _ := dlqname.CutScheduled(topic)
		matches := func(scheme dlqname.Scheme) bool { return scheme.Matches(dlqTopic) }
		return topic == redrive.HistoryTopic || isForOthers[dlqTopic] || !slices.ContainsFunc(schemes, matches)
	})
}

// readDeadLetters visits the dead letters of a period, which is open at a zero time. It is normal for a reader that a
// dead-letter topic is on another cluster, or that the reader may not read it, so only other errors get a warning.
func (e *explainer) readDeadLetters(
	ctx context.Context,
	topic string,
	since, until time.Time,
	visit func(*kgo.Record, *letter.Info),
) {
	err := readPeriod(ctx, e.records.Client(), topic, since, until, func(r *kgo.Record) error {
		if info, isDeadLetter := letter.Read(headersOf(r)); isDeadLetter {
			info.Time = cmp.Or(info.Time, r.Timestamp) // other tools write no time
			visit(r, &info)
		}
		return nil
	})

	isNormal := errors.Is(err, kerr.TopicAuthorizationFailed) || errors.Is(err, kerr.UnknownTopicOrPartition)
	if err != nil && !isNormal {
		e.warnOnce(fmt.Sprintf("not all dead letters in %s were read: %v", topic, err))
	}
}

func readPeriod(
	ctx context.Context,
	client *kafkaread.Client,
	name string,
	since, until time.Time,
	visit func(*kgo.Record) error,
) error {
	topic, err := client.Describe(ctx, name)
	if err != nil {
		return err
	}
	topic.SkipOffline()

	offsetsAt := func(t time.Time, ifZero int64) ([]int64, error) {
		if t.IsZero() {
			return client.Offsets(ctx, topic, ifZero)
		}
		return client.Offsets(ctx, topic, max(t.UnixMilli(), 0))
	}
	starts, err := offsetsAt(since, kafkaread.Start)
	if err != nil {
		return err
	}
	ends, err := offsetsAt(until, kafkaread.End)
	if err != nil {
		return err
	}

	for partition, start := range starts {
		cursor := client.Cursor(topic, int32(partition), start, ends[partition])
		cursor.MaxBytes = 1 << 20 // dead letters have whole payloads
		cursor.SkipUnreadable = true
		if err := cursor.Each(ctx, visit); err != nil {
			return err
		}
	}
	return topic.Unread()
}
