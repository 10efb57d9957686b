package serde

import (
	"cmp"
	"crypto/sha256"
	"slices"
)

// maxComparisons bounds the search for similar items. Beyond it, changed items are paired only by their index.
const maxComparisons = 1 << 18

// pairItems returns, for each edited item, the index of the shown item that it came from, or -1 if it is new. So what
// the JSON does not show, such as unknown Protobuf fields, follows an item when others are added, removed or moved.
func pairItems(shown, edited []*node) []int {
	p := pairing{
		shown:   shown,
		edited:  edited,
		origins: slices.Repeat([]int{-1}, len(edited)),
		isTaken: make([]bool, len(shown)),
	}

	p.pairByIndex(true)
	p.pairEqual()
	p.pairSimilar()
	p.pairByIndex(false)
	return p.origins
}

type pairing struct {
	shown, edited []*node
	origins       []int
	isTaken       []bool
}

// pair does nothing if one of the items has a partner.
func (p *pairing) pair(shownIndex, editedIndex int) {
	if !p.isTaken[shownIndex] && p.origins[editedIndex] < 0 {
		p.isTaken[shownIndex] = true
		p.origins[editedIndex] = shownIndex
	}
}

func (p *pairing) pairByIndex(onlyEqual bool) {
	if len(p.shown) != len(p.edited) {
		return
	}
	for i, item := range p.edited {
		if !onlyEqual || item.equals(p.shown[i]) {
			p.pair(i, i)
		}
	}
}

func (p *pairing) pairEqual() {
	free := map[[sha256.Size]byte][]int{}
	for i, item := range p.shown {
		if !p.isTaken[i] {
			free[item.digest] = append(free[item.digest], i)
		}
	}

	for i, item := range p.edited {
		if indexes := free[item.digest]; p.origins[i] < 0 && len(indexes) > 0 {
			p.pair(indexes[0], i)
			free[item.digest] = indexes[1:]
		}
	}
}

func (p *pairing) pairSimilar() {
	type candidate struct{ shownIndex, editedIndex, similarity, distance int }

	var free []int
	for i, isTaken := range p.isTaken {
		if !isTaken {
			free = append(free, i)
		}
	}

	var candidates []candidate
	comparisons := 0
	for editedIndex, item := range p.edited {
		if p.origins[editedIndex] >= 0 {
			continue
		}

		comparisons += len(free) * (1 + len(item.children))
		if comparisons > maxComparisons {
			return
		}
		for _, shownIndex := range free {
			c := candidate{shownIndex: shownIndex, editedIndex: editedIndex}
			c.similarity = countEqualLeaves(p.shown[shownIndex], item)
			c.distance = max(shownIndex-editedIndex, editedIndex-shownIndex)
			if c.similarity > 0 {
				candidates = append(candidates, c)
			}
		}
	}

	slices.SortStableFunc(candidates, func(a, b candidate) int {
		return cmp.Or(b.similarity-a.similarity, a.distance-b.distance)
	})
	for _, c := range candidates {
		p.pair(c.shownIndex, c.editedIndex)
	}
}

// countEqualLeaves counts the equal members of two objects and of the objects in them.
func countEqualLeaves(shown, edited *node) int {
	if shown == nil {
		return 0
	}
	if shown.equals(edited) && len(edited.members) == 0 {
		return 1
	}

	count := 0
	for name, member := range edited.members {
		count += countEqualLeaves(shown.member(name), member)
	}
	return count
}

// itemAt returns nil for the index -1 of pairItems.
func itemAt(items []*node, index int) *node {
	if index < 0 {
		return nil
	}
	return items[index]
}

// membersInShownOrder returns the members of an edited object in their original order, and then the new ones.
func membersInShownOrder(shown, edited *node) []*node {
	var members []*node
	if shown != nil && shown.members != nil {
		for _, member := range shown.children {
			if kept := edited.member(member.name); kept != nil {
				members = append(members, kept)
			}
		}
	}

	for _, member := range edited.children {
		if shown.member(member.name) == nil {
			members = append(members, member)
		}
	}
	return members
}
