package audit

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"time"

	"github.com/ackproxy/ackproxy/internal/auditdigest"
	"github.com/ackproxy/ackproxy/policy/audit/internal/journal"
)

// digestAt is the number of lines that triggers a digest. It is checked between events, so it is below the limit.
const digestAt = 1000

// digester has the lines that no digest covers yet. The zero value is turned off.
type digester struct {
	every time.Duration
	key   ed25519.PrivateKey // nil: no signatures
	run   journal.Run
	due   time.Time // of the next digest; zero: there is nothing to cover but the last digest
	stale bool      // the journal still has hashes that are covered
}

// hash notes lines that were given to the sinks. The journal gets the hashes after that, so that a digest from it
// never covers a line that a crash has kept from being written.
func (w *writer) hash(lines []byte, now time.Time) {
	d := &w.digests
	if d.every == 0 {
		return
	}
	before := len(d.run.Hashes)
	for line := range bytes.Lines(lines) {
		sum := sha256.Sum256(line[:len(line)-1])
		d.run.Hashes = append(d.run.Hashes, sum[:]...)
	}
	if d.due.IsZero() && (len(d.run.Hashes) > sha256.Size || d.run.First == 1) {
		d.due = now.Add(d.every)
	}
	if head := w.journal.head; head != nil && d.stale {
		w.journal.failed(head.Reset(d.run))
	} else if head != nil {
		w.journal.failed(head.Append(d.run.Hashes[before:]))
	}
	d.stale = false
}

func (w *writer) digestIfFull() {
	for w.digests.every > 0 && w.seq+1-w.digests.run.First >= digestAt {
		w.digest(newControl("digest", w.now(), nil))
	}
}

func (w *writer) digestIfDue() {
	if due := w.digests.due; !due.IsZero() && !w.now().Before(due) {
		w.digest(newControl("digest", w.now(), nil))
	}
}

// digest writes a control line with a digest of this run's lines.
func (w *writer) digest(c *control) {
	w.flush()
	d := &w.digests
	d.due, d.stale, d.run.Stopped = time.Time{}, true, c.kind == "stop"
	w.digestLine(c, &d.run)
}

// digestLine covers the oldest hashes of a run, and removes them.
func (w *writer) digestLine(c *control, run *journal.Run) {
	n := min(len(run.Hashes), auditdigest.MaxLines*sha256.Size)
	line := append(w.control(nil, c.kind, c.at), c.body...)
	w.buf = append(w.buf, auditdigest.Append(line, run.Stream, run.First, run.Hashes[:n], w.digests.key)...)
	run.First += uint64(n / sha256.Size)
	run.Hashes = run.Hashes[:copy(run.Hashes, run.Hashes[n:])]
	w.line(auditControl, 1, nil)
}
