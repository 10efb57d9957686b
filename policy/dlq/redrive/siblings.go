package redrive

import (
	"hash/maphash"
	"slices"
	"strings"
	"time"
)

// One failure can have several dead letters, as when the broker writes one too. These siblings differ in their message,
// and some lack the key or the headers. Users mean the failure, so a filter judges siblings together.

// siblingHash is equal for the dead letters of one record in one group, whichever tool wrote them.
func (dead *deadLetter) siblingHash() uint64 {
	return hashSiblings(dead.Group, dead.source.Topic, dead.source.Partition, dead.source.Offset)
}

func (f *failure) siblingHash() uint64 {
	origin := f.origin.Value()
	return hashSiblings(origin.group, origin.topic, origin.partition, f.offset)
}

func hashSiblings(group, topic string, partition int32, offset int64) uint64 {
	return maphash.Comparable(idSeed, struct {
		group, topic string
		partition    int32
		offset       int64
	}{group, topic, partition, offset})
}

// describesFailure reports whether a condition is about what only ackproxy's dead letter may say.
func (t filterTerm) describesFailure() bool {
	return slices.Contains([]string{"message", "template", "reason", "member", "client-id", "principal"}, t.key)
}

// excludesSiblings reports whether a dead letter has a value that the filter excludes, and its siblings may lack.
func (f Filter) excludesSiblings(dead *deadLetter) bool {
	return slices.ContainsFunc(f.terms, func(t filterTerm) bool {
		isKnown := t.describesFailure() || (strings.HasPrefix(t.key, headerPrefix) && !dead.lacksField(t.key))
		return t.negated && isKnown && !t.match(dead, time.Time{})
	})
}

// mayFollowSibling reports whether a dead letter meets all conditions for which it has the same facts as its siblings.
func (f Filter) mayFollowSibling(dead *deadLetter, now time.Time) bool {
	return !slices.ContainsFunc(f.terms, func(t filterTerm) bool {
		isUnknown := (t.needsPayload() && dead.lacksField(t.key)) || (t.describesFailure() && dead.ID == "")
		return !isUnknown && !t.match(dead, now)
	})
}

// exclusions has the failures that a filter excludes. The zero value has none.
type exclusions struct {
	filter   Filter
	siblings map[uint64]bool
}

func newExclusions(filter Filter) exclusions {
	return exclusions{filter: filter, siblings: map[uint64]bool{}}
}

func (e exclusions) addLetter(dead *deadLetter) {
	if e.filter.excludesSiblings(dead) {
		e.siblings[dead.siblingHash()] = true
	}
}

func (e exclusions) covers(dead *deadLetter) bool {
	return len(e.siblings) > 0 && e.siblings[dead.siblingHash()]
}

// siblingMatches lets a purge choose the dead letters that a filter cannot check by their siblings.
type siblingMatches struct {
	hasMatched map[uint64]bool // by siblingHash, if the filter could check some dead letter
	followers  []follower
}

// follower is a dead letter that the filter has not matched, but that may have a sibling that it has.
type follower struct {
	partition   *purgePartition
	index       int // in purgePartition.records
	hash        uint64
	lacksFields bool // it may match for all that it says itself
}

// addToSiblings takes the dead letter that was last added to a partition.
func (p *purger) addToSiblings(partition *purgePartition, dead *deadLetter) {
	if len(p.onLetter.terms) == 0 {
		return
	}

	index := len(partition.records) - 1
	matches := partition.records[index].matches
	hash := dead.siblingHash()
	lacksFields := !matches && p.onLetter.mayMatchWithPayload(dead, p.now)
	if !lacksFields {
		p.siblings.hasMatched[hash] = p.siblings.hasMatched[hash] || matches
	}
	if !matches && p.onLetter.mayFollowSibling(dead, p.now) {
		p.siblings.followers = append(p.siblings.followers,
			follower{partition: partition, index: index, hash: hash, lacksFields: lacksFields})
	}
}

// followSiblings also counts the dead letters that no sibling decides about.
func (p *purger) followSiblings() {
	for _, f := range p.siblings.followers {
		hasMatched, isChecked := p.siblings.hasMatched[f.hash]
		f.partition.records[f.index].matches = hasMatched
		if f.lacksFields && !isChecked {
			p.unchecked++
		}
	}
	p.siblings = siblingMatches{}
}
