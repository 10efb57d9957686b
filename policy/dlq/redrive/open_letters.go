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
	letters           []openLetter
	hasChanged        bool // since the latest count
	open, unconfirmed recordCount
}

type recordCount struct {
	records int64
	oldest  time.Time
}

type openLetter struct {
	failure
	place       int32 // number of its followedPartition
	placeOffset int64
}

func (o *openLetters) add(dead *deadLetter, place int32) {
	o.hasChanged = true
	o.letters = append(o.letters, openLetter{failure: dead.failure(), place: place, placeOffset: dead.record.Offset})
}

// recount drops the dead letters that are deleted or closed, and counts the records of the others.
func (o *openLetters) recount(c *catalog, isDeleted func(*openLetter) bool) {
	letters := o.letters
	slices.SortStableFunc(letters, func(a, b openLetter) int { return cmp.Compare(a.offset, b.offset) })
	*o = openLetters{letters: letters[:0]}

	counted := newRecordIndex()
	var unconfirmed []deadLetter // at one offset
	for n, l := range letters {
		if dead := c.judge(l.failure); !isDeleted(&l) && !dead.isClosed() {
			o.letters = append(o.letters, l)
			if dead.state() == stateUnconfirmed {
				unconfirmed = append(unconfirmed, dead)
			} else {
				o.open.add(&dead, counted)
			}
		}

		if n == len(letters)-1 || letters[n+1].offset != l.offset {
			for i := range unconfirmed { // last, because a record with an open dead letter is open
				o.unconfirmed.add(&unconfirmed[i], counted)
			}
			unconfirmed = unconfirmed[:0]
			clear(counted.states)
		}
	}

	if len(o.letters) < cap(o.letters)/2 {
		o.letters = slices.Clone(o.letters)
	}
}

func (c *recordCount) add(dead *deadLetter, counted *recordIndex) {
	_, isNew := counted.add(&dead.source)
	if isNew {
		c.records++
	}
	if isNew || dead.state() == stateOpen {
		c.oldest = earlier(c.oldest, dead.Time)
	}
}

// earlier takes a zero a for no time.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || b.Before(a) {
		return b
	}
	return a
}
