package sink

import (
	"bytes"
	"errors"
	"time"
)

// ErrBusy means that a write is still going on. The next Write reports its result.
var ErrBusy = errors.New("the sink is too slow")

// chunkSize limits the copy that one write needs.
const chunkSize = 256 << 10

type timed struct {
	Sink
	timeout time.Duration
	budget  time.Duration // how long the caller may still wait
	left    time.Time     // when the last Write returned
	chunk   []byte        // what is being written; empty: nothing
	done    chan result
}

type result struct {
	n   int
	err error
}

// WithTimeout returns a sink whose Write waits at most for timeout, and in the long run for half of the time. After
// ErrBusy, the caller must try again before it calls Reopen or Tail.
func WithTimeout(s Sink, timeout time.Duration) Sink {
	return &timed{Sink: s, timeout: timeout, left: time.Now(), budget: timeout, done: make(chan result, 1)}
}

func (s *timed) Write(p []byte) (n int, err error) {
	deadline := time.Now().Add(min(s.budget+time.Since(s.left), s.timeout))
	timer := time.NewTimer(time.Until(deadline))
	defer timer.Stop()
	for n < len(p) && err == nil {
		if len(s.chunk) == 0 {
			s.begin(p[n:])
		}
		select {
		case r := <-s.done:
			n, err, s.chunk = n+r.n, r.err, s.chunk[:0]
		case <-timer.C:
			err = ErrBusy
		}
	}
	s.left, s.budget = time.Now(), max(time.Until(deadline), 0)
	return n, err
}

func (s *timed) begin(p []byte) {
	if len(p) > chunkSize {
		p = p[:chunkSize+bytes.IndexByte(p[chunkSize:], '\n')+1]
	}
	s.chunk = append(s.chunk, p...)
	go func(chunk []byte) {
		n, err := s.Sink.Write(chunk)
		if err == nil {
			n = len(chunk)
		}
		s.done <- result{n, err}
	}(s.chunk)
}
