package explain

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/suggest"
	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// This file follows a job through the rounds of its scheduled retries.

// maxReplaysInMemory is how many rounds of all jobs one pass over the history keeps. Further ones take another pass.
var maxReplaysInMemory = 100_000

// maxClockSkew is by how much the clocks of two proxies may differ.
const maxClockSkew = time.Minute

// addJob adds the rounds of a record to its story, if it has any, or waits for one. The story goes without what cannot
// be read.
func (e *explainer) addJob(ctx context.Context, opts []kgo.Opt, s *story.Story) {
	wasRetried := slices.Contains(s.ReplayedBy, redrive.SchedulerUser)
	isCopy := s.Events[0].Target.SourceTopic != "" || (s.DeadLetter != nil && s.DeadLetter.FailedRound)
	if s.DeadLetter == nil || (!wasRetried && !isCopy && !e.config.HasRetries()) {
		return
	}

	job := &story.Job{BeginsLater: isCopy}
	latest := source.Record{Topic: s.Record.Topic, Partition: s.Record.Partition, Offset: s.Record.Offset}
	if wasRetried {
		job.Rounds = e.readRounds(ctx, opts, latest, s.Record.TopicID)
	}
	if n := len(job.Rounds); n > 0 {
		last := &job.Rounds[n-1]
		latest = source.Record{Topic: last.Topic, Partition: last.Partition, Offset: last.Offset}
		last.Story = e.findStoryOfCopy(ctx, s, latest)
	}

	job.DeadLetter = e.readJobDeadLetter(ctx, opts, s, latest)
	if job.Rounds != nil || job.DeadLetter != nil {
		s.Job = job
	}
}

// readRounds leads from a record to its copy, from there to the next copy, and so on.
func (e *explainer) readRounds(
	ctx context.Context,
	opts []kgo.Opt,
	record source.Record,
	topicID string,
) (rounds []story.Round) {
	isVisited := map[source.Record]bool{} // a writer of the history can make a loop
	for hasMore := true; hasMore; {
		var replays []redrive.Replay
		replays, hasMore = e.readRoundReplays(ctx, opts, record, topicID)
		if len(replays) == 0 {
			break
		}

		copies, _ := redrive.FindCopies(ctx, opts, replays, e.warnOnce)
		byRecord := map[source.Record]redrive.Replay{}
		for _, replay := range replays {
			byRecord[recordOf(replay)] = replay
		}

		known := len(rounds)
		for !isVisited[record] && len(copies[byRecord[record]]) > 0 {
			isVisited[record] = true
			replay := byRecord[record]
			c := copies[replay][0]
			rounds = append(rounds, story.Round{Topic: c.Topic, Partition: c.Partition, Offset: c.Offset, SentAt: replay.Time})
			record = source.Record{Topic: c.Topic, Partition: c.Partition, Offset: c.Offset}
			topicID = ""
		}
		hasMore = hasMore && len(rounds) > known
	}
	return rounds
}

func recordOf(r redrive.Replay) source.Record {
	return source.Record{Topic: r.Topic, Partition: r.Partition, Offset: r.Offset}
}

// readRoundReplays returns the scheduler's replay of a record, and its later replays from the topic of the copy.
// topicID may be empty.
func (e *explainer) readRoundReplays(
	ctx context.Context,
	opts []kgo.Opt,
	record source.Record,
	topicID string,
) (replays []redrive.Replay, hasMore bool) {
	_ = redrive.ReadReplays(ctx, opts, func(r redrive.Replay) { // the caller has read the history once
		isOtherTopic := topicID != "" && r.TopicID != "" && r.TopicID != topicID
		switch {
		case r.User != redrive.SchedulerUser || r.Target == "":
		case recordOf(r) == record && !isOtherTopic:
			replays = append(replays[:0], r)
			hasMore = false
		case len(replays) == 0 || r.Topic != replays[0].Target:
		case len(replays) < maxReplaysInMemory:
			replays = append(replays, r)
		default:
			hasMore = true
		}
	}, e.warnOnce)
	return replays, hasMore
}

// readJobDeadLetter returns nil unless the job's latest dead letter says something about retries.
func (e *explainer) readJobDeadLetter(
	ctx context.Context,
	opts []kgo.Opt,
	s *story.Story,
	record source.Record,
) (found *story.JobDeadLetter) {
	filter, err := redrive.ParseFilter([]string{
		suggest.Filter("group", s.Record.Group),
		suggest.Filter("topic", record.Topic),
		fmt.Sprint("partition=", record.Partition),
		fmt.Sprint("offset=", record.Offset),
	})
	if err != nil || s.DeadLetter.Topic == "" {
		return nil
	}

	topics := []string{s.DeadLetter.Topic}
	inspector, err := redrive.NewInspectorForTopics(ctx, opts, topics, e.warnOnce)
	if err != nil {
		return nil
	}

	options := redrive.ReadOptions{Client: opts, Topics: topics, Filter: filter, ConfiguredLimit: e.config.ConfiguredLimits()}
	err = inspector.Read(ctx, options, func(l *redrive.Letter, _ *kgo.Record, isDeadLetter bool) {
		isAboutRetries := !l.Due.IsZero() || l.Rounds > 0 || l.NoRetry != ""
		isLatest := found == nil || l.Rounds > found.Rounds || (l.Rounds == found.Rounds && l.IsOpen())
		isOfEarlierTopic := l.Time.Before(s.Events[0].At().Add(-maxClockSkew))
		if isDeadLetter && l.State != "" && isAboutRetries && isLatest && !isOfEarlierTopic {
			found = &story.JobDeadLetter{State: l.State, Rounds: l.Rounds, Due: l.Due, NoRetry: l.NoRetry}
		}
	})
	if err != nil { // a reader of the audit log often may not read dead letters
		return nil
	}
	return found
}
