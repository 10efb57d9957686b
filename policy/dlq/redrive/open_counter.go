package redrive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/kafka/dlqname"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaread"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
)

// accessCheckInterval is how soon a change to the ACLs of a missing topic shows. Brokers log every refusal, so it is
// longer than the time between two counts.
const accessCheckInterval = time.Minute

// OpenCounter counts the open dead letters of a cluster: those whose record was neither replayed, discarded nor
// accepted later. Each Count reads only the new dead letters. Set the fields before the first call, and call Close.
// It is not safe for concurrent use.
type OpenCounter struct {
	Client       []kgo.Opt
	IsDLQTopic   func(topic string) bool
	SelectsGroup func(group string) bool // nil selects all
	// ConfiguredLimit decides about uncertain dead letters if the brokers do not tell a group's limit. It may be nil.
	ConfiguredLimit ConfiguredLimit
	// MaxLetters is the number of dead letters after which one Count fetches no more. 0 means no limit.
	MaxLetters int
	// IdleTimeout is how long Count waits for the brokers while nothing arrives. 0 means no limit.
	IdleTimeout time.Duration

	client  *kafkaread.Client
	catalog *catalog
	history *historyLog // nil: it must be read from its start

	partitions map[dlqPartition]*followedPartition
	starts     []int64        // by the number of a followedPartition: the first offset that retention has left
	places     []dlqPartition // by the same number
	open       map[groupPartition]*openLetters
	isHidden   map[string]bool // by expected topic: whether the user may not see it

	oldPositionsAt time.Time // when their groups were last read
	isHiddenSince  time.Time // when isHidden was last emptied
	replayGrowth   replayGrowth
	lettersRead    int  // by the current Count
	hasNewEvidence bool // a record since the last count may change the state of earlier dead letters
}

type dlqPartition struct {
	topicID   kadm.TopicID
	partition int32
}

type followedPartition struct {
	number int32
	next   int64
}

// OpenCount has the open dead letters of a group and a source topic. A record counts once.
type OpenCount struct {
	Group  string    `json:"group"` // empty for dead letters that name no group, such as Kafka Connect's
	Topic  string    `json:"topic"`
	Open   int64     `json:"open"`
	Oldest time.Time `json:"oldest_open,omitzero"`

	// Unconfirmed counts the records that are not in Open, because they may have been delivered again.
	Unconfirmed       int64     `json:"unconfirmed"`
	OldestUnconfirmed time.Time `json:"oldest_unconfirmed,omitzero"`
	// Scheduled counts the records that are not in Open, because they wait for a round.
	Scheduled int64     `json:"scheduled,omitempty"`
	NextDue   time.Time `json:"next_due,omitzero"`
	// AwaitingGroup is the part of Open that is overdue, because the group is stopped, paused or behind.
	AwaitingGroup int64 `json:"awaiting_group,omitempty"`
}

// OpenCounts is the result of a count.
type OpenCounts struct {
	Counts []OpenCount // sorted; a group and topic that has had no dead letter is missing
	Topics []string    // the dead-letter topics that were found
	// Denied has the dead-letter topics that the user may not read. The brokers also refuse names that do not exist.
	Denied []string
	// IsCut says that MaxLetters or IdleTimeout was reached, so that there may be more open dead letters.
	IsCut bool
}

// Close closes the connections.
func (c *OpenCounter) Close() {
	if c.client != nil {
		c.client.Close()
	}
}

// Count brings the counts up to date. expected has names of dead-letter topics that may exist. These are read first,
// and Count tells whether the brokers hide them. After an error, nothing is known.
func (c *OpenCounter) Count(ctx context.Context, expected []string) (OpenCounts, error) {
	if err := c.connect(); err != nil {
		return OpenCounts{}, err
	}

	var result OpenCounts
	var found foundTopics
	err := runUntilIdle(ctx, c.IdleTimeout, func(ctx context.Context, onProgress func()) (err error) {
		found, err = c.findTopics(ctx, expected, onProgress)
		return err
	})
	if err != nil {
		return OpenCounts{}, err
	}
	topics := found.all
	result.Topics = slices.DeleteFunc(slices.Clone(found.names), isScheduledTopic)
	result.Denied = found.hidden

	isExpectedTopic := func(name string) bool {
		dlqTopic, _ := dlqname.CutScheduled(name)
		return slices.Contains(expected, dlqTopic) || slices.Contains(expected, name)
	}
	// Other teams' dead letters, and even more their rounds, must not use up MaxLetters.
	rank := func(name string) int {
		switch {
		case isExpectedTopic(name):
			return 0
		case !isScheduledTopic(name):
			return 1
		}
		return 2
	}
	c.lettersRead = 0
	for _, name := range slices.SortedFunc(maps.Keys(found.unread), func(a, b string) int { return rank(a) - rank(b) }) {
		if result.IsCut {
			break
		}

		err := error(kerr.TopicAuthorizationFailed)
		if !found.isUnreadable[name] {
			err = runUntilIdle(ctx, c.IdleTimeout, func(ctx context.Context, onProgress func()) error {
				return c.readTopic(ctx, name, topics[name].ID, found.unread[name], onProgress)
			})
		}
		if err := result.addReadError(name, err); err != nil {
			return OpenCounts{}, err
		}
	}

	// after the dead letters, so that none is called open whose entry exists
	err = runUntilIdle(ctx, c.IdleTimeout, func(ctx context.Context, onProgress func()) error {
		if err := c.readNewHistory(ctx, topics[history.Topic].ID, onProgress); err != nil {
			return err
		}
		return c.applyOldPositions(ctx)
	})
	if err != nil {
		return OpenCounts{}, err
	}

	// A user who reads the expected topics is not meant to read other teams' topics.
	isRead := func(name string) bool { return topics.Has(name) && !slices.Contains(result.Denied, name) }
	if slices.ContainsFunc(expected, isRead) {
		result.Denied = slices.DeleteFunc(result.Denied, func(name string) bool { return !isExpectedTopic(name) })
	}

	hasChanged := false
	err = runUntilIdle(ctx, c.IdleTimeout, func(ctx context.Context, _ func()) (err error) {
		hasChanged, err = c.catalog.limits.readFromBrokers(ctx, c.client.Client)
		return err
	})
	if hasChanged || c.hasNewEvidence {
		c.hasNewEvidence = false
		c.markAllChanged()
	}
	if err != nil {
		return OpenCounts{}, err
	}

	result.Counts = c.sumCounts()
	if c.history != nil && c.replayGrowth.hasDoubled(c.catalog) {
		c.catalog.trackReplaysWithoutTimes()
		c.history = nil
		c.replayGrowth = replayGrowth{}
	}
	return result, nil
}

// foundTopics is what the brokers say about the topics before any is read.
type foundTopics struct {
	all          kadm.TopicDetails
	names        []string           // of the dead-letter topics
	hidden       []string           // the expected topics that the user may not see
	unread       kadm.ListedOffsets // the ends of the topics that have new dead letters
	isUnreadable map[string]bool    // for those in unread
}

func (c *OpenCounter) findTopics(
	ctx context.Context,
	expected []string,
	onProgress func(),
) (found foundTopics, err error) {
	if found.all, err = kadm.NewClient(c.client.Client).ListTopics(ctx); err != nil {
		return foundTopics{}, fmt.Errorf("list the topics: %w", err)
	}
	c.catalog.setTopics(found.all)
	onProgress()

	if found.hidden, err = c.findHiddenTopics(ctx, expected, found.all); err != nil {
		return foundTopics{}, err
	}
	onProgress()

	found.names = slices.DeleteFunc(found.all.Names(), func(name string) bool {
		dlqTopic, _ := dlqname.CutScheduled(name)
		return name == history.Topic || !c.IsDLQTopic(dlqTopic)
	})
	if found.unread, err = c.followTopics(ctx, found.all, found.names); err != nil {
		return foundTopics{}, err
	}
	onProgress()

	found.isUnreadable, err = FindUnreadableTopics(ctx, c.client.Client, slices.Collect(maps.Keys(found.unread)))
	if err != nil {
		return foundTopics{}, fmt.Errorf("describe the dead-letter topics: %w", err)
	}
	return found, nil
}

// addReadError notes why a topic was not read to its end. It returns an error after which nothing is known.
func (r *OpenCounts) addReadError(topic string, err error) error {
	switch {
	case errors.Is(err, kerr.TopicAuthorizationFailed):
		r.Denied = append(r.Denied, topic)
	case errors.Is(err, errTooManyLetters), errors.Is(err, errIdle):
		r.IsCut = true
	case err != nil:
		return fmt.Errorf("read %s: %w", topic, err)
	}
	return nil
}

func (c *OpenCounter) connect() (err error) {
	if c.client != nil {
		return nil
	}
	c.client, err = kafkaread.NewClient(c.Client)
	c.catalog = newEmptyCatalog(c.ConfiguredLimit)
	c.catalog.limits.lastFailures = nil // it would never shrink
	c.catalog.sourceTopics = map[string]bool{}
	c.catalog.trackReplaysWithoutTimes()
	c.partitions = map[dlqPartition]*followedPartition{}
	c.open = map[groupPartition]*openLetters{}
	c.isHidden = map[string]bool{}
	return err
}

// findHiddenTopics asks for each name once in accessCheckInterval.
func (c *OpenCounter) findHiddenTopics(
	ctx context.Context,
	expected []string,
	visible kadm.TopicDetails,
) (hidden []string, err error) {
	if time.Since(c.isHiddenSince) >= accessCheckInterval {
		clear(c.isHidden)
		c.isHiddenSince = time.Now()
	}

	unchecked := slices.DeleteFunc(slices.Clone(expected), func(name string) bool {
		_, isChecked := c.isHidden[name]
		return isChecked || visible.Has(name)
	})
	isHidden, err := FindUnreadableTopics(ctx, c.client.Client, unchecked)
	if err != nil {
		return nil, fmt.Errorf("describe the dead-letter topics: %w", err)
	}
	maps.Copy(c.isHidden, isHidden)

	for _, name := range expected {
		if c.isHidden[name] && !visible.Has(name) && !slices.Contains(hidden, name) {
			hidden = append(hidden, name)
		}
	}
	return hidden, nil
}

// followTopics returns the ends of the topics that have new dead letters.
func (c *OpenCounter) followTopics(
	ctx context.Context,
	topics kadm.TopicDetails,
	names []string,
) (unread kadm.ListedOffsets, err error) {
	var starts, ends kadm.ListedOffsets
	if len(names) > 0 { // no name would mean all topics
		admin := kadm.NewClient(c.client.Client)
		if starts, err = admin.ListStartOffsets(ctx, names...); err == nil {
			ends, err = admin.ListCommittedOffsets(ctx, names...)
		}
		if err = cmp.Or(err, starts.Error(), ends.Error()); err != nil {
			return nil, fmt.Errorf("list the offsets of the dead-letter topics: %w", err)
		}
	}

	unread = kadm.ListedOffsets{}
	present := map[dlqPartition]bool{}
	for _, name := range names {
		for partition, end := range ends[name] {
			key := dlqPartition{topicID: topics[name].ID, partition: partition}
			present[key] = true
			c.followPartition(key, starts[name][partition].Offset, end.Offset)
			if c.partitions[key].next < end.Offset {
				unread[name] = ends[name]
			}
		}
	}

	for key := range c.partitions {
		if !present[key] {
			c.forgetPartition(key)
		}
	}
	return unread, nil
}

var errTooManyLetters = errors.New("the limit on dead letters is reached")

// followPartition applies the present offsets of a partition.
func (c *OpenCounter) followPartition(key dlqPartition, start, end int64) {
	if followed := c.partitions[key]; followed != nil && followed.next > end { // the log was truncated
		c.forgetPartition(key)
	}
	if c.partitions[key] == nil {
		c.partitions[key] = &followedPartition{number: int32(len(c.starts))}
		c.starts = append(c.starts, start)
		c.places = append(c.places, key)
	}

	followed := c.partitions[key]
	followed.next = max(followed.next, start)
	c.setStart(followed, start)
}

func (c *OpenCounter) forgetPartition(key dlqPartition) {
	c.setStart(c.partitions[key], c.partitions[key].next)
	delete(c.partitions, key)
}

func (c *OpenCounter) setStart(followed *followedPartition, start int64) {
	if start > c.starts[followed.number] {
		c.starts[followed.number] = start
		c.markAllChanged()
	}
}

func (c *OpenCounter) markAllChanged() {
	for _, letters := range c.open {
		letters.hasChanged = true
	}
}

func (c *OpenCounter) readTopic(
	ctx context.Context,
	name string,
	id kadm.TopicID,
	ends map[int32]kadm.ListedOffset,
	onProgress func(),
) (err error) {
	var topic *kafkaread.Topic
	for partition, end := range ends {
		followed := c.partitions[dlqPartition{topicID: id, partition: partition}]
		if followed.next >= end.Offset {
			continue
		}
		if topic == nil {
			if topic, err = c.client.Describe(ctx, name); err != nil {
				return err
			}
		}

		cursor := newReadCommittedCursor(c.client, topic, partition, followed.next, end.Offset)
		cursor.MaxBytes = kafkaread.DefaultMaxBytes // large fetches would take more memory than the counts
		for cursor.Next < cursor.End {
			if c.MaxLetters > 0 && c.lettersRead >= c.MaxLetters {
				return errTooManyLetters
			}
			records, err := cursor.Read(ctx)
			if err != nil {
				return err
			}
			for _, record := range records {
				c.addLetter(record, followed)
			}
			c.lettersRead += len(records)
			if cursor.Next > followed.next {
				onProgress()
			}
			followed.next = cursor.Next
		}
	}
	return nil
}

func (c *OpenCounter) addLetter(record *kgo.Record, followed *followedPartition) {
	dead := c.catalog.parseDeadLetter(record, "")
	if dead == nil || (c.SelectsGroup != nil && !c.SelectsGroup(dead.Group)) {
		return
	}

	c.hasNewEvidence = c.catalog.learn(dead) || c.hasNewEvidence
	if dead.isNote() {
		return
	}

	source := &dead.source
	if c.catalog.keepTopicsOf(dead) {
		c.history = nil // its entries about this topic were passed over
	}

	key := groupPartition{
		group:          dead.Group,
		topicPartition: topicPartition{topic: source.Topic, partition: source.Partition},
		part:           source.Offset % partsPerPartition,
	}
	if c.open[key] == nil {
		c.open[key] = new(openLetters)
	}
	c.open[key].add(dead, followed.number)
}

// readNewHistory reads up to an open transaction, because a redrive's entries count only after its commit. topicID is
// zero if the history is missing or hidden.
func (c *OpenCounter) readNewHistory(ctx context.Context, topicID kadm.TopicID, onProgress func()) error {
	if len(c.open) == 0 {
		return nil
	}
	if c.history == nil || !c.history.readable || c.history.topic.ID != topicID {
		log, denied, err := openHistory(ctx, c.client, "", func(string) {})
		if denied != nil {
			return fmt.Errorf("%w: allow Read on the topic %s", kerr.TopicAuthorizationFailed, history.Topic)
		}
		if err != nil {
			return err
		}
		c.history = log
	}
	if !c.history.readable { // it does not exist yet
		return nil
	}

	ends, err := c.client.Offsets(ctx, c.history.topic, kafkaread.StableEnd)
	if err != nil {
		return fmt.Errorf("topic %s: %w", history.Topic, err)
	}

	hasNewEntries := false
	defer func() {
		if hasNewEntries {
			c.markAllChanged()
		}
	}()
	return c.history.readUntilOffset(ctx, ends[0], otherCommitTimeout, func(entry *history.Entry) {
		onProgress()
		if entry.Kind == history.Position || (entry.Kind != history.Copies && c.catalog.keeps(entry)) {
			entry.User = ""
			if entry.Kind == history.Discarded {
				entry.Note = ""
			}
			c.catalog.addHistoryEntry(entry)
			hasNewEntries = true
		}
	})
}

func (c *OpenCounter) sumCounts() []OpenCount {
	isDeleted := func(l *openLetter) bool { return l.placeOffset < c.starts[l.place] }
	sums := map[OpenCount]OpenCount{}
	for at, letters := range c.open {
		if letters.hasChanged || letters.hasBecomeOverdue() {
			letters.recount(c.catalog, isDeleted)
		}

		key := OpenCount{Group: at.group, Topic: c.catalog.schedule.sourceTopicOf(at.group, at.topic)}
		sum := cmp.Or(sums[key], key)
		if letters.open.records > 0 {
			sum.Open += letters.open.records
			sum.Oldest = earlier(sum.Oldest, letters.open.oldest.UTC())
		}
		if letters.unconfirmed.records > 0 {
			sum.Unconfirmed += letters.unconfirmed.records
			sum.OldestUnconfirmed = earlier(sum.OldestUnconfirmed, letters.unconfirmed.oldest.UTC())
		}
		if letters.scheduled.records > 0 {
			sum.Scheduled += letters.scheduled.records
			sum.NextDue = earlier(sum.NextDue, letters.scheduled.oldest)
		}
		sum.AwaitingGroup += letters.awaitingGroup
		sums[key] = sum
	}

	return slices.SortedFunc(maps.Values(sums), func(a, b OpenCount) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Topic, b.Topic))
	})
}
