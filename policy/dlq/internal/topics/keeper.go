package topics

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/auditformat/proxystatus"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/util/contexts"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/notices"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/produce"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/tasks"
)

const (
	maxTrackedTopics = 1024

	// lookupMaxAge lets the dead letters of a request share the response that their topic is missing or denied.
	lookupMaxAge     = 250 * time.Millisecond
	lookupRetryDelay = 250 * time.Millisecond
)

// KeeperOptions configure a Keeper.
type KeeperOptions struct {
	Config
	Bootstrap string             // for the commands in messages
	Client    func() *kgo.Client // its result is not kept
	// IsLastChance reports whether a dead letter that is not written now is lost. A compacted topic then takes it, and
	// a refused creation is tried once more.
	IsLastChance func() bool
	// OnRepair is called when a topic that was missing or compacted takes dead letters. It must not block.
	OnRepair func()

	Tasks   *tasks.Group
	Log     notices.Log
	Notices *notices.Limiter
	Now     func() time.Time
}

// Keeper decides which topics of one cluster take dead letters. It creates missing topics, and reports bad settings.
// It sends no request before it is asked about a topic.
type Keeper struct {
	options KeeperOptions

	mu     sync.Mutex // also guards the fields of each topic
	topics *lru.Cache[string, *topic]
}

var _ produce.Topics = (*Keeper)(nil)

// topic is what a Keeper knows of one topic.
type topic struct {
	name     string
	lookup   *lookup   // the latest; nil: none yet, or its result is out of date
	neededAt time.Time // when its latest dead letter came

	refusedCreation *refusedCreation // may be nil

	problem          *proxystatus.TopicProblem // in the settings that were read last; may be nil
	settingsReadAt   time.Time                 // when the latest read has ended, even in a failure
	settingsDueAt    time.Time
	isReadInProgress bool
	isWatched        bool
}

func (t *topic) isCompacted() bool {
	return t.problem != nil && t.problem.Kind == proxystatus.TopicCompacted
}

// NewKeeper returns a Keeper. Its goroutines end with o.Tasks.
func NewKeeper(o KeeperOptions) *Keeper {
	k := &Keeper{options: o}
	k.topics, _ = lru.New[string, *topic](maxTrackedTopics) // fails only for sizes below 1
	return k
}

// Admit implements produce.Topics. Only the first dead letters of a topic wait for brokers. The error is a
// *produce.NotMadeError if the topic could not be created, and wraps produce.ErrCompacted if it is compacted.
func (k *Keeper) Admit(ctx context.Context, name string) error {
	for {
		t, l := k.noteDeadLetter(name)
		if !awaitClosed(ctx, l.finished) {
			return ctx.Err()
		}

		if l.err == nil {
			if err := l.awaitSettings(ctx); err != nil {
				return err
			}
			return k.refuseIfCompacted(t)
		}
		if !isOutage(l.err) {
			return l.err
		}

		// A producer would keep trying too. It must not get the dead letter yet, because it would write it before the
		// settings are known.
		if err := contexts.Sleep(ctx, lookupRetryDelay); err != nil {
			return err
		}
	}
}

// isOutage reports whether a lookup has failed for a reason that may be gone in a moment.
func isOutage(err error) bool {
	if code, ok := errors.AsType[*kerr.Error](err); ok {
		return code.Retriable && code != kerr.UnknownTopicOrPartition
	}
	return !kafkaclient.IsLoginError(err) && !errors.Is(err, kgo.ErrClientClosed)
}

// noteDeadLetter starts the requests that are due for a topic, and returns the lookup that decides about it.
func (k *Keeper) noteDeadLetter(name string) (*topic, *lookup) {
	k.mu.Lock()
	defer k.mu.Unlock()

	t := k.topicLocked(name)
	t.neededAt = k.options.Now()
	switch {
	case t.lookup == nil, t.lookup.hasFailed() && time.Since(t.lookup.finishedAt) >= lookupMaxAge:
		k.startLookupLocked(t)
	case t.lookup.hasSucceeded() && !t.neededAt.Before(t.settingsDueAt):
		k.startReadLocked(t)
	}
	return t, t.lookup
}

func (k *Keeper) topicLocked(name string) *topic {
	t, ok := k.topics.Get(name)
	if !ok {
		t = &topic{name: name}
		k.topics.Add(name, t)
	}
	return t
}

func (k *Keeper) refuseIfCompacted(t *topic) error {
	k.mu.Lock()
	defer k.mu.Unlock()

	if !t.isCompacted() || k.options.IsLastChance() {
		return nil
	}
	return fmt.Errorf("%w, so Kafka would delete dead letters (run: %s)", produce.ErrCompacted, t.problem.Command())
}

// Invalidate implements produce.Topics.
func (k *Keeper) Invalidate(name string) {
	k.mu.Lock()
	defer k.mu.Unlock()

	if t, ok := k.topics.Peek(name); ok && t.lookup.hasSucceeded() {
		t.lookup = nil
	}
}

// Inspect reads the settings of a topic in the background, unless the Keeper knows the topic. It creates nothing.
func (k *Keeper) Inspect(name string) {
	k.mu.Lock()
	defer k.mu.Unlock()

	if !k.topics.Contains(name) {
		k.startReadLocked(k.topicLocked(name))
	}
}

// Problems returns the topics that do not keep dead letters for as long as they should, in no particular order.
func (k *Keeper) Problems() (problems []proxystatus.TopicProblem) {
	k.mu.Lock()
	defer k.mu.Unlock()

	for _, t := range k.topics.Values() {
		if t.problem != nil {
			problems = append(problems, *t.problem)
		}
	}
	return problems
}

// awaitClosed returns false if ctx ends before a channel is closed.
func awaitClosed(ctx context.Context, c <-chan struct{}) bool {
	if isClosed(c) {
		return true
	}
	select {
	case <-c:
		return true
	case <-ctx.Done():
		return false
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
