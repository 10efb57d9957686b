package redrive

import (
	"cmp"
	"context"
	"hash/maphash"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// LetterIndexOptions says which dead letters a LetterIndex follows.
type LetterIndexOptions struct {
	Client     []kgo.Opt
	IsDLQTopic func(topic string) bool
	// ExpectedTopics has names for which LetterView.Denied tells whether the brokers hide them.
	ExpectedTopics []string
	// ConfiguredLimit decides about uncertain dead letters if the brokers do not tell a group's limit. It may be nil.
	ConfiguredLimit ConfiguredLimit
	// IdleTimeout is how long Refresh waits for the brokers while nothing arrives. 0 means no limit.
	IdleTimeout time.Duration
}

// LetterIndex knows the place, the cause and the state of each dead letter of a cluster, in about 100 bytes. It keeps no
// payload, and reads those from the brokers when they are needed. Refresh makes a LetterView, which never changes, so
// its readers wait for nothing. Only one goroutine may call Refresh. The caller must call Close.
type LetterIndex struct {
	options     LetterIndexOptions
	view        atomic.Pointer[LetterView]
	lettersRead atomic.Int64

	// turn has a value while somebody uses the fields below. Unlike a mutex, a request can stop waiting for it.
	turn      chan struct{}
	follower  *topicFollower
	inspector Inspector // has the catalog of the follower
	letters   letterLog
	numbers   [][]uint32 // by followed partition: its dead letters, by offset
	causes    causeTable
}

// indexEntry is a dead letter in a LetterIndex. It never changes.
type indexEntry struct {
	placedFailure
	job         uint64 // a hash of its group and its job's first record; 0: the job has no rounds
	cause       uint32 // in causeTable.causes
	rounds      uint16
	payloadRank uint8
	isPresumed  bool // a killed proxy has not seen how its delivery ended
}

// chunkLetters keeps the log from being copied as it grows.
const chunkLetters = 4096

// letterLog has the dead letters by their number, which is the order in which they were read.
type letterLog struct {
	chunks []*[chunkLetters]indexEntry // nil: all its dead letters are deleted
	count  uint32
}

// at returns nil if the dead letter is forgotten.
func (l *letterLog) at(number uint32) *indexEntry {
	if chunk := l.chunks[number/chunkLetters]; chunk != nil {
		return &chunk[number%chunkLetters]
	}
	return nil
}

func (l *letterLog) add(entry indexEntry) (number uint32) {
	number = l.count
	if number%chunkLetters == 0 {
		l.chunks = append(l.chunks, new([chunkLetters]indexEntry))
	}
	*l.at(number) = entry
	l.count++
	return number
}

// NewLetterIndex returns an empty index. It does not connect yet.
func NewLetterIndex(o LetterIndexOptions) (*LetterIndex, error) {
	x := &LetterIndex{options: o, turn: make(chan struct{}, 1)}
	x.inspector = Inspector{catalog: *newEmptyCatalog(o.ConfiguredLimit), knowsHistory: true}
	x.inspector.discardedAt = map[discardHash]int64{}
	x.forgetReplays()

	follower, err := newTopicFollower(o.Client, o.IsDLQTopic, &x.inspector.catalog, x)
	if err != nil {
		return nil, err
	}
	follower.idleTimeout = o.IdleTimeout
	x.follower = follower
	return x, nil
}

// Close closes the connections.
func (x *LetterIndex) Close() { x.follower.client.Close() }

// View returns the result of the latest Refresh that has succeeded, or nil.
func (x *LetterIndex) View() *LetterView { return x.view.Load() }

// LettersRead returns how many dead letters were read so far, also by a Refresh that still runs.
func (x *LetterIndex) LettersRead() int64 { return x.lettersRead.Load() }

func (x *LetterIndex) takeTurn(ctx context.Context) error {
	select {
	case x.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (x *LetterIndex) endTurn() { <-x.turn }

func (x *LetterIndex) awaitTurn() { x.turn <- struct{}{} }

// Refresh reads what is new, and makes the next View. After an error, the last one stays.
func (x *LetterIndex) Refresh(ctx context.Context) error {
	if err := x.takeTurn(ctx); err != nil {
		return err
	}
	defer x.endTurn()

	startedAt := time.Now()
	if x.follower.restartHistoryIfGrown() {
		x.forgetReplays()
	}
	read, err := x.follower.readNew(ctx, x.options.ExpectedTopics)
	if err != nil {
		return err
	}
	if read.isCut {
		return errIdle
	}

	var next LetterView
	last := x.View()
	if x.follower.takeChange() || last == nil || last.Seen != x.letters.count || startedAt.After(last.validUntil) {
		x.forgetDeletedLetters()
		next = x.buildView(startedAt)
	} else {
		next = *last
	}
	next.ReadAt = startedAt
	next.Topics = read.topics
	next.Denied = read.denied
	x.view.Store(&next)
	return nil
}

func (x *LetterIndex) forgetReplays() {
	x.inspector.catalog.trackReplays()
	x.inspector.copies = copyIndex{}
}

// forgetDeletedLetters changes no memory that a view shares.
func (x *LetterIndex) forgetDeletedLetters() {
	isChunkUsed := make([]bool, len(x.letters.chunks))
	for place, numbers := range x.numbers {
		first, _ := searchByOffset(&x.letters, numbers, x.follower.starts[place])
		x.numbers[place] = numbers[first:]
		for _, number := range x.numbers[place] {
			isChunkUsed[number/chunkLetters] = true
		}
	}

	x.letters.chunks = slices.Clone(x.letters.chunks)
	for chunk := range x.letters.count / chunkLetters { // but for the one that is not full
		if !isChunkUsed[chunk] {
			x.letters.chunks[chunk] = nil
		}
	}
}

// searchByOffset finds an offset among the dead letters of one partition.
func searchByOffset(letters *letterLog, numbers []uint32, offset int64) (index int, found bool) {
	return slices.BinarySearchFunc(numbers, offset, func(number uint32, offset int64) int {
		return cmp.Compare(letters.at(number).placeOffset, offset)
	})
}

func (x *LetterIndex) selectsGroup(string) bool { return true }

func (x *LetterIndex) keepLetter(dead *deadLetter, place int32) {
	jobTopic := dead.JobTopic()
	if dead.isFromOtherWriter {
		jobTopic = x.inspector.catalog.schedule.sourceTopicOf(dead.Group, dead.Topic)
	}
	entry := indexEntry{
		placedFailure: newPlacedFailure(dead, place),
		cause:         x.causes.numberOf(dead, jobTopic),
		rounds:        uint16(min(dead.Rounds, 1<<16-1)),
		payloadRank:   dead.payloadRank,
		isPresumed:    dead.Cause == letter.CauseEndNotLogged,
	}
	if !dead.Due.IsZero() || dead.Job != "" {
		entry.job = hashJob(dead.Group, dead.Job, letter.Place{Topic: dead.Topic, Partition: dead.Partition, Offset: dead.Offset})
	}

	for int(place) >= len(x.numbers) {
		x.numbers = append(x.numbers, nil)
	}
	x.numbers[place] = append(x.numbers[place], x.letters.add(entry))
	x.lettersRead.Add(1)
}

// hashJob takes Retry.Job, which is empty for the job's first record.
func hashJob(group, job string, record letter.Place) uint64 {
	return maphash.Comparable(idSeed, [2]string{group, cmp.Or(job, record.String())})
}

func (x *LetterIndex) keepHistoryEntry(entry *history.Entry) (mayChangeStates bool) {
	x.inspector.addHistoryEntry(entry)
	x.inspector.indexNewCopies()
	return entry.Kind != history.Copies && entry.Kind != history.ClosedUntil
}

func (x *LetterIndex) forEachLetter(visit func(*placedFailure)) {
	for _, numbers := range x.numbers {
		for _, number := range numbers {
			visit(&x.letters.at(number).placedFailure)
		}
	}
}

// causeKey has what the dead letters of a Cause share.
type causeKey struct {
	group, topic, reason, template string
	isMixed                        bool
}

// causeTable numbers the causes. The zero value is empty.
type causeTable struct {
	causes    []causeKey
	numbers   map[causeKey]uint32
	templates templateCache
}

// numberOf makes a new cause less exact once there are many, because a writer of dead letters can make up any number.
func (t *causeTable) numberOf(dead *deadLetter, topic string) uint32 {
	key := causeKey{group: dead.Group, topic: topic, reason: string(dead.Reason), template: t.templates.templateOf(dead.Message)}
	number, isKnown := t.numbers[key]
	if !isKnown && len(t.causes) >= maxRows {
		key = causeKey{group: key.group, topic: key.topic, isMixed: true}
		number, isKnown = t.numbers[key]
	}
	if !isKnown && len(t.causes) >= 2*maxRows {
		key = causeKey{isMixed: true}
		number, isKnown = t.numbers[key]
	}
	if isKnown {
		return number
	}

	key.group = strings.Clone(key.group)
	key.topic = strings.Clone(key.topic)
	key.reason = strings.Clone(key.reason)
	if t.numbers == nil {
		t.numbers = map[causeKey]uint32{}
	}
	number = uint32(len(t.causes))
	t.numbers[key] = number
	t.causes = append(t.causes, key)
	return number
}
