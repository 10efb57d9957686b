package stream

import (
	"bytes"
	"sync"
	"sync/atomic"
)

// recent keeps the latest lines of the log in memory for followers. Followers never delay the writer. A follower that
// is too slow misses lines.
type recent struct {
	size    uint64       // the most bytes to keep
	readers atomic.Int32 // number of followers; without sinks, lines are written only if there are followers

	mu    sync.Mutex
	ring  []byte        // the byte at position p is at index p modulo size
	end   uint64        // position after the last line
	lines uint64        // number of all lines written
	more  chan struct{} // closed when there are new lines; nil: no follower waits
	over  bool          // the log has ended
}

// followed reports whether there are followers.
func (r *recent) followed() bool { return r.readers.Load() > 0 }

// write stores whole lines.
func (r *recent) write(p []byte, lines uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ring == nil {
		r.ring = r.allocate()
	}
	r.lines += lines
	for len(p) > 0 {
		n := copy(r.ring[r.end%r.size:], p)
		r.end += uint64(n)
		p = p[n:]
	}
}

// notify tells the followers that there are new lines.
func (r *recent) notify() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.wake()
}

// wake wakes the waiting followers. The caller holds r.mu.
func (r *recent) wake() {
	if r.more != nil {
		close(r.more)
		r.more = nil
	}
}

func (r *recent) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.over = true
	r.wake()
}

// Follower reads the latest lines of the log, then new ones as they come. Only one goroutine may use it.
type Follower struct {
	of    *recent
	at    uint64 // position of the next line
	lines uint64 // number of lines before that position
	buf   []byte
}

// Follow returns a Follower that begins with the oldest line still in memory. The caller must call Close.
func (s *Stream) Follow() *Follower {
	s.recent.readers.Add(1)
	f := &Follower{of: s.recent}
	s.recent.mu.Lock()
	defer s.recent.mu.Unlock()
	f.catchUp()
	return f
}

// Close ends the Follower.
func (f *Follower) Close() { f.of.readers.Add(-1) }

// Next returns whole lines, which are valid until the next call, and how many lines were missed before them. If there
// are no new lines, it returns a channel that is closed when there may be some. If that channel is nil, too, the log
// has ended.
func (f *Follower) Next() (lines []byte, missed uint64, more <-chan struct{}) {
	const most = 64 << 10 // longer than any line
	r := f.of
	r.mu.Lock()
	defer r.mu.Unlock()
	missed = f.catchUp()
	f.buf = f.buf[:0]
	for n := min(r.end-f.at, most); n > 0; {
		from := (f.at + uint64(len(f.buf))) % r.size
		part := r.ring[from:min(from+n, r.size)]
		f.buf = append(f.buf, part...)
		n -= uint64(len(part))
	}
	f.buf = f.buf[:bytes.LastIndexByte(f.buf, '\n')+1]
	f.at += uint64(len(f.buf))
	f.lines += uint64(bytes.Count(f.buf, []byte{'\n'}))
	if len(f.buf) == 0 && !r.over {
		if r.more == nil {
			r.more = make(chan struct{})
		}
		more = r.more
	}
	return f.buf, missed, more
}

// catchUp moves on to the oldest whole line in memory if the next line is already gone. It returns how many lines were
// missed. The caller holds r.mu.
func (f *Follower) catchUp() (missed uint64) {
	r := f.of
	if r.end-f.at <= r.size {
		return 0
	}
	f.at = r.end - r.size
	for r.ring[f.at%r.size] != '\n' {
		f.at++
	}
	f.at++
	oldest := r.end % r.size
	left := uint64(bytes.Count(r.ring[oldest:], []byte{'\n'}) + bytes.Count(r.ring[:oldest], []byte{'\n'}) - 1)
	missed = r.lines - left - f.lines
	f.lines = r.lines - left
	return missed
}
