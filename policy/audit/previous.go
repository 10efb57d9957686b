package audit

import (
	"bytes"

	"github.com/ackproxy/ackproxy/internal/auditformat/envelope"
	"github.com/ackproxy/ackproxy/policy/audit/event"
	"github.com/ackproxy/ackproxy/policy/audit/internal/journal"
	"github.com/ackproxy/ackproxy/policy/audit/internal/line"
	"github.com/ackproxy/ackproxy/policy/audit/internal/sink"
)

// tailSize is enough for one whole line and one incomplete line.
const tailSize = 2 * line.MaxLine

// parseAndTrackLastLine parses the last complete line of a text, and records its sequence number. It returns nil if
// that line is no audit event.
func (o *sinkOutput) parseAndTrackLastLine(text []byte) *event.Event {
	whole := text[:max(bytes.LastIndexByte(text, '\n'), 0)]
	last := whole[bytes.LastIndexByte(whole, '\n')+1:]
	e, err := event.Parse(envelope.Original(last)) // the previous run may have had either format
	if err != nil || e.Stream.ID == "" {
		return nil
	}
	o.lastSeqByStream[e.Stream.ID] = max(o.lastSeqByStream[e.Stream.ID], e.Stream.Seq)
	return e
}

// resumeFileAfterPreviousRun finds out how the previous run has ended its log. Lines in the backlog belong to that log:
// the file gets them before the start event. The head says which run was the one before.
func (o *sinkOutput) resumeFileAfterPreviousRun(s *journalStorage) {
	predecessor := &s.previous
	tail := o.file.Tail()
	last := o.parseAndTrackLastLine(tail)
	if o.file.Shared() && last != nil && last.Stream.ID != predecessor.Stream { // that run may still be alive
		last = nil
	}

	if backlog := o.config.Backlog; backlog != nil && backlog.Waiting() > 0 {
		last = o.parseAndTrackLastLine(backlog.Tail(tailSize))
		waiting, _ := backlog.Peek(make([]byte, sink.WriteSize+line.MaxLine)) // the cursor reports damage
		written := o.file.Resume(waiting)
		if err := backlog.Discard(int64(written)); err != nil {
			s.report(err)
		}
	}

	o.previous = event.Previous{Sink: o.config.Name, Ended: event.Unknown, Torn: o.file.Torn()}
	rotated := last == nil && tail != nil && len(tail) == 0
	if rotated || (last != nil && s.previousRunWroteAfter(last)) {
		// Without this link, the lines of the run before could be gone without a trace.
		if predecessor.Stream != "" {
			o.previous.Stream = predecessor.Stream
			o.previous.Seq = predecessor.Last()
		}
		return
	}

	if last == nil {
		return
	}

	o.previous.Stream = last.Stream.ID
	o.previous.Seq = last.Stream.Seq
	o.previous.Ended = event.CutOff
	if !o.previous.Torn && last.Control != nil && last.Control.Kind == event.KindStop {
		o.previous.Ended = event.Stopped
	}
}

// previousRunWroteAfter reports whether the run before has written lines that should follow the last one of a file.
// Then the file is an older copy, or that run has written elsewhere, as below the mount point of a volume that was
// missing.
func (s *journalStorage) previousRunWroteAfter(last *event.Event) bool {
	run := &s.previous
	switch {
	case run.Stored.IsZero():
		return false
	case last.Stream.ID != run.Stream:
		return last.At().Before(run.Stored)
	}
	// A file that had no room ends early, too. Then the journal still has the count of the loss.
	journalIsEmpty := len(s.leftovers.Records) == 0 && s.leftovers.Unsaved.Events == 0
	return run.Stopped && last.Stream.Seq < run.Last() && journalIsEmpty
}

// describePreviousRun says how the previous run has ended according to the head file, for a sink that cannot be read
// back.
func describePreviousRun(name string, run *journal.Run) event.Previous {
	switch {
	case run.Stream == "":
		return event.Previous{Sink: name, Ended: event.Unknown}
	case run.Stopped:
		return event.Previous{Sink: name, Ended: event.Stopped, Stream: run.Stream, Seq: run.Last()}
	}
	return event.Previous{Sink: name, Ended: event.CutOff, Stream: run.Stream, Seq: run.Last()}
}
