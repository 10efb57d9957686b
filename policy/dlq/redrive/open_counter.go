package redrive

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
)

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

	follower *topicFollower // nil before the first Count
	open     map[groupPartition]*openLetters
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
	if c.follower != nil {
		c.follower.client.Close()
	}
}

// Count brings the counts up to date. expected has names of dead-letter topics that may exist. These are read first,
// and Count tells whether the brokers hide them. After an error, nothing is known.
func (c *OpenCounter) Count(ctx context.Context, expected []string) (OpenCounts, error) {
	if err := c.connect(); err != nil {
		return OpenCounts{}, err
	}

	c.follower.maxLetters = c.MaxLetters
	c.follower.idleTimeout = c.IdleTimeout
	read, err := c.follower.readNew(ctx, expected)
	if err != nil {
		return OpenCounts{}, err
	}
	if c.follower.takeChange() {
		for _, letters := range c.open {
			letters.hasChanged = true
		}
	}

	result := OpenCounts{Counts: c.sumCounts(), Topics: read.topics, Denied: read.denied, IsCut: read.isCut}
	if c.follower.restartHistoryIfGrown() {
		c.follower.catalog.trackReplaysWithoutTimes()
	}
	return result, nil
}

func (c *OpenCounter) connect() (err error) {
	if c.follower != nil {
		return nil
	}

	catalog := newEmptyCatalog(c.ConfiguredLimit)
	catalog.trackReplaysWithoutTimes()
	c.open = map[groupPartition]*openLetters{}
	c.follower, err = newTopicFollower(c.Client, c.IsDLQTopic, catalog, c)
	return err
}

func (c *OpenCounter) selectsGroup(group string) bool {
	return c.SelectsGroup == nil || c.SelectsGroup(group)
}

func (c *OpenCounter) keepLetter(dead *deadLetter, place int32) {
	key := groupPartition{
		group:          dead.Group,
		topicPartition: topicPartition{topic: dead.source.Topic, partition: dead.source.Partition},
		part:           dead.source.Offset % partsPerPartition,
	}
	if c.open[key] == nil {
		c.open[key] = new(openLetters)
	}
	c.open[key].add(dead, place)
}

func (c *OpenCounter) keepHistoryEntry(entry *history.Entry) (mayChangeStates bool) {
	if entry.Kind == history.Copies {
		return false
	}

	entry.User = ""
	if entry.Kind == history.Discarded {
		entry.Note = ""
	}
	c.follower.catalog.addHistoryEntry(entry)
	return true
}

func (c *OpenCounter) forEachLetter(visit func(*placedFailure)) {
	for _, letters := range c.open {
		for i := range letters.letters {
			visit(&letters.letters[i])
		}
	}
}

func (c *OpenCounter) sumCounts() []OpenCount {
	sums := map[OpenCount]OpenCount{}
	for at, letters := range c.open {
		if letters.hasChanged || letters.hasBecomeOverdue() {
			letters.recount(c.follower.catalog, c.follower.isDeleted)
		}

		key := OpenCount{Group: at.group, Topic: c.follower.catalog.schedule.sourceTopicOf(at.group, at.topic)}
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
