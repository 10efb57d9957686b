package sink

import (
	"bytes"
	"context"
	"io"
	"io/fs"
	"os"
	"sync"

	"github.com/ackproxy/ackproxy/internal/auditformat/envelope"
	"github.com/ackproxy/ackproxy/policy/audit/internal/stream"
)

// pipeAtomicBytes is how many bytes a pipe takes either whole or not at all, on Linux.
const pipeAtomicBytes = 4096

// lineWriter writes whole lines to something that may take only a part of one.
type lineWriter struct {
	// piecewise is for a pipe or a socket. If the process ends while a large write hangs there, nobody knows how much
	// of it has arrived: lines would be cut off, and repeated by the next run.
	piecewise    bool
	partialBytes int // bytes of the next line that are written already
}

func isPipeOrSocket(info fs.FileInfo) bool { return info.Mode()&(fs.ModeNamedPipe|fs.ModeSocket) != 0 }

// writeTo is destination.writeLines.
func (w *lineWriter) writeTo(to io.Writer, lines []byte) (wholeLineBytes int, err error) {
	if w.piecewise && len(lines) > pipeAtomicBytes {
		end := bytes.LastIndexByte(lines[:pipeAtomicBytes], '\n')
		if end < 0 {
			end = bytes.IndexByte(lines, '\n')
		}
		lines = lines[:end+1]
	}

	n, err := to.Write(lines[min(w.partialBytes, len(lines)-1):])
	if err == nil {
		w.partialBytes = 0
		return len(lines), nil
	}

	written := min(w.partialBytes+n, len(lines))
	completeEnd := bytes.LastIndexByte(lines[:written], '\n') + 1
	w.partialBytes = written - completeEnd
	return completeEnd, err
}

// writer is a sink that can neither be read back nor opened again.
type writer struct {
	to      io.Writer
	lines   formatWriter
	release func()
}

// Writer returns a sink that writes to w, and never closes it.
func Writer(w io.Writer) Sink { return &writer{to: w, lines: new(lineWriter), release: func() {}} }

// Stdout returns the sink for standard output. If through is not nil, the lines go there instead.
func Stdout(through io.Writer, inEnvelopes bool) (Sink, error) {
	info, err := os.Stdout.Stat()
	if err != nil {
		return nil, err
	}

	release, err := claimAsSoleWriter(info)
	if err != nil {
		return nil, err
	}

	w := &writer{to: through, release: sync.OnceFunc(release)}
	var out lineWriter
	if through == nil {
		w.to = os.Stdout
		out.piecewise = isPipeOrSocket(info)
	}

	w.lines = newFormatWriter(out, inEnvelopes)
	return w, nil
}

// StdoutPath returns the file that standard output is redirected to. It is empty if there is none, or if the system
// does not tell.
func StdoutPath() string {
	if info, err := os.Stdout.Stat(); err != nil || !info.Mode().IsRegular() {
		return ""
	}
	path, _ := os.Readlink("/proc/self/fd/1")
	return path
}

// StdoutTail returns the end of the file at StdoutPath, or nil.
func StdoutTail() []byte {
	f, err := os.Open(StdoutPath())
	if err != nil {
		return nil
	}
	defer f.Close()
	return (&openFile{File: f}).readTail(2 * envelope.MaxSize) // a whole line and an incomplete one, in either format
}

func (w *writer) writeLines(lines []byte) (wholeLineBytes int, err error) {
	return w.lines.writeTo(w.to, lines)
}

func (w *writer) checkExternalChanges() {}

// Run implements Sink.
func (w *writer) Run(ctx context.Context, cursor *stream.Cursor, closing <-chan struct{}) {
	runWriteLoop(ctx, w, cursor, closing)
}

// Close implements Sink.
func (w *writer) Close(context.Context) error {
	w.release()
	return nil
}
