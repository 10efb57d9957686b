package audit

import (
	"bytes"

	"github.com/ackproxy/ackproxy/policy/audit/event"
	"github.com/ackproxy/ackproxy/policy/audit/internal/journal"
	"github.com/ackproxy/ackproxy/policy/audit/internal/line"
	"github.com/ackproxy/ackproxy/policy/audit/internal/sink"
)

// tailSize is enough for one whole line and one incomplete line.
const tailSize = 2 * line.MaxLine

// noteLastLine notes the last whole line of a text, and returns it. It returns nil if that is no audit line.
func (o *output) noteLastLine(text []byte) *Event {
	whole := text[:max(bytes.LastIndexByte(text, '\n'), 0)]
	e, err := ParseLine(whole[bytes.LastIndexByte(whole, '\n')+1:])
	if err != nil || e.Stream.ID == "" {
		return nil
	}
	o.lastLines[e.Stream.ID] = max(o.lastLines[e.Stream.ID], e.Stream.Seq)
	return e
}

// resumeFile finds out how the previous run has ended its log. Lines in the backlog belong to that log: the file gets them
// before the start line. predecessor is what the head says of the run before.
func (o *output) resumeFile(predecessor *journal.Run, report func(error)) {
	tail := o.file.Tail()
	last := o.noteLastLine(tail)
	if o.file.Shared() && last != nil && last.Stream.ID != predecessor.Stream { // that run may still be alive
		last = nil
	}
	if backlog := o.config.Backlog; backlog != nil && backlog.Waiting() > 0 {
		last = o.noteLastLine(backlog.Tail(tailSize))
		waiting, _ := backlog.Peek(make([]byte, sink.WriteSize+line.MaxLine)) // the cursor reports damage
		written := o.file.Resume(waiting)
		if err := backlog.Discard(int64(written)); err != nil {
			report(err)
		}
	}

	o.previous = Previous{Sink: o.config.Name, Ended: Unknown, Torn: o.file.Torn()}
	if last == nil {
		// The file was rotated between the runs. Without this link, the run before could be removed without a trace.
		if isNew := tail != nil && len(tail) == 0; isNew && predecessor.Stream != "" {
			o.previous.Stream = predecessor.Stream
			o.previous.Seq = predecessor.Last()
		}
		return
	}
	o.previous.Stream = last.Stream.ID
	o.previous.Seq = last.Stream.Seq
	o.previous.Ended = CutOff
	if !o.previous.Torn && last.Control != nil && last.Control.Kind == event.KindStop {
		o.previous.Ended = Stopped
	}
}

// previousRun says how the previous run has ended by the head, for a sink that cannot be read back.
func previousRun(name string, run *journal.Run) Previous {
	switch {
	case run.Stream == "":
		return Previous{Sink: name, Ended: Unknown}
	case run.Stopped:
		return Previous{Sink: name, Ended: Stopped, Stream: run.Stream, Seq: run.Last()}
	}
	return Previous{Sink: name, Ended: CutOff, Stream: run.Stream, Seq: run.Last()}
}
