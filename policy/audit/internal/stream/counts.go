package stream

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
)

// Counters are the metrics of a stream.
type Counters struct {
	Written, Dropped prometheus.Counter
	HeadSeq          prometheus.Gauge
}

// Stats says where the events of a stream are.
type Stats struct {
	Written     uint64 // every sink has them
	Writing     uint64 // they wait for a sink that has not failed
	Held        uint64 // they wait for a sink that fails, or in memory for a remote one
	Dropped     uint64 // at least one sink will not get them
	HeadSeq     uint64
	MemoryBytes int64 // size of the lines that wait in memory for sinks on this machine
}

// eventCounts derives the number of written events from those that are kept and those that wait.
type eventCounts struct {
	counters Counters
	cursors  []*Cursor
	head     atomic.Uint64 // the sequencer writes it
	dropped  atomic.Uint64 // whoever loses events adds to it

	mu      sync.Mutex // the sequencer and the sinks' goroutines write the rest
	kept    uint64
	written uint64
}

// setHeadAndKept is called after the cursors have the lines.
func (c *eventCounts) setHeadAndKept(seq, kept uint64) {
	c.mu.Lock()
	c.kept = kept
	c.mu.Unlock()
	c.recomputeStats()
	c.head.Store(seq)
	c.counters.HeadSeq.Set(float64(seq))
}

// recomputeStats counts the events that no longer wait for any sink.
func (c *eventCounts) recomputeStats() (s Stats) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for _, cursor := range c.cursors {
		waiting := cursor.waitingEvents.Load()
		if cursor.failing.Load() || cursor.cfg.Remote {
			s.Held = max(s.Held, waiting)
		} else {
			s.Writing = max(s.Writing, waiting)
		}
		if !cursor.cfg.Remote {
			s.MemoryBytes += cursor.memoryBytes.Load()
		}
	}

	written := c.kept - min(c.kept, max(s.Held, s.Writing))
	if written > c.written {
		c.counters.Written.Add(float64(written - c.written))
		c.written = written
	}

	s.Written = c.written
	s.Dropped = c.dropped.Load()
	s.HeadSeq = c.head.Load()
	return s
}

// Stats returns the current counts. Any goroutine may call it.
func (s *Stream) Stats() Stats { return s.counts.recomputeStats() }

// HasBacklog reports whether lines wait in the backlog of a sink, including lines that are no events. Any goroutine may
// call it.
func (s *Stream) HasBacklog() bool {
	s.counts.mu.Lock()
	defer s.counts.mu.Unlock()
	return slices.ContainsFunc(s.counts.cursors, func(c *Cursor) bool { return c.backlogBytes.Load() > 0 })
}

// Dropped counts lost events. Any goroutine may call it.
func (s *Stream) Dropped(events uint64) {
	s.counts.dropped.Add(events)
	s.counts.counters.Dropped.Add(float64(events))
}
