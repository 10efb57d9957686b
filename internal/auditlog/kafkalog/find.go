package kafkalog

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/auditlog"
	"github.com/ackproxy/ackproxy/internal/audittopic"
)

// Found is the result of a search.
type Found struct {
	Lines         [][]byte                   // about the record or the log itself, each once; their numbers have holes
	Begin, End    time.Time                  // what the topic covers
	Streams       []string                   // those that are alive, or have lines about the record's partition
	GroupStreams  map[string]map[string]bool // the latter, by group
	HighestCounts map[string]int             // of the deliveries in the lines that were read, by group
	Silent        []Silent                   // proxies whose missing lines may be about the record
	Notes         []string                   // what the asker should know about the search
}

// search is the state of one Find.
type search struct {
	auditlog.Record
	*filter
	topic      *Topic
	log, index *snapshot // index is nil if there is none
	found      Found

	indexed time.Time       // the index covers the lines from this time on; zero: none
	layouts map[int32]bool  // numbers of partitions that the index has had
	ids     map[string]bool // of the source topic
	spans   []audittopic.Entry
	lines   map[lineID]candidate
	streams map[string]*stream
}

type lineID struct {
	stream string
	seq    uint64
}

// candidate is a line that is about the record if its topic id turns out to be the right one.
type candidate struct {
	text    []byte
	topicID string // empty for a line about the log
	stored  time.Time
}

// Find returns the lines about a record. It reads what the index points to, and what is older than the index.
func (t *Topic) Find(ctx context.Context, q auditlog.Record) (*Found, error) {
	s := &search{
		Record: q, filter: newFilter(), topic: t, found: Found{End: time.Now(), GroupStreams: map[string]map[string]bool{}, HighestCounts: map[string]int{}},
		layouts: map[int32]bool{}, ids: map[string]bool{q.Topic: true}, lines: map[lineID]candidate{}, streams: map[string]*stream{},
	}
	for _, step := range []func(context.Context) error{s.open, s.readIndex, s.readLog, s.findSilent} {
		if err := step(ctx); err != nil {
			return nil, err
		}
	}
	for _, c := range s.lines {
		s.found.Lines = append(s.found.Lines, c.text)
	}
	for _, id := range slices.Sorted(maps.Keys(s.streams)) {
		if p := s.streams[id]; p.inPartition || s.found.End.Sub(p.last) < audittopic.SilentAfter {
			s.found.Streams = append(s.found.Streams, id)
		}
	}
	s.found.Notes = append(s.found.Notes, s.Notes()...)
	return &s.found, nil
}

// open looks at the index first, so that the log has everything that the index says.
func (s *search) open(ctx context.Context) (err error) {
	s.index, err = s.topic.snapshot(ctx, s.topic.Name+audittopic.IndexSuffix)
	if IsMissing(err) || errors.Is(err, kerr.TopicAuthorizationFailed) {
		s.index, s.found.Notes = nil, []string{"without the index, proxies that fell silent are not noticed: " + err.Error()}
	} else if err != nil {
		return err
	}
	s.log, err = s.topic.snapshot(ctx, s.topic.Name)
	return err
}

func (s *search) readIndex(ctx context.Context) error {
	if s.index == nil {
		return nil
	}
	err := s.readEntries(ctx, audittopic.CommonPartition)
	wanted := map[int32]bool{}
	for n := range s.layouts {
		wanted[audittopic.SpanPartition(s.Topic, s.Partition, n)] = true
	}
	for p := range wanted {
		if err == nil && p != audittopic.CommonPartition {
			err = s.readEntries(ctx, p)
		}
	}
	const idLength = 22
	if len(s.Topic) == idLength && len(s.ids) == 1 { // it is no known name, and the spans for an id can be anywhere
		for p := int32(2); p < s.index.partitions() && err == nil; p++ {
			if !wanted[p] {
				err = s.readEntries(ctx, p)
			}
		}
	}
	if s.Newer > 0 { // entries that cannot be read may point anywhere
		s.indexed = time.Time{}
	}
	return err
}

func (s *search) readEntries(ctx context.Context, partition int32) error {
	if until, err := s.topic.expiredUntil(ctx, s.index, partition, partition); err != nil {
		return err
	} else if !until.IsZero() && !s.indexed.IsZero() {
		s.indexed = later(s.indexed, until.Add(audittopic.MaxSpanAge))
	}
	return s.topic.cursor(s.index, partition, 0, math.MaxInt64).each(ctx, func(r *kgo.Record) {
		switch e := s.entry(r); e.Kind {
		case audittopic.KindLayout:
			s.stream(e.Stream).heard(r.Timestamp)
			if e.LogID == audittopic.ID(s.log.id) {
				s.layouts[e.Partitions], s.indexed = true, cmp.Or(s.indexed, r.Timestamp)
			}
		case audittopic.KindControl:
			r.Value = e.Line
			s.keep(r, "")
		case audittopic.KindSpan:
			if !s.mayBe(e.Span.Target, e.Stream) {
				return
			}
			if s.stream(e.Stream).heard(r.Timestamp); e.Span.Low <= s.Offset && s.Offset <= e.Span.High {
				s.spans = append(s.spans, e)
			}
		}
	})
}

// mayBe reports whether a target may be the record's partition. It learns the ids of the topic on the way.
func (s *search) mayBe(t audittopic.Target, stream string) bool {
	if t.Topic == s.Topic {
		s.ids[t.TopicID] = true
	}
	if t.Partition == s.Partition && s.ids[t.TopicID] {
		s.stream(stream).inPartition = true
		if s.found.GroupStreams[t.Group] == nil {
			s.found.GroupStreams[t.Group] = map[string]bool{}
		}
		s.found.GroupStreams[t.Group][stream] = true
		return true
	}
	return t.Partition == s.Partition && t.Topic == ""
}

func (s *search) readLog(ctx context.Context) (err error) {
	unindexed := s.log.end
	if s.indexed.IsZero() {
		s.found.Notes = append(s.found.Notes, "the topic has no usable index, so all of it was read")
	} else if unindexed, err = s.topic.offsetsAt(ctx, s.log, s.indexed); err != nil {
		return err
	}
	for _, c := range s.plan(unindexed) {
		if err := c.each(ctx, s.record); err != nil {
			return err
		}
	}
	maps.DeleteFunc(s.lines, func(_ lineID, c candidate) bool { return c.topicID != "" && !s.ids[c.topicID] })
	return nil
}

// plan returns cursors that read each wanted record once.
func (s *search) plan(unindexed []int64) (cursors []*cursor) {
	done := slices.Clone(unindexed)
	for p := range s.log.partitions() {
		done[p] = max(done[p], s.log.start[p]+1) // the first record tells when the log begins
		cursors = append(cursors, s.topic.cursor(s.log, p, 0, done[p]))
	}
	slices.SortFunc(s.spans, func(a, b audittopic.Entry) int { return cmp.Compare(a.Span.First, b.Span.First) })
	for _, e := range s.spans {
		if p := e.Span.LogPartition; s.ids[e.Span.TopicID] && 0 <= p && p < s.log.partitions() {
			s.stream(e.Stream).nearRecord = s.mayBe(e.Span.Target, e.Stream) // the id may not have been known at first
			if c := s.topic.cursor(s.log, p, max(e.Span.First, done[p]), e.Span.Last+1); c.next < c.end {
				cursors, done[p] = append(cursors, c), c.end
			}
		}
	}
	return cursors
}

func (s *search) record(r *kgo.Record) {
	if r.Value = s.line(r); r.Value == nil {
		return
	}
	if s.found.Begin.IsZero() || r.Timestamp.Before(s.found.Begin) {
		s.found.Begin = r.Timestamp
	}
	if group, count := audittopic.HighestCount(r.Value); count > s.found.HighestCounts[group] {
		s.found.HighestCounts[group] = count
	}
	if audittopic.ConcernsAll(r.Value) {
		s.keep(r, "")
	} else if t, ok := audittopic.Mentions(r.Value, s.Offset); ok {
		if h, _ := audittopic.ReadHeader(r.Value); s.mayBe(t, h.StreamID()) && t.TopicID != "" {
			s.keep(r, t.TopicID)
		}
	}
}

func (s *search) keep(r *kgo.Record, topicID string) {
	h, kind := audittopic.ReadHeader(r.Value)
	var e struct{ Control control }
	if kind != audittopic.Current || json.Unmarshal(r.Value, &e) != nil {
		s.Foreign++
		return
	}
	id := lineID{h.StreamID(), h.Seq}
	if have, ok := s.lines[id]; !ok {
		s.lines[id] = candidate{bytes.Clone(r.Value), topicID, r.Timestamp}
		s.noteEnds(id.stream, e.Control)
	} else if !bytes.Equal(have.text, r.Value) {
		s.conflict(h, r)
	}
}
