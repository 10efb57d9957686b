package redrive

import (
	"slices"
	"time"
)

// A dead letter of a later round has two places: the copy that has failed, and the first record of its job. A filter
// selects it by either, but never by the topic of one and the offset of the other.

func (t filterTerm) isAboutPlace() bool {
	return t.key == "topic" || t.key == "partition" || t.key == "offset"
}

// joinPlaceTerms makes the conditions on topic, partition and offset look at both places.
func (f Filter) joinPlaceTerms() {
	placeTerms := slices.DeleteFunc(slices.Clone(f.terms), func(t filterTerm) bool { return !t.isAboutPlace() })
	matchesAll := func(dead *deadLetter, isNegated bool, now time.Time) bool {
		return !slices.ContainsFunc(placeTerms, func(t filterTerm) bool { return t.negated == isNegated && !t.match(dead, now) })
	}

	for i, t := range f.terms {
		if !t.isAboutPlace() {
			continue
		}
		f.terms[i].match = func(dead *deadLetter, now time.Time) bool {
			if dead.Job == "" && dead.SourceTopic == "" {
				return t.match(dead, now)
			}

			place := dead.JobPlace()
			job := &deadLetter{Topic: place.Topic, Partition: place.Partition, Offset: place.Offset}
			if t.negated {
				return matchesAll(dead, true, now) && matchesAll(job, true, now)
			}
			return matchesAll(dead, false, now) || matchesAll(job, false, now)
		}
	}
}
