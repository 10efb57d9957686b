package sharelag

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// IsGroupMissing reports whether the brokers have not listed a group, or have said that it does not exist.
func (s *Snapshot) IsGroupMissing(group string) bool {
	return s.Groups[group] == nil || s.Groups[group].Missing
}

// AddEnds asks for the ends of some topics. A group that was deleted has no partitions that would bring them.
func (s *Snapshot) AddEnds(ctx context.Context, client *kgo.Client, topics []string) {
	ctx, cancel := withQueryTimeout(ctx, client, Timeout)
	defer cancel()
	described := Snapshot{Topics: map[string]Config{}, Replication: map[string]Replication{}}
	described.describeTopics(ctx, client, topics)
	for topic, r := range described.Replication {
		for index := range r.Partitions {
			s.Ends = append(s.Ends, Partition{Topic: topic, TopicID: r.ID, Partition: index, Start: -1})
		}
	}
	led := slices.DeleteFunc(slices.Clone(s.Ends), described.isLeaderless)
	attachLogsAndAdjustLag(s.Ends, queryPartitionLogs(ctx, client, led, time.Now(), nil))
}

// WithoutGroup returns a partition from AddEnds, or nil. Its Log is nil if its leader has not responded.
func (s *Snapshot) WithoutGroup(topicID string, index int32) *Partition {
	i := slices.IndexFunc(s.Ends, func(p Partition) bool { return p.TopicID == topicID && p.Partition == index })
	if i < 0 {
		return nil
	}
	return &s.Ends[i]
}
