package redrive

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/util/ranges"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
)

// Copy is the record that a redrive has written in place of a failed one.
type Copy struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
}

// copyIndex has the latest copy of each record in each target, by source partition.
type copyIndex map[topicPartition]map[copyTarget]*ranges.Map[copyShift]

type copyTarget struct{ sourceTopicID, topic string }

// copyShift leads from a record to its copy. Neighbours that were replayed together have the same.
type copyShift struct {
	isSet     bool
	partition int32
	offsets   int64
}

func (index copyIndex) addHistoryEntry(entry *history.Entry) {
	originals := &entry.Originals
	if entry.Kind != history.Copies || originals.Topic == "" {
		return
	}

	target := copyTarget{sourceTopicID: originals.TopicID, topic: entry.Topic}
	for i, place := range originals.ParsePlaces() {
		source := topicPartition{topic: originals.Topic, partition: place.Partition}
		if index[source] == nil {
			index[source] = map[copyTarget]*ranges.Map[copyShift]{}
		}
		if index[source][target] == nil {
			index[source][target] = new(ranges.Map[copyShift])
		}

		shift := copyShift{isSet: true, partition: entry.Partition, offsets: entry.Offset + int64(i) - place.Offset}
		index[source][target].Set(place.Offset, place.Offset, shift)
	}
}

// find returns the copies of a record in some targets, sorted by topic.
func (index copyIndex) find(source *history.Entry, targetTopics []string) (copies []Copy) {
	byTarget := index[topicPartition{topic: source.Topic, partition: source.Partition}]
	for _, target := range slices.SortedFunc(maps.Keys(byTarget), compareCopyTargets) {
		id := target.sourceTopicID
		isOtherTopic := id != "" && source.TopicID != "" && id != source.TopicID
		shift := byTarget[target].At(source.Offset, source.Offset).Value
		if shift.isSet && !isOtherTopic && slices.Contains(targetTopics, target.topic) {
			copies = append(copies,
				Copy{Topic: target.topic, Partition: shift.partition, Offset: source.Offset + shift.offsets})
		}
	}
	return copies
}

func compareCopyTargets(a, b copyTarget) int {
	return cmp.Or(cmp.Compare(a.topic, b.topic), cmp.Compare(a.sourceTopicID, b.sourceTopicID))
}

// FindCopies returns the copies that some replays have written. Of each replay, it needs the record and the Target. A
// replay before 0.16.0 has left no trace of its copy.
func FindCopies(ctx context.Context, opts []kgo.Opt, replays []Replay, warn func(string)) (map[Replay][]Copy, error) {
	wanted := map[string]bool{}
	for _, replay := range replays {
		wanted[replay.Topic] = true
	}

	index := copyIndex{}
	err := readHistory(ctx, opts, func(entry *history.Entry) {
		if wanted[entry.Originals.Topic] {
			index.addHistoryEntry(entry)
		}
	}, warn)

	copies := map[Replay][]Copy{}
	for _, r := range replays {
		source := history.Entry{Topic: r.Topic, TopicID: r.TopicID, Partition: r.Partition, Offset: r.Offset}
		copies[r] = index.find(&source, []string{r.Target})
	}
	return copies, err
}
