package redrive

import (
	"hash/maphash"
	"slices"
)

// idCounter counts different ids. It keeps hashes in a list, because a map of millions misses the CPU's cache with each.
// A collision makes the count one too low. The zero value is empty.
type idCounter struct {
	hashes  []uint64
	removed map[uint64]bool // of hashes
	empty   int             // each empty id counts
}

func (c *idCounter) add(id string) {
	if id == "" {
		c.empty++
		return
	}

	hash := maphash.String(idSeed, id)
	c.hashes = append(c.hashes, hash)
	delete(c.removed, hash)
}

// remove takes back an id that was added.
func (c *idCounter) remove(id string) {
	if c.removed == nil {
		c.removed = map[uint64]bool{}
	}
	c.removed[maphash.String(idSeed, id)] = true
}

func (c *idCounter) count() int {
	slices.Sort(c.hashes)
	c.hashes = slices.Compact(c.hashes)
	return len(c.hashes) - len(c.removed) + c.empty
}
