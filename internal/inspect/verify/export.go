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

// maxHeldBytes limits the memory for lines that wait for earlier ones of their run. More of them wait in a temporary file.
const maxHeldBytes = 16 << 20

// exporter writes the lines of each run once, in the order of their numbers. The Verifier has read the log before, so it is
// known which numbers are still to come.
type exporter struct {
	v       *Verifier
	out     *bufio.Writer
	runs    map[*run]*exportedRun
	written int64 // lines

	heldBytes int
	spill     *os.File // nil until it is needed
	spillSize int64
}

type exportedRun struct {
	next uint64                // the number to write next; beyond the scope when all are written
	held map[uint64][]heldLine // by number; more than one if they conflict
}

// heldLine is in memory, or else in the temporary file.
type heldLine struct {
	text         []byte
	offset, size int64
	first        bool // it is the line with its number that the Verifier saw first
}

// Export writes the lines of the period, and those that are needed to verify them, with their exact bytes. Finish must have
// been called, after the source has fed the Verifier. Export returns the number of lines.
//
// It leaves out repeated lines, torn lines and other text. It keeps lines that were changed or are in conflict, so that
// the copy does not look better than the log.
func (v *Verifier) Export(ctx context.Context, source Source, w io.Writer) (lines int64, err error) {
	e := &exporter{v: v, out: bufio.NewWriterSize(w, 256<<10), runs: map[*run]*exportedRun{}}
	defer func() {
		if e.spill != nil {
			removeTemporary(e.spill)
		}
	}()
	for _, r := range v.runs {
		if !r.scope.empty() {
			e.runs[r] = &exportedRun{next: r.nextPresent(r.scope.first), held: map[uint64][]heldLine{}}
		}
		for _, a := range r.excused {
			if err := e.write(a.line(r)); err != nil {
				return 0, err
			}
		}
	}
	if err := source.Replay(ctx, e.add); err != nil {
		return e.written, err
	}
	incomplete := e.finish()
	if err := e.out.Flush(); err != nil {
		return e.written, err
	}
	return e.written, incomplete
}

// nextPresent returns the lowest number from seq on that is no hole.
func (r *run) nextPresent(seq uint64) uint64 {
	for _, hole := range r.holesIn(span{seq, seq}) {
		return hole.last + 1
	}
	return seq
}

func (e *exporter) add(text []byte, at Place) error {
	if e.v.isOddLine(text, at) {
		return e.write(text)
	}
	l := auditline.Scan(text)
	r := e.v.byWritten[string(l.Stream)]
	if r == nil || !r.scope.has(l.Seq) || !r.has(l.Seq) {
		return nil
	}
	x := e.runs[r]
	if e.v.fingerprint(sha256.Sum256(text)) != r.fingerprint(l.Seq) {
		switch {
		case isTorn(text):
			return nil
		case l.Seq < x.next:
			return e.write(text)
		}
		return e.hold(x, l.Seq, text, false)
	}
	switch {
	case l.Seq < x.next:
		return nil
	case l.Seq > x.next:
		return e.hold(x, l.Seq, text, true)
	}
	if err := e.write(text); err != nil {
		return err
	}
	return e.advance(r, x)
}

// flushConsecutiveLines moves past the line exported.nextSeq, and writes the buffered lines that have waited for it.
func (e *exporter) advance(r *run, x *exportedRun) error {
	for {
		if err := e.release(x, x.next); err != nil {
			return err
		}
		x.next = r.nextPresent(x.next + 1)
		if !slices.ContainsFunc(x.held[x.next], func(l heldLine) bool { return l.first }) {
			return nil
		}
	}
}

// hold keeps a line until its turn.
func (e *exporter) hold(x *exportedRun, seq uint64, text []byte, first bool) error {
	if first && slices.ContainsFunc(x.held[seq], func(l heldLine) bool { return l.first }) {
		return nil
	}
	l := heldLine{first: first}
	if e.heldBytes+len(text) <= maxHeldBytes {
		l.text = bytes.Clone(text)
		e.heldBytes += len(text)
	} else {
		if e.spill == nil {
			f, err := createTemporary()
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
	x.held[seq] = append(x.held[seq], l)
	return nil
}

// release writes the buffered lines with a sequence number.
func (e *exporter) release(x *exportedRun, seq uint64) error {
	for _, l := range x.held[seq] {
		e.heldBytes -= len(l.text)
		if l.text == nil {
			l.text = make([]byte, l.size)
			if _, err := e.spill.ReadAt(l.text, l.offset); err != nil {
				return err
			}
		}
		if err := e.write(l.text); err != nil {
			return err
		}
	}
	delete(x.held, seq)
	return nil
}

func (e *exporter) write(text []byte) error {
	e.written++
	e.out.Write(text) // the writer keeps its first error
	return e.out.WriteByte('\n')
}

// finish returns an error if lines that the Verifier has seen did not come again. It writes what has waited for them.
func (e *exporter) finish() (incomplete error) {
	for _, r := range e.v.runs {
		x := e.runs[r]
		if x == nil || x.next > min(r.scope.last, r.last.seq) {
			continue
		}
		incomplete = fmt.Errorf("the export is incomplete: line %d of %s has expired or changed while the log was read (export again, with a later --since if it has expired)", x.next, r.id)
		for _, seq := range slices.Sorted(maps.Keys(x.held)) {
			if err := e.release(x, seq); err != nil {
				return err
			}
		}
	}
	return incomplete
}
