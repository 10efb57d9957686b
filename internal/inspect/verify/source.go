package verify

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/internal/inspect/source/kafkalog"
)

// Source is a stored log.
type Source interface {
	// Feed gives a Verifier all that it needs for its period.
	Feed(ctx context.Context, v *Verifier) error
	// Replay calls visit for the texts that Feed has given, in the order of time. It stops at the first error.
	Replay(ctx context.Context, visit func(text []byte, at Place) error) error
}

// Files is the Source for files. The caller must call Close.
type Files struct {
	// Done counts the bytes that were read, and Total the bytes of one reading of all regular files.
	Done, Total atomic.Int64
	// KeepPipes makes Feed copy pipes into temporary files, so that Replay can read them.
	KeepPipes bool

	snapshot *source.Snapshot
	inputs   map[*source.File]*Input
	copies   map[*source.File]*os.File
	damaged  []*finding // by the latest reading
}

// OpenFiles opens the files of logs as they are now. The name - stands for stdin.
func OpenFiles(names []string, stdin io.Reader, warn source.Warn) (*Files, error) {
	snapshot, err := source.OpenSnapshot(names, stdin, warn)
	if err != nil {
		return nil, err
	}
	snapshot.SortByAge()
	s := &Files{snapshot: snapshot, inputs: map[*source.File]*Input{}, copies: map[*source.File]*os.File{}}
	logs := map[string]*Log{}
	for _, f := range snapshot.Files {
		if logs[f.Log] == nil {
			logs[f.Log] = &Log{Name: filepath.Base(f.Log)}
		}
		log := logs[f.Log]
		log.Rotated = log.Rotated || f.Name != f.Log
		// Standard input may be several files in any order, or the dump of a topic.
		s.inputs[f] = &Input{Log: log, Prefix: f.Title() + ":", Ordered: f.Name != "-" && !f.IsIndexExport()}
		s.Total.Add(f.Size())
	}
	return s, nil
}

// Close closes the files.
func (s *Files) Close() {
	s.snapshot.Close()
	for _, f := range s.copies {
		removeTemporary(f)
	}
}

// Feed implements Source.
func (s *Files) Feed(ctx context.Context, v *Verifier) error {
	err := s.Replay(ctx, func(text []byte, at Place) error {
		v.Add(text, at, time.Time{})
		return nil
	})
	for _, f := range s.damaged {
		v.add(f)
	}
	return err
}

// Damaged reports whether a file could not be read to its end.
func (s *Files) Damaged() bool { return len(s.damaged) > 0 }

// Replay implements Source.
func (s *Files) Replay(ctx context.Context, visit func(text []byte, at Place) error) error {
	s.damaged = nil
	for _, f := range s.snapshot.Files {
		raw, err := s.open(f)
		if err != nil {
			return err
		}
		in := s.inputs[f]
		unread := Place{in, 1}
		reading, stop := context.WithCancelCause(ctx)
		err = source.EachNumbered(f.Title(), &countingReader{reading, raw, &s.Done}, func(text []byte, number int64) {
			if reading.Err() != nil {
				return
			}
			unread.Number = number + 1
			if err := visit(text, Place{in, number}); err != nil {
				stop(err)
			}
		})
		if reading.Err() != nil {
			err = context.Cause(reading)
		}
		stop(nil)
		raw.Close()
		if err == nil && f.LostItsFormat() {
			unread.Number = 1
			err = fmt.Errorf("%s: %w", f.Title(), source.ErrDamaged)
		}
		if errors.Is(err, source.ErrDamaged) {
			s.damaged = append(s.damaged, &finding{kind: Damaged, mark: mark{at: unread}, text: err.Error() + "; get a whole copy"})
			continue
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *Files) open(f *source.File) (io.ReadCloser, error) {
	if f.Regular() || !s.KeepPipes {
		return f.Open()
	}
	kept := s.copies[f]
	if kept == nil {
		raw, err := f.Open()
		if err != nil {
			return nil, err
		}
		defer raw.Close()
		kept, err = createTemporary()
		if err != nil {
			return nil, err
		}
		s.copies[f] = kept
		size, err := io.Copy(kept, raw)
		if err != nil {
			return nil, fmt.Errorf("%s cannot be copied to a temporary file: %w", f.Title(), err)
		}
		s.Total.Add(size)
	}
	_, err := kept.Seek(0, io.SeekStart)
	return io.NopCloser(kept), err
}

// createTemporary returns a file that only its owner can read. Where the system allows it, the file has no name, so a
// killed process leaves nothing behind.
func createTemporary() (*os.File, error) {
	f, err := os.CreateTemp("", "ackproxy-export-")
	if err != nil {
		return nil, fmt.Errorf("%w (set TMPDIR to a directory with room)", err)
	}
	os.Remove(f.Name())
	return f, nil
}

func removeTemporary(f *os.File) {
	f.Close()
	os.Remove(f.Name())
}

// countingReader counts the bytes that it reads, until its context ends.
type countingReader struct {
	ctx  context.Context
	from io.Reader
	n    *atomic.Int64
}

// Read implements io.Reader.
func (r *countingReader) Read(p []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	n, err := r.from.Read(p)
	r.n.Add(int64(n))
	return n, err
}

// firstLookBack is how long before a period the reading of a topic begins. It is enough for the usual digests.
const firstLookBack = 5 * time.Minute

// Topic is the Source for a topic.
type Topic struct {
	// NoIndex says why the index cannot be read. It is nil if it can.
	NoIndex error

	name       string
	view       *kafkalog.View
	log        *Log
	partitions map[int32]*Input
	from       time.Time // how far back Feed has read; zero: to the start
}

// OpenTopic returns the Source for a topic as it is now.
func OpenTopic(ctx context.Context, t *kafkalog.Topic) (*Topic, error) {
	view, err := t.View(ctx)
	if err != nil {
		return nil, err
	}
	return &Topic{NoIndex: view.NoIndex, name: t.Name, view: view, log: &Log{Topic: true}, partitions: map[int32]*Input{}}, nil
}

// Feed implements Source. It reads from shortly before the period to the end of the topic, because lines can arrive any
// time after their events. Then it goes back in growing steps while older lines are needed: the last digest of an idle
// proxy can be days old.
func (s *Topic) Feed(ctx context.Context, v *Verifier) error {
	v.topic = &topicState{now: momentOf(s.view.Taken)}
	s.view.OnExpiry = func() { v.expire(s.view.Expiry.Records, s.view.Expiry.Until) }
	s.view.OnExpiry()
	defer func() {
		s.view.OnExpiry = nil
		v.topic.offline = s.view.Offline()
	}()

	lookBack := firstLookBack
	if v.since != earliest {
		s.from = v.since.time().Add(-lookBack)
	}
	if err := s.feedIndex(ctx, v); err != nil {
		return err
	}
	add := func(r *kgo.Record) error {
		v.Add(r.Value, s.place(r), r.Timestamp)
		return nil
	}
	if err := s.view.Scan(ctx, s.from, time.Time{}, add); err != nil {
		return err
	}
	for {
		more, err := s.view.HasBefore(ctx, s.from)
		v.topic.readFromStart = !more
		if err != nil || !more || !v.wantsOlder() {
			return err
		}
		v.endInputs()
		before := s.from
		lookBack *= 4
		s.from = before.Add(-lookBack)
		if lookBack > 365*24*time.Hour {
			s.from = time.Time{}
		}
		if err := s.view.Scan(ctx, s.from, before, add); err != nil {
			return err
		}
	}
}

func (s *Topic) feedIndex(ctx context.Context, v *Verifier) error {
	partitions := map[int32]*Input{}
	err := s.view.Entries(ctx, s.from, func(e audittopic.Entry, r *kgo.Record) {
		if partitions[r.Partition] == nil {
			partitions[r.Partition] = &Input{Log: s.log, Prefix: fmt.Sprintf("%s/%d/", r.Topic, r.Partition)}
		}
		v.addEntry(e, Place{partitions[r.Partition], r.Offset}, r.Timestamp)
	})
	if errors.Is(err, kerr.TopicAuthorizationFailed) { // the user may describe the index, but not read it
		s.NoIndex = err
		err = nil
	}
	v.topic.indexed = s.NoIndex == nil
	v.topic.indexDenied = errors.Is(s.NoIndex, kerr.TopicAuthorizationFailed)
	if err != nil || s.NoIndex != nil {
		return err
	}
	return s.readClock(ctx, v)
}

// adoptBrokerClock replaces the local time with the brokers' time, if a run could seem unresponsive by the local clock.
func (s *Topic) readClock(ctx context.Context, v *Verifier) error {
	var newest moment
	needed := false
	for _, r := range v.runs {
		x := &r.index
		newest = max(newest, x.heartbeat)
		hasEnded := x.stopped != 0 || x.replaced
		maySeemUnresponsive := x.heartbeat != 0 && x.heartbeat < v.until && !hasEnded
		needed = needed || maySeemUnresponsive
	}
	if !needed || s.view.Offline() != "" {
		return nil
	}
	now, err := s.view.Now(ctx, newest.time())
	v.topic.now = momentOf(now)
	return err
}

// Offline names the partitions that Feed or Replay could not read, or is empty.
func (s *Topic) Offline() string { return s.view.Offline() }

// Replay implements Source.
func (s *Topic) Replay(ctx context.Context, visit func(text []byte, at Place) error) error {
	return s.view.Scan(ctx, s.from, time.Time{}, func(r *kgo.Record) error { return visit(r.Value, s.place(r)) })
}

func (s *Topic) place(r *kgo.Record) Place {
	in := s.partitions[r.Partition]
	if in == nil {
		in = &Input{Log: s.log, Prefix: fmt.Sprintf("%s/%d/", s.name, r.Partition)}
		s.partitions[r.Partition] = in
	}
	return Place{in, r.Offset}
}
