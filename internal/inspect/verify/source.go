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
	Replay(ctx context.Context, visit func(text []byte, at Position) error) error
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
func (files *Files) Close() {
	files.snapshot.Close()
	for _, f := range files.copies {
		closeAndRemoveTempFile(f)
	}
}

// Feed implements Source.
func (files *Files) Feed(ctx context.Context, v *Verifier) error {
	err := files.Replay(ctx, func(text []byte, at Position) error {
		v.Add(text, at, time.Time{})
		return nil
	})
	for _, f := range files.damaged {
		v.addFinding(f)
	}
	return err
}

// Damaged reports whether a file could not be read to its end.
func (files *Files) Damaged() bool { return len(files.damaged) > 0 }

// Replay implements Source.
func (files *Files) Replay(ctx context.Context, visit func(text []byte, at Position) error) error {
	files.damaged = nil
	for _, f := range files.snapshot.Files {
		raw, err := files.openRereadable(f)
		if err != nil {
			return err
		}

		in := files.inputs[f]
		unread := Position{In: in, Number: 1}
		reading, stop := context.WithCancelCause(ctx)
		err = source.EachNumbered(f.Title(), &countingReader{ctx: reading, from: raw, n: &files.Done},
			func(text []byte, number int64) {
				if reading.Err() != nil {
					return
				}
				unread.Number = number + 1
				if err := visit(text, Position{In: in, Number: number}); err != nil {
					stop(err)
				}
			})
		if reading.Err() != nil {
			err = context.Cause(reading)
		}

		stop(nil)
		raw.Close()
		if err == nil && f.HasCorruptHeader() {
			unread.Number = 1
			err = fmt.Errorf("%s: %w", f.Title(), source.ErrDamaged)
		}

		if errors.Is(err, source.ErrDamaged) {
			files.damaged = append(files.damaged, &finding{
				kind:    Damaged,
				lineRef: lineRef{at: unread},
				text:    err.Error() + "; get a whole copy",
			})
			continue
		}

		if err != nil {
			return err
		}
	}

	return nil
}

func (files *Files) openRereadable(f *source.File) (io.ReadCloser, error) {
	if f.IsRegular() || !files.KeepPipes {
		return f.Open()
	}

	kept := files.copies[f]
	if kept == nil {
		raw, err := f.Open()
		if err != nil {
			return nil, err
		}
		defer raw.Close()

		kept, err = createUnlinkedTempFile()
		if err != nil {
			return nil, err
		}

		files.copies[f] = kept
		size, err := io.Copy(kept, raw)
		if err != nil {
			return nil, fmt.Errorf("%s cannot be copied to a temporary file: %w", f.Title(), err)
		}
		files.Total.Add(size)
	}

	_, err := kept.Seek(0, io.SeekStart)
	return io.NopCloser(kept), err
}

// createUnlinkedTempFile returns a file that only its owner can read. Where the system allows it, the file has no name,
// so a killed process leaves nothing behind.
func createUnlinkedTempFile() (*os.File, error) {
	f, err := os.CreateTemp("", "ackproxy-export-")
	if err != nil {
		return nil, fmt.Errorf("%w (set TMPDIR to a directory with room)", err)
	}
	os.Remove(f.Name())
	return f, nil
}

func closeAndRemoveTempFile(f *os.File) {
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
	return &Topic{
		NoIndex:    view.NoIndex,
		name:       t.Name,
		view:       view,
		log:        &Log{Topic: true},
		partitions: map[int32]*Input{},
	}, nil
}

// Feed implements Source. It reads from shortly before the period to the end of the topic, because lines can arrive any
// time after their events. Then it goes back in growing steps while older lines are needed: the last digest of an idle
// proxy can be days old.
func (t *Topic) Feed(ctx context.Context, v *Verifier) error {
	v.topic = &topicState{now: toUnixMicros(t.view.Taken)}
	t.view.OnExpiry = func() { v.recordTopicExpiry(t.view.Expiry.Records, t.view.Expiry.Until) }
	t.view.OnExpiry()
	defer func() {
		t.view.OnExpiry = nil
		v.topic.offline = t.view.Offline()
	}()

	lookBack := firstLookBack
	if v.since != earliest {
		t.from = v.since.toTime().Add(-lookBack)
	}
	if err := t.feedIndex(ctx, v); err != nil {
		return err
	}

	add := func(r *kgo.Record) error {
		v.Add(r.Value, t.positionOfRecord(r), r.Timestamp)
		return nil
	}
	if err := t.view.Scan(ctx, t.from, time.Time{}, add); err != nil {
		return err
	}

	for {
		more, err := t.view.HasBefore(ctx, t.from)
		v.topic.readFromStart = !more
		if err != nil || !more || !v.needsOlderRecords() {
			return err
		}

		v.checkTrailingNonEventLines()
		before := t.from
		lookBack *= 4
		t.from = before.Add(-lookBack)
		if lookBack > 365*24*time.Hour {
			t.from = time.Time{}
		}
		if err := t.view.Scan(ctx, t.from, before, add); err != nil {
			return err
		}
	}
}

func (t *Topic) feedIndex(ctx context.Context, v *Verifier) error {
	partitions := map[int32]*Input{}
	err := t.view.Entries(ctx, t.from, func(e audittopic.Entry, r *kgo.Record) {
		if partitions[r.Partition] == nil {
			partitions[r.Partition] = &Input{Log: t.log, Prefix: fmt.Sprintf("%s/%d/", r.Topic, r.Partition)}
		}
		v.addIndexEntry(e, Position{In: partitions[r.Partition], Number: r.Offset}, r.Timestamp)
	})
	if errors.Is(err, kerr.TopicAuthorizationFailed) { // the user may describe the index, but not read it
		t.NoIndex = err
		err = nil
	}

	v.topic.indexed = t.NoIndex == nil
	v.topic.indexDenied = errors.Is(t.NoIndex, kerr.TopicAuthorizationFailed)
	if err != nil || t.NoIndex != nil {
		return err
	}
	return t.adoptBrokerClock(ctx, v)
}

// adoptBrokerClock replaces the local time with the brokers' time, if a run could seem unresponsive by the local clock.
func (t *Topic) adoptBrokerClock(ctx context.Context, v *Verifier) error {
	var newest unixMicros
	needed := false
	for _, r := range v.runs {
		facts := &r.index
		newest = max(newest, facts.lastHeartbeatAt)
		hasEnded := facts.stoppedAt != 0 || facts.replaced
		maySeemUnresponsive := facts.lastHeartbeatAt != 0 && facts.lastHeartbeatAt < v.until && !hasEnded
		needed = needed || maySeemUnresponsive
	}

	if !needed || t.view.Offline() != "" {
		return nil
	}

	now, err := t.view.Now(ctx, newest.toTime())
	v.topic.now = toUnixMicros(now)
	return err
}

// Offline names the partitions that Feed or Replay could not read, or is empty.
func (t *Topic) Offline() string { return t.view.Offline() }

// Replay implements Source.
func (t *Topic) Replay(ctx context.Context, visit func(text []byte, at Position) error) error {
	return t.view.Scan(ctx, t.from, time.Time{}, func(r *kgo.Record) error {
		return visit(r.Value, t.positionOfRecord(r))
	})
}

func (t *Topic) positionOfRecord(r *kgo.Record) Position {
	in := t.partitions[r.Partition]
	if in == nil {
		in = &Input{Log: t.log, Prefix: fmt.Sprintf("%s/%d/", t.name, r.Partition)}
		t.partitions[r.Partition] = in
	}
	return Position{In: in, Number: r.Offset}
}
