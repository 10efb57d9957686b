package journal

import (
	"slices"
)

// fifo is a queue of entries.
type fifo struct {
	entries []*Entry
	start   int
}

func (f *fifo) len() int     { return len(f.entries) - f.start }
func (f *fifo) peek() *Entry { return f.entries[f.start] }

func (f *fifo) push(e *Entry) {
	if f.start > f.len() && len(f.entries) == cap(f.entries) {
		f.entries = slices.Delete(f.entries, 0, f.start)
		f.start = 0
	}
	f.entries = append(f.entries, e)
}

func (f *fifo) pop() *Entry {
	e := f.entries[f.start]
	f.entries[f.start] = nil
	f.start++
	return e
}
