package stream

import (
	"bytes"
	"sync"
	"sync/atomic"
)

// recentLines keeps the latest lines of the log in memory for followers. Followers never delay the writer. A follower
// that is too slow misses lines.
type recentLines struct {
	size      uint64       // the most bytes to keep
	followers atomic.Int32 // number of followers; without sinks, lines are written only if there are followers

	mu    sync.Mutex
	ring  []byte        // the byte at position p is at index p modulo size
	end   uint64        // position after the last line
	lines uint64        // number of all lines written
	more  chan struct{} // closed when there are new lines; nil: no follower waits
	ended bool          // the log has ended
}

// hasFollowers reports whether there are followers.
func (r *recentLines) hasFollowers() bool { return r.followers.Load() > 0 }

// appendLines stores whole lines.
func (r *recentLines) appendLines(p []byte, lines uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ring == nil {
		r.ring = r.allocateRing()
	}
	r.lines += lines
	for len(p) > 0 {
		n := copy(r.ring[r.end%r.size:], p)
		r.end += uint64(n)
		p = p[n:]
	}
}

// notifyFollowers tells the followers that there are new lines.
func (r *recentLines) notifyFollowers() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.wakeFollowersLocked()
}

// wakeFollowersLocked wakes the waiting followers. The caller holds r.mu.
func (r *recentLines) wakeFollowersLocked() {
	if r.more != nil {
		close(r.more)
		r.more = nil
	}
}

func (r *recentLines) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ended = true
	r.wakeFollowersLocked()
}

// Follower reads the latest lines of the log, then new ones as they come. Only one goroutine may use it.
type Follower struct {
	source   *recentLines
	position uint64 // position of the next line
	lines    uint64 // number of lines before that position
	buf      []byte
}

// Follow returns a Follower that begins with the oldest line still in memory. The caller must call Close.
func (s *Stream) Follow() *Follower {
	s.recent.followers.Add(1)
	f := &Follower{source: s.recent}
	s.recent.mu.Lock()
	defer s.recent.mu.Unlock()
	f.skipOverwrittenLines()
	return f
}

// Close ends the Follower.
func (f *Follower) Close() { f.source.followers.Add(-1) }

// Next returns whole lines, which are valid until the next call, and how many lines were missed before them. If there
// are no new lines, it returns a channel that is closed when there may be some. If that channel is nil, too, the log
// has ended.
func (f *Follower) Next() (lines []byte, missed uint64, more <-chan struct{}) {
	const maxBytes = 64 << 10 // longer than any line
	r := f.source

	r.mu.Lock()
	defer r.mu.Unlock()

	missed = f.skipOverwrittenLines()
	f.buf = f.buf[:0]
	for n := min(r.end-f.position, maxBytes); n > 0; {
		from := (f.position + uint64(len(f.buf))) % r.size
		part := r.ring[from:min(from+n, r.size)]
		f.buf = append(f.buf, part...)
		n -= uint64(len(part))
	}

	f.buf = f.buf[:bytes.LastIndexByte(f.buf, '\n')+1]
	f.position += uint64(len(f.buf))
	f.lines += uint64(bytes.Count(f.buf, []byte{'\n'}))

	if len(f.buf) == 0 && !r.ended {
		if r.more == nil {
			r.more = make(chan struct{})
		}
		more = r.more
	}
	return f.buf, missed, more
}

// skipOverwrittenLines moves on to the oldest whole line in memory if the next line is already gone. It returns how
// many lines were missed. The caller holds r.mu.
func (f *Follower) skipOverwrittenLines() (missed uint64) {
	r := f.source
	if r.end-f.position <= r.size {
		return 0
	}

	f.position = r.end - r.size
	for r.ring[f.position%r.size] != '\n' {
		f.position++
	}

	f.position++
	oldest := r.end % r.size
	left := uint64(bytes.Count(r.ring[oldest:], []byte{'\n'}) + bytes.Count(r.ring[:oldest], []byte{'\n'}) - 1)
	missed = r.lines - left - f.lines
	f.lines = r.lines - left
	return missed
}
