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

// topicFollower reads the dead-letter topics and the history of a cluster as they grow, for a reader that goes on for
// long. Its owner must close its client.
type topicFollower struct {
	isDLQTopic  func(topic string) bool
	maxLetters  int           // after so many, one readNew fetches no more; 0: no limit
	idleTimeout time.Duration // how long to wait for the brokers while nothing arrives; 0: no limit
	keeper      letterKeeper

	client  *kafkaread.Client
	catalog *catalog
	history *historyLog // nil: it must be read from its start

	partitions map[dlqPartition]*followedPartition
	starts     []int64         // by the number of a followedPartition: the first offset that retention has left
	places     []dlqPartition  // by the same number
	isHidden   map[string]bool // by expected topic: whether the user may not see it

	oldPositionsAt time.Time // when their groups were last read
	isHiddenSince  time.Time // when isHidden was last emptied
	replayGrowth   replayGrowth
	lettersRead    int // by the current readNew
	hasLetters     bool
	hasChanged     bool // see takeChange
}

// letterKeeper has what its topicFollower has read.
type letterKeeper interface {
	selectsGroup(group string) bool
	// keepLetter must not keep the record. place is the number of a followedPartition.
	keepLetter(dead *deadLetter, place int32)
	keepHistoryEntry(entry *history.Entry) (mayChangeStates bool)
	forEachLetter(visit func(*placedFailure))
}

// placedFailure is a dead letter in a followed partition.
type placedFailure struct {
	failure
	place              int32 // number of its followedPartition
	isInScheduledTopic bool
	placeOffset        int64
}

func newPlacedFailure(dead *deadLetter, place int32) placedFailure {
	return placedFailure{
		failure:            dead.failure(),
		place:              place,
		isInScheduledTopic: dead.isInScheduledTopic,
		placeOffset:        dead.record.Offset,
	}
}

type dlqPartition struct {
	topic     string
	topicID   kadm.TopicID
	partition int32
}

type followedPartition struct {
	number int32
	next   int64
}

// followedTopics says what readNew has read.
type followedTopics struct {
	topics, denied []string // as in OpenCounts
	isCut          bool
}

func newTopicFollower(
	opts []kgo.Opt,
	isDLQTopic func(topic string) bool,
	c *catalog,
	keeper letterKeeper,
) (*topicFollower, error) {
	client, err := kafkaread.NewClient(opts)
	if err != nil {
		return nil, err
	}

	c.limits.lastFailures = nil // it would never shrink
	c.sourceTopics = map[string]bool{}
	return &topicFollower{
		isDLQTopic: isDLQTopic,
		keeper:     keeper,
		client:     client,
		catalog:    c,
		partitions: map[dlqPartition]*followedPartition{},
		isHidden:   map[string]bool{},
	}, nil
}

// takeChange reports whether the state of an earlier dead letter may have changed since the last call.
func (f *topicFollower) takeChange() bool {
	hasChanged := f.hasChanged
	f.hasChanged = false
	return hasChanged
}

func (f *topicFollower) isDeleted(l *placedFailure) bool { return l.placeOffset < f.starts[l.place] }

// restartHistoryIfGrown reports whether the keeper must forget its replays, because the history will be read again.
func (f *topicFollower) restartHistoryIfGrown() bool {
	if f.history == nil || !f.replayGrowth.hasDoubled(f.catalog) {
		return false
	}
	f.history = nil
	f.replayGrowth = replayGrowth{}
	return true
}

// readNew reads the dead letters and history entries that have arrived since its last call. expected has names of
// dead-letter topics that may exist. These are read first, and the result tells whether the brokers hide them.
func (f *topicFollower) readNew(ctx context.Context, expected []string) (followedTopics, error) {
	var result followedTopics
	var found foundTopics
	err := runUntilIdle(ctx, f.idleTimeout, func(ctx context.Context, onProgress func()) (err error) {
		found, err = f.findTopics(ctx, expected, onProgress)
		return err
	})
	if err != nil {
		return followedTopics{}, err
	}
	topics := found.all
	result.topics = slices.DeleteFunc(slices.Clone(found.names), isScheduledTopic)
	result.denied = found.hidden

	isExpectedTopic := func(name string) bool {
		dlqTopic, _ := dlqname.CutScheduled(name)
		return slices.Contains(expected, dlqTopic) || slices.Contains(expected, name)
	}
	// Other teams' dead letters, and even more their rounds, must not use up maxLetters.
	rank := func(name string) int {
		switch {
		case isExpectedTopic(name):
			return 0
		case !isScheduledTopic(name):
			return 1
		}
		return 2
	}
	f.lettersRead = 0
	for _, name := range slices.SortedFunc(maps.Keys(found.unread), func(a, b string) int { return rank(a) - rank(b) }) {
		if result.isCut {
			break
		}

		err := error(kerr.TopicAuthorizationFailed)
		if !found.isUnreadable[name] {
			err = runUntilIdle(ctx, f.idleTimeout, func(ctx context.Context, onProgress func()) error {
				return f.readTopic(ctx, name, topics[name].ID, found.unread[name], onProgress)
			})
		}
		if err := result.addReadError(name, err); err != nil {
			return followedTopics{}, err
		}
	}

	// after the dead letters, so that none is called open whose entry exists
	err = runUntilIdle(ctx, f.idleTimeout, func(ctx context.Context, onProgress func()) error {
		if err := f.readNewHistory(ctx, topics[history.Topic].ID, onProgress); err != nil {
			return err
		}
		return f.applyOldPositions(ctx)
	})
	if err != nil {
		return followedTopics{}, err
	}

	// A user who reads the expected topics is not meant to read other teams' topics.
	isRead := func(name string) bool { return topics.Has(name) && !slices.Contains(result.denied, name) }
	if slices.ContainsFunc(expected, isRead) {
		result.denied = slices.DeleteFunc(result.denied, func(name string) bool { return !isExpectedTopic(name) })
	}

	hasChanged := false
	err = runUntilIdle(ctx, f.idleTimeout, func(ctx context.Context, _ func()) (err error) {
		hasChanged, err = f.catalog.limits.readFromBrokers(ctx, f.client.Client)
		return err
	})
	f.hasChanged = f.hasChanged || hasChanged
	if err != nil {
		return followedTopics{}, err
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

func (f *topicFollower) findTopics(
	ctx context.Context,
	expected []string,
	onProgress func(),
) (found foundTopics, err error) {
	if found.all, err = kadm.NewClient(f.client.Client).ListTopics(ctx); err != nil {
		return foundTopics{}, fmt.Errorf("list the topics: %w", err)
	}
	f.catalog.setTopics(found.all)
	onProgress()

	if found.hidden, err = f.findHiddenTopics(ctx, expected, found.all); err != nil {
		return foundTopics{}, err
	}
	onProgress()

	found.names = slices.DeleteFunc(found.all.Names(), func(name string) bool {
		dlqTopic, _ := dlqname.CutScheduled(name)
		return name == history.Topic || !f.isDLQTopic(dlqTopic)
	})
	if found.unread, err = f.followTopics(ctx, found.all, found.names); err != nil {
		return foundTopics{}, err
	}
	onProgress()

	found.isUnreadable, err = FindUnreadableTopics(ctx, f.client.Client, slices.Collect(maps.Keys(found.unread)))
	if err != nil {
		return foundTopics{}, fmt.Errorf("describe the dead-letter topics: %w", err)
	}
	return found, nil
}

// addReadError notes why a topic was not read to its end. It returns an error after which nothing is known.
func (r *followedTopics) addReadError(topic string, err error) error {
	switch {
	case errors.Is(err, kerr.TopicAuthorizationFailed):
		r.denied = append(r.denied, topic)
	case errors.Is(err, errTooManyLetters), errors.Is(err, errIdle):
		r.isCut = true
	case err != nil:
		return fmt.Errorf("read %s: %w", topic, err)
	}
	return nil
}

// findHiddenTopics asks for each name once in accessCheckInterval.
func (f *topicFollower) findHiddenTopics(
	ctx context.Context,
	expected []string,
	visible kadm.TopicDetails,
) (hidden []string, err error) {
	if time.Since(f.isHiddenSince) >= accessCheckInterval {
		clear(f.isHidden)
		f.isHiddenSince = time.Now()
	}

	unchecked := slices.DeleteFunc(slices.Clone(expected), func(name string) bool {
		_, isChecked := f.isHidden[name]
		return isChecked || visible.Has(name)
	})
	isHidden, err := FindUnreadableTopics(ctx, f.client.Client, unchecked)
	if err != nil {
		return nil, fmt.Errorf("describe the dead-letter topics: %w", err)
	}
	maps.Copy(f.isHidden, isHidden)

	for _, name := range expected {
		if f.isHidden[name] && !visible.Has(name) && !slices.Contains(hidden, name) {
			hidden = append(hidden, name)
		}
	}
	return hidden, nil
}

// followTopics returns the ends of the topics that have new dead letters.
func (f *topicFollower) followTopics(
	ctx context.Context,
	topics kadm.TopicDetails,
	names []string,
) (unread kadm.ListedOffsets, err error) {
	var starts, ends kadm.ListedOffsets
	if len(names) > 0 { // no name would mean all topics
		admin := kadm.NewClient(f.client.Client)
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
			key := dlqPartition{topic: name, topicID: topics[name].ID, partition: partition}
			present[key] = true
			f.followPartition(key, starts[name][partition].Offset, end.Offset)
			if f.partitions[key].next < end.Offset {
				unread[name] = ends[name]
			}
		}
	}

	for key := range f.partitions {
		if !present[key] {
			f.forgetPartition(key)
		}
	}
	return unread, nil
}

var errTooManyLetters = errors.New("the limit on dead letters is reached")

// followPartition applies the present offsets of a partition.
func (f *topicFollower) followPartition(key dlqPartition, start, end int64) {
	if followed := f.partitions[key]; followed != nil && followed.next > end { // the log was truncated
		f.forgetPartition(key)
	}
	if f.partitions[key] == nil {
		f.partitions[key] = &followedPartition{number: int32(len(f.starts))}
		f.starts = append(f.starts, start)
		f.places = append(f.places, key)
	}

	followed := f.partitions[key]
	followed.next = max(followed.next, start)
	f.setStart(followed, start)
}

func (f *topicFollower) forgetPartition(key dlqPartition) {
	f.setStart(f.partitions[key], f.partitions[key].next)
	delete(f.partitions, key)
}

func (f *topicFollower) setStart(followed *followedPartition, start int64) {
	if start > f.starts[followed.number] {
		f.starts[followed.number] = start
		f.hasChanged = true
	}
}

func (f *topicFollower) readTopic(
	ctx context.Context,
	name string,
	id kadm.TopicID,
	ends map[int32]kadm.ListedOffset,
	onProgress func(),
) (err error) {
	var topic *kafkaread.Topic
	for partition, end := range ends {
		followed := f.partitions[dlqPartition{topic: name, topicID: id, partition: partition}]
		if followed.next >= end.Offset {
			continue
		}
		if topic == nil {
			if topic, err = f.client.Describe(ctx, name); err != nil {
				return err
			}
		}

		cursor := newReadCommittedCursor(f.client, topic, partition, followed.next, end.Offset)
		cursor.MaxBytes = kafkaread.DefaultMaxBytes // large fetches would take more memory than the counts
		for cursor.Next < cursor.End {
			if f.maxLetters > 0 && f.lettersRead >= f.maxLetters {
				return errTooManyLetters
			}
			records, err := cursor.Read(ctx)
			if err != nil {
				return err
			}
			for _, record := range records {
				f.addLetter(record, followed)
			}
			f.lettersRead += len(records)
			if cursor.Next > followed.next {
				onProgress()
			}
			followed.next = cursor.Next
		}
	}
	return nil
}

func (f *topicFollower) addLetter(record *kgo.Record, followed *followedPartition) {
	dead := f.catalog.parseDeadLetter(record, "")
	if dead == nil || !f.keeper.selectsGroup(dead.Group) {
		return
	}

	f.hasChanged = f.catalog.learn(dead) || f.hasChanged
	if dead.isNote() {
		return
	}

	if f.catalog.keepTopicsOf(dead) {
		f.history = nil // its entries about this topic were passed over
	}
	f.hasLetters = true
	f.keeper.keepLetter(dead, followed.number)
}

// readNewHistory reads up to an open transaction, because a redrive's entries count only after its commit. topicID is
// zero if the history is missing or hidden.
func (f *topicFollower) readNewHistory(ctx context.Context, topicID kadm.TopicID, onProgress func()) error {
	if !f.hasLetters {
		return nil
	}
	if f.history == nil || !f.history.readable || f.history.topic.ID != topicID {
		log, denied, err := openHistory(ctx, f.client, "", func(string) {})
		if denied != nil {
			return fmt.Errorf("%w: allow Read on the topic %s", kerr.TopicAuthorizationFailed, history.Topic)
		}
		if err != nil {
			return err
		}
		f.history = log
	}
	if !f.history.readable { // it does not exist yet
		return nil
	}

	ends, err := f.client.Offsets(ctx, f.history.topic, kafkaread.StableEnd)
	if err != nil {
		return fmt.Errorf("topic %s: %w", history.Topic, err)
	}

	return f.history.readUntilOffset(ctx, ends[0], otherCommitTimeout, func(entry *history.Entry) {
		onProgress()
		if entry.Kind == history.Position || f.catalog.keeps(entry) {
			f.hasChanged = f.keeper.keepHistoryEntry(entry) || f.hasChanged
		}
	})
}
