package kafkalog

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/audittopic"
)

// Silent is a proxy that has neither stopped nor sent a heartbeat lately. It has died with its journal, or it cannot
// reach the topic. Either way, its last lines are missing.
type Silent struct {
	Stream string
	Groups []string  // empty: any
	Heard  time.Time // the latest sign of life that the search has read, by the brokers' clock
}

// stream is what a search knows about one run of a proxy.
type stream struct {
	last        time.Time
	groups      []string
	ended       bool // it has stopped, or the next run has sent its journal
	inPartition bool
	nearRecord  bool // one of its spans has the record
}

func (s *stream) heard(at time.Time) { s.last = later(s.last, at) }

func (s *search) stream(id string) *stream {
	if s.streams[id] == nil {
		s.streams[id] = new(stream)
	}
	return s.streams[id]
}

// control has the members of a control line that end a stream.
type control struct {
	Kind     string
	Previous []struct{ Sink, Stream string }
}

func (s *search) noteEnds(id string, c control) {
	if c.Kind == "stop" {
		s.stream(id).ended = true
	}
	for _, p := range c.Previous {
		if p.Sink == "kafka:"+s.topic.Name {
			s.stream(p.Stream).ended = true
		}
	}
}

// findSilent finds the proxies that were alive at the record's last line or later, and are silent now.
func (s *search) findSilent(ctx context.Context) error {
	if s.index == nil {
		return nil
	}
	var lastLine time.Time
	for _, c := range s.lines {
		if c.topicID != "" {
			lastLine = later(lastLine, c.stored)
		}
	}
	const window = audittopic.SilentAfter
	now, err := s.brokerTime(ctx)
	if err == nil {
		err = s.readHeartbeats(ctx, now.Add(-window), now.Add(window))
	}
	if err == nil && !lastLine.IsZero() {
		err = s.readHeartbeats(ctx, lastLine.Add(-window), lastLine.Add(window))
	}
	s.found.End = now
	for _, id := range slices.Sorted(maps.Keys(s.streams)) {
		p := s.streams[id]
		concerned := p.inPartition || now.Sub(p.last) < time.Hour // a new pod may have died with its first lines about the partition
		if !lastLine.IsZero() {
			concerned = p.nearRecord || p.last.After(lastLine.Add(-window))
		}
		if concerned && !p.ended && !p.last.IsZero() && now.Sub(p.last) > window {
			s.found.Silent = append(s.found.Silent, Silent{id, p.groups, p.last})
		}
	}
	return err
}

// brokerTime returns the time of the newest heartbeat. The asker's clock counts only if all proxies seem silent.
func (s *search) brokerTime(ctx context.Context) (time.Time, error) {
	p := audittopic.HeartbeatPartition(s.index.partitions())
	r, err := s.topic.cursor(s.index, p, s.index.end[p]-1, s.index.end[p]).peek(ctx)
	if r != nil && s.found.End.Sub(r.Timestamp) < audittopic.SilentAfter {
		return r.Timestamp, nil
	}
	return s.found.End, err
}

func (s *search) readHeartbeats(ctx context.Context, from, to time.Time) error {
	first, err := s.topic.offsetsAt(ctx, s.index, from)
	if err != nil {
		return err
	}
	end, err := s.topic.offsetsAt(ctx, s.index, to)
	p := audittopic.HeartbeatPartition(s.index.partitions())
	if s.layouts[1] { // some proxies have seen the index with only one partition
		p = 0
	}
	for ; p <= audittopic.HeartbeatPartition(s.index.partitions()) && err == nil; p++ {
		err = s.topic.cursor(s.index, p, first[p], end[p]).each(ctx, func(r *kgo.Record) {
			if e := new(Skipped).entry(r); e.Kind == audittopic.KindHeartbeat {
				of := s.stream(e.Stream)
				of.heard(r.Timestamp)
				of.groups, of.ended = e.Groups, of.ended || e.Stopped
			}
		})
	}
	return err
}
