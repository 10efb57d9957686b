package redrive

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/kafka/dlqname"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
	"github.com/ackproxy/ackproxy/internal/util/contexts"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
)

// A scheduler takes the entries of its rounds out of the history once nothing can replay their record again: it has
// expired in its topic, no dead letter of it is left, and no spool is likely to have one.

const (
	firstTrimDelay, trimInterval = 10 * time.Minute, 6 * time.Hour
	// minEntryAge is the default for a spool's max_age.
	minEntryAge = 7 * 24 * time.Hour

	brokerDLQKey = "errors.deadletterqueue.topic.name"
)

func keepTrimmingHistory(ctx context.Context, o SchedulerOptions, log schedulerLog) {
	for pause := firstTrimDelay; contexts.Sleep(ctx, pause) == nil; {
		err := trimHistory(ctx, o)
		log.warnOfFailure(ctx, "old rounds are not deleted from "+history.Topic, err)

		pause = trimInterval
		if err != nil {
			pause = firstTrimDelay
		}
	}
}

// trimmer is the state of one pass.
type trimmer struct {
	SchedulerOptions
	client  *kafkaread.Client
	catalog *catalog

	starts     map[string]topicStarts
	isReadable map[string]bool              // the topics that were searched for dead letters
	isCovered  map[history.RoundOrigin]bool // all topics with its dead letters were read
	lettered   map[uint64]bool              // the records that have a dead letter, by hashPlace
}

type topicStarts struct {
	id      string
	offsets []int64 // nil: the topic does not exist
	isKnown bool
}

func trimHistory(ctx context.Context, o SchedulerOptions) (err error) {
	t := &trimmer{
		SchedulerOptions: o,
		starts:           map[string]topicStarts{},
		isReadable:       map[string]bool{},
		isCovered:        map[history.RoundOrigin]bool{},
		lettered:         map[uint64]bool{},
	}
	if t.client, err = kafkaread.NewClient(o.Client, historyProducerOptions()...); err != nil {
		return err
	}
	defer closeAfterInterrupt(ctx, t.client.Close)()

	if t.catalog, err = newCatalog(ctx, t.client, nil); err != nil {
		return err
	}
	log, denied, err := openHistory(ctx, t.client, "", func(string) {})
	if err != nil || !log.readable {
		return errors.Join(err, denied)
	}

	keys, err := t.findObsoleteKeys(ctx, log.topic)
	if err != nil {
		return err
	}
	var tombstones []*kgo.Record
	for key := range keys {
		tombstones = append(tombstones, &kgo.Record{Topic: history.Topic, Key: []byte(key)})
	}
	log.loadConfigs(ctx)
	return log.produceEntries(ctx, t.client.Client, tombstones)
}

func (t *trimmer) findObsoleteKeys(ctx context.Context, topic *kafkaread.Topic) (map[string]bool, error) {
	ends, err := t.client.Offsets(ctx, topic, kafkaread.StableEnd)
	if err != nil {
		return nil, err
	}

	// The log keeps trimmed entries until it is compacted, so only the newest of each key counts.
	keys := map[string]bool{}
	err = newReadCommittedCursor(t.client, topic, 0, 0, ends[0]).Each(ctx, func(record *kgo.Record) error {
		delete(keys, string(record.Key))
		entry, err := history.Parse(record)
		if err != nil || entry.Round.DLQTopic == "" || time.Since(entry.WrittenAt) < minEntryAge {
			return nil
		}

		isObsolete, err := t.isObsolete(ctx, &entry)
		if isObsolete {
			keys[string(record.Key)] = true
		}
		return err
	})
	return keys, err
}

func (t *trimmer) isObsolete(ctx context.Context, entry *history.Entry) (bool, error) {
	if !t.IsDLQTopic(entry.Round.DLQTopic) { // it is another scheduler's
		return false, nil
	}
	hasExpired, err := t.hasExpired(ctx, entry)
	if !hasExpired || entry.Kind == history.Copies {
		return hasExpired, err
	}

	isCovered, err := t.searchLettersOf(ctx, entry.Round)
	return isCovered && !t.lettered[hashPlace(entry)], err
}

func hashPlace(entry *history.Entry) uint64 {
	return maphash.Comparable(idSeed, acceptanceKey{topic: entry.Topic, partition: entry.Partition, offset: entry.Offset})
}

func (t *trimmer) hasExpired(ctx context.Context, entry *history.Entry) (bool, error) {
	starts, isListed := t.starts[entry.Topic]
	if !isListed {
		topic, err := t.client.Describe(ctx, entry.Topic)
		if err == nil {
			starts.id = codec.UUID(topic.ID).String()
			starts.offsets, err = t.client.Offsets(ctx, topic, kafkaread.Start)
		}
		if err != nil && !isMissingOrDenied(err) {
			return false, fmt.Errorf("topic %s: %w", entry.Topic, err)
		}
		starts.isKnown = err == nil || IsTopicMissing(err)
		t.starts[entry.Topic] = starts
	}

	last := entry.Offset
	if entry.Kind == history.Copies {
		last += entry.Value - 1
	}
	isOtherTopic := starts.id != entry.TopicID || entry.Partition < 0 || int(entry.Partition) >= len(starts.offsets)
	return starts.isKnown && (isOtherTopic || last < starts.offsets[entry.Partition]), nil
}

// searchLettersOf reads all dead-letter topics once, and the broker's own for a group.
func (t *trimmer) searchLettersOf(ctx context.Context, origin history.RoundOrigin) (isCovered bool, err error) {
	if isCovered, isKnown := t.isCovered[origin]; isKnown {
		return isCovered, nil
	}

	needed := []string{origin.DLQTopic, dlqname.Scheduled(origin.DLQTopic)}
	configs, err := kafkaclient.Configs(ctx, t.client, kmsg.ConfigResourceTypeGroupConfig, origin.Group, brokerDLQKey)
	if isOutage(err) {
		return false, err
	}
	if name := configs[brokerDLQKey]; name != "" {
		needed = append(needed, name)
	}

	topics := needed
	for name := range t.catalog.topicIDs {
		if dlqTopic, _ := dlqname.CutScheduled(name); t.IsDLQTopic(dlqTopic) || dlqname.Default.Matches(dlqTopic) {
			topics = append(slices.Clip(topics), name)
		}
	}
	for _, name := range topics {
		if err := t.searchTopic(ctx, name); err != nil {
			return false, err
		}
	}

	t.isCovered[origin] = !slices.ContainsFunc(needed, func(name string) bool { return !t.isReadable[name] })
	return t.isCovered[origin], nil
}

func (t *trimmer) searchTopic(ctx context.Context, name string) error {
	if _, wasSearched := t.isReadable[name]; wasSearched {
		return nil
	}

	spans, err := listSpans(ctx, t.client, name)
	if err == nil {
		err = spans.forEachRemainingRecord(ctx, t.client, func(record *kgo.Record) error {
			if dead := t.catalog.parseDeadLetter(record, ""); dead != nil {
				t.lettered[hashPlace(&dead.source)] = true
			}
			return nil
		}, nil)
	}

	switch {
	case err != nil && !isMissingOrDenied(err):
		return err
	case spans.hasLostRecords():
		return errLettersMoved
	}
	t.isReadable[name] = err == nil || IsTopicMissing(err)
	return nil
}

func isMissingOrDenied(err error) bool {
	return IsTopicMissing(err) || errors.Is(err, kerr.TopicAuthorizationFailed)
}
