package verify

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"

	"github.com/ackproxy/ackproxy/internal/auditformat/auditline"
)

// maxBufferedBytes limits the memory for lines that wait for earlier ones of their run. More of them wait in a
// temporary file.
const maxBufferedBytes = 16 << 20

// exporter writes the lines of each run once, in the order of their numbers. The Verifier has read the log before, so
// it is known which numbers are still to come.
type exporter struct {
	verifier *Verifier
	out      *bufio.Writer
	runs     map[*proxyRun]*exportedRun
	written  int64 // lines

	bufferedBytes int
	spill         *os.File // nil until it is needed
	spillSize     int64
}

type exportedRun struct {
	nextSeq  uint64                    // the number to write next; beyond the scope when all are written
	buffered map[uint64][]bufferedLine // by number; more than one if they conflict
}

// bufferedLine is in memory, or else in the temporary file.
type bufferedLine struct {
	text         []byte
	offset, size int64
	isFirstSeen  bool // it is the line with its number that the Verifier saw first
}

// Export writes the lines of the period, and those that are needed to verify them, with their exact bytes. Finish must
// have been called, after the source has fed the Verifier. Export returns the number of lines.
//
// It leaves out repeated lines, torn lines and other text. It keeps lines that were changed or are in conflict, so that
// the copy does not look better than the log.
func (v *Verifier) Export(ctx context.Context, source Source, w io.Writer) (lines int64, err error) {
	e := &exporter{verifier: v, out: bufio.NewWriterSize(w, 256<<10), runs: map[*proxyRun]*exportedRun{}}
	defer func() {
		if e.spill != nil {
			closeAndRemoveTempFile(e.spill)
		}
	}()

	for _, r := range v.runs {
		if !r.scope.isEmpty() {
			e.runs[r] = &exportedRun{nextSeq: r.nextPresentSeq(r.scope.first), buffered: map[uint64][]bufferedLine{}}
		}
		for _, a := range r.notesToExport {
			if err := e.writeLine(a.encodeAsControlEvent(r)); err != nil {
				return 0, err
			}
		}
	}

	if err := source.Replay(ctx, e.exportInOrderIfInScope); err != nil {
		return e.written, err
	}

	incomplete := e.flushIncompleteRuns()
	if err := e.out.Flush(); err != nil {
		return e.written, err
	}
	return e.written, incomplete
}

// nextPresentSeq returns the lowest number from seq on that is no hole.
func (r *proxyRun) nextPresentSeq(seq uint64) uint64 {
	for _, hole := range r.missingSeqsIn(seqRange{first: seq, last: seq}) {
		return hole.last + 1
	}
	return seq
}

func (e *exporter) exportInOrderIfInScope(text []byte, at Position) error {
	if e.verifier.isUnreadableEventInPeriod(text, at) {
		return e.writeLine(text)
	}

	l := auditline.Scan(text)
	r := e.verifier.byEscapedID[string(l.Stream)]
	if r == nil || !r.scope.contains(l.Seq) || !r.hasSeq(l.Seq) {
		return nil
	}

	exported := e.runs[r]
	if e.verifier.fingerprintFromHash(sha256.Sum256(text)) != r.fingerprintAt(l.Seq) {
		switch {
		case isTruncatedEvent(text):
			return nil
		case l.Seq < exported.nextSeq:
			return e.writeLine(text)
		}
		return e.bufferLine(exported, l.Seq, text, false)
	}

	switch {
	case l.Seq < exported.nextSeq:
		return nil
	case l.Seq > exported.nextSeq:
		return e.bufferLine(exported, l.Seq, text, true)
	}

	if err := e.writeLine(text); err != nil {
		return err
	}
	return e.flushConsecutiveLines(r, exported)
}

// flushConsecutiveLines moves past the line exported.nextSeq, and writes the buffered lines that have waited for it.
func (e *exporter) flushConsecutiveLines(r *proxyRun, exported *exportedRun) error {
	for {
		if err := e.writeBufferedLines(exported, exported.nextSeq); err != nil {
			return err
		}
		exported.nextSeq = r.nextPresentSeq(exported.nextSeq + 1)
		if !slices.ContainsFunc(exported.buffered[exported.nextSeq], func(l bufferedLine) bool {
			return l.isFirstSeen
		}) {
			return nil
		}
	}
}

// bufferLine keeps a line until its turn.
func (e *exporter) bufferLine(exported *exportedRun, seq uint64, text []byte, first bool) error {
	if first && slices.ContainsFunc(exported.buffered[seq], func(l bufferedLine) bool { return l.isFirstSeen }) {
		return nil
	}

	l := bufferedLine{isFirstSeen: first}
	if e.bufferedBytes+len(text) <= maxBufferedBytes {
		l.text = bytes.Clone(text)
		e.bufferedBytes += len(text)
	} else {
		if e.spill == nil {
			f, err := createUnlinkedTempFile()
			if err != nil {
				return err
			}
			e.spill = f
		}
		if _, err := e.spill.WriteAt(text, e.spillSize); err != nil {
			return err
		}

		l.offset = e.spillSize
		l.size = int64(len(text))
		e.spillSize += l.size
	}

	exported.buffered[seq] = append(exported.buffered[seq], l)
	return nil
}

// writeBufferedLines writes the buffered lines with a sequence number.
func (e *exporter) writeBufferedLines(exported *exportedRun, seq uint64) error {
	for _, l := range exported.buffered[seq] {
		e.bufferedBytes -= len(l.text)
		if l.text == nil {
			l.text = make([]byte, l.size)
			if _, err := e.spill.ReadAt(l.text, l.offset); err != nil {
				return err
			}
		}
		if err := e.writeLine(l.text); err != nil {
			return err
		}
	}

	delete(exported.buffered, seq)
	return nil
}

func (e *exporter) writeLine(text []byte) error {
	e.written++
	e.out.Write(text) // the writer keeps its first error
	return e.out.WriteByte('\n')
}

// flushIncompleteRuns returns an error if lines that the Verifier has seen did not come again. It writes what has
// waited for them.
func (e *exporter) flushIncompleteRuns() (incomplete error) {
	for _, r := range e.verifier.runs {
		exported := e.runs[r]
		if exported == nil || exported.nextSeq > min(r.scope.last, r.last.seq) {
			continue
		}
		incomplete = fmt.Errorf("the export is incomplete: line %d of %s has expired or changed while the log was read (export again, with a later --since if it has expired)",
			exported.nextSeq, r.id)
		for _, seq := range slices.Sorted(maps.Keys(exported.buffered)) {
			if err := e.writeBufferedLines(exported, seq); err != nil {
				return err
			}
		}
	}

	return incomplete
}
