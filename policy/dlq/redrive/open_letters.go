package redrive

import (
	"cmp"
	"slices"
	"strings"
	"time"
	"unique"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// partsPerPartition keeps slices small, because growing one takes twice its memory for a moment.
const partsPerPartition = 8

// groupPartition is a part of a source partition in one group. The group is empty for dead letters that name none.
type groupPartition struct {
	group string
	topicPartition
	part int64 // the remainder of the offsets
}

// openLetters has the dead letters of a groupPartition that were open at the latest count.
type openLetters struct {
	letters    []openLetter
	hasChanged bool // since the latest count
	records    int64
	oldest     time.Time
}

// openLetter is what decides the state of a dead letter. It is small, and has nothing of the payload but a checksum.
type openLetter struct {
	offset               int64 // in the source partition
	failedAtMs, recordMs int64 // since 1970
	topicID              unique.Handle[string]
	checksum             uint32

	place       int32 // number of its followedPartition
	placeOffset int64
}

func (o *openLetters) add(dead *deadLetter, place int32) {
	o.hasChanged = true
	o.letters = append(o.letters, openLetter{
		offset:      dead.source.Offset,
		failedAtMs:  dead.Time.UnixMilli(),
		recordMs:    dead.Timestamp.UnixMilli(),
		topicID:     unique.Make(dead.source.TopicID),
		checksum:    dead.source.Checksum,
		place:       place,
		placeOffset: dead.record.Offset,
	})
}

// cloneNames returns a key that keeps no fetch response in memory.
func (p groupPartition) cloneNames() groupPartition {
	p.group = strings.Clone(p.group)
	p.topic = strings.Clone(p.topic)
	return p
}

// recount drops the dead letters that are deleted or no longer open, and counts the records of the others.
func (o *openLetters) recount(at groupPartition, c *catalog, isDeleted func(*openLetter) bool) {
	dead := deadLetter{record: new(kgo.Record)}
	o.letters = slices.DeleteFunc(o.letters, func(l openLetter) bool {
		dead.Info = letter.Info{
			Group: at.group, Topic: at.topic, Partition: at.partition, Offset: l.offset,
			Time: time.UnixMilli(l.failedAtMs), Timestamp: time.UnixMilli(l.recordMs),
		}
		dead.source = history.Entry{
			Topic: at.topic, TopicID: l.topicID.Value(), Partition: at.partition, Offset: l.offset, Checksum: l.checksum,
		}
		c.setHistory(&dead)
		return isDeleted(&l) || dead.state() != stateOpen
	})
	if len(o.letters) < cap(o.letters)/2 {
		o.letters = slices.Clone(o.letters)
	}

	slices.SortStableFunc(o.letters, func(a, b openLetter) int { return cmp.Compare(a.offset, b.offset) })
	*o = openLetters{letters: o.letters}
	sameOffset := newRecordIndex()
	for i, l := range o.letters {
		if i == 0 || l.offset != o.letters[i-1].offset {
			clear(sameOffset.states)
		}
		if _, isNew := sameOffset.add(&history.Entry{TopicID: l.topicID.Value(), Checksum: l.checksum}); isNew {
			o.records++
		}
		o.oldest = earlier(o.oldest, time.UnixMilli(l.failedAtMs))
	}
}

// earlier takes a zero a for no time.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || b.Before(a) {
		return b
	}
	return a
}
