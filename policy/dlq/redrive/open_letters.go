package redrive

import (
	"cmp"
	"slices"
	"time"
)

// partsPerPartition keeps slices small, because growing one takes twice its memory for a moment.
const partsPerPartition = 8

// groupPartition is a part of a source partition in one group. The group is empty for dead letters that name none.
type groupPartition struct {
	group string
	topicPartition
	part int64 // the remainder of the offsets
}

// openLetters has the dead letters of a groupPartition that were not closed at the latest count.
type openLetters struct {
	letters           []placedFailure
	hasChanged        bool // since the latest count
	open, unconfirmed recordCount
	scheduled         recordCount // its oldest is the next due time
	awaitingGroup     int64
}

type recordCount struct {
	records int64
	oldest  time.Time
}

func (o *openLetters) add(dead *deadLetter, place int32) {
	o.hasChanged = true
	o.letters = append(o.letters, newPlacedFailure(dead, place))
}

// hasBecomeOverdue reports whether time alone has opened a dead letter since the latest count.
func (o *openLetters) hasBecomeOverdue() bool {
	return o.scheduled.records > 0 && time.Since(o.scheduled.oldest) > maxOverdue
}

// recount drops the dead letters that are deleted or closed, and counts the records of the others.
func (o *openLetters) recount(c *catalog, isDeleted func(*placedFailure) bool) {
	letters := o.letters
	slices.SortStableFunc(letters, func(a, b placedFailure) int { return cmp.Compare(a.offset, b.offset) })
	*o = openLetters{letters: letters[:0]}

	counted := newRecordIndex()
	var atOffset []deadLetter
	for n, l := range letters {
		switch dead := c.judge(l.failure); {
		case !isDeleted(&l) && !dead.isClosed():
			o.letters = append(o.letters, l)
			atOffset = append(atOffset, dead)
		case dead.isClosed() && l.isInScheduledTopic:
			c.schedule.forget(&dead)
		}

		if n == len(letters)-1 || letters[n+1].offset != l.offset {
			o.countRecords(atOffset, counted)
			atOffset = atOffset[:0]
			clear(counted.states)
		}
	}

	if len(o.letters) < cap(o.letters)/2 {
		o.letters = slices.Clone(o.letters)
	}
}

// countRecords counts each record by its most urgent dead letter.
func (o *openLetters) countRecords(letters []deadLetter, counted *recordIndex) {
	for _, state := range []string{stateOpen, stateScheduled, stateUnconfirmed} {
		for i := range letters {
			if dead := &letters[i]; dead.state() == state {
				_, isNew := counted.add(&dead.source)
				o.countLetter(dead, isNew)
			}
		}
	}
}

func (o *openLetters) countLetter(dead *deadLetter, isNewRecord bool) {
	switch state := dead.state(); {
	case state == stateOpen && !isNewRecord:
		o.open.oldest = earlier(o.open.oldest, dead.openSince())
	case !isNewRecord:
	case state == stateScheduled:
		o.scheduled.add(dead.round.due())
	case state == stateUnconfirmed:
		o.unconfirmed.add(dead.Time)
	case dead.obstacle.awaitsGroup:
		o.open.add(dead.openSince())
		o.awaitingGroup++
	default:
		o.open.add(dead.openSince())
	}
}

func (c *recordCount) add(at time.Time) {
	c.records++
	c.oldest = earlier(c.oldest, at)
}

// earlier takes a zero a for no time.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || b.Before(a) {
		return b
	}
	return a
}
