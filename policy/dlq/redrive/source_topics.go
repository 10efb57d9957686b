package redrive

import (
	"context"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
)

// One history serves a whole cluster, but a command needs only the entries about the source topics of its dead letters.
// Finding these topics means reading the dead letters once more, which is not worth it for a short history.

// A history is kept whole if it has at most four entries for each dead letter, within these bounds. An entry takes
// about 200 bytes. Two entries for each dead letter are always kept, since its own replay and discard can need them.
const (
	minUnfilteredEntries = 50_000
	maxUnfilteredEntries = 400_000
)

// isLong reports whether the history should be filtered by source topic.
func (h *historyLog) isLong(ctx context.Context, deadLetters int64) (bool, error) {
	if !h.readable {
		return false, nil
	}
	ends, err := h.client.Offsets(ctx, h.topic, kafkaread.End)
	if err != nil {
		return false, fmt.Errorf("topic %s: %w", history.Topic, err)
	}
	bounded := min(max(4*deadLetters, minUnfilteredEntries), maxUnfilteredEntries)
	return ends[0] > max(bounded, 2*deadLetters), nil
}

// keepSourceTopicsOf limits the catalog to the source topics of some dead letters, if the history is long.
func (c *catalog) keepSourceTopicsOf(ctx context.Context, h *historyLog, deadLetters partitionSpans) error {
	_, count := deadLetters.progress()
	if isLong, err := h.isLong(ctx, count); !isLong {
		return err
	}

	c.sourceTopics = map[string]bool{}
	return deadLetters.clone().forEachRemainingRecord(ctx, h.client, func(rec *kgo.Record) error {
		if dead := c.parseDeadLetter(rec, ""); dead != nil {
			c.keepTopicsOf(dead)
		}
		return nil
	}, nil)
}

// keepTopicsOf is keepSourceTopic for all topics whose entries concern a dead letter.
func (c *catalog) keepTopicsOf(dead *deadLetter) (isNew bool) {
	isNew = c.keepSourceTopic(strings.Clone(dead.source.Topic), dead.source.TopicID)
	if dead.SourceTopic != "" {
		isNew = c.keepSourceTopic(dead.SourceTopic, "") || isNew
	}
	if dead.source.Target != dead.source.Topic { // for the copies of other runs
		isNew = c.keepSourceTopic(dead.source.Target, "") || isNew
	}
	return isNew
}

// keepSourceTopic adds a topic to a catalog that is limited, and reports whether the topic is new. id may be empty.
func (c *catalog) keepSourceTopic(name, id string) (isNew bool) {
	if c.sourceTopics == nil {
		return false
	}
	for _, key := range [...]string{name, id, c.topicIDs[name]} {
		if key != "" && !c.sourceTopics[key] {
			c.sourceTopics[key] = true
			isNew = true
		}
	}
	return isNew
}

func (c *catalog) keeps(entry *history.Entry) bool {
	return c.sourceTopics == nil || c.sourceTopics[entry.Topic] || c.sourceTopics[entry.TopicID] ||
		c.sourceTopics[entry.Originals.Topic]
}
