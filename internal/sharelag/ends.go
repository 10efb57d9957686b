package sharelag

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Lacks reports whether the brokers have not listed a group, or have said that it does not exist.
func (s *Survey) Lacks(group string) bool { return s.Groups[group] == nil || s.Groups[group].Missing }

// AddEnds asks for the ends of some topics. A group that was deleted has no partitions that would bring them.
func (s *Survey) AddEnds(ctx context.Context, client *kgo.Client, topics []string) {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	described := Survey{Topics: map[string]Config{}, Replication: map[string]Replication{}}
	described.describeTopics(ctx, client, topics)
	var partitions []Partition
	for _, topic := range slices.Sorted(maps.Keys(described.Replication)) {
		for index := range described.Replication[topic].Partitions {
			partitions = append(partitions, Partition{Topic: topic, Partition: index})
		}
	}
	for at, log := range readLogs(ctx, client, slices.DeleteFunc(partitions, described.isLeaderless), time.Now(), nil) {
		s.Ends = append(s.Ends, Partition{Topic: at.topic, TopicID: described.Replication[at.topic].ID, Partition: at.partition, Start: -1, Log: log})
	}
}

// EndOf returns the end of a partition from AddEnds, or 0.
func (s *Survey) EndOf(topicID string, index int32) int64 {
	for _, p := range s.Ends {
		if p.TopicID == topicID && p.Partition == index {
			return p.Log.End
		}
	}
	return 0
}
