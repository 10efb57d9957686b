package sink

import (
	"io"
	"time"

	"github.com/ackproxy/ackproxy/policy/audit/internal/stream"
)

const (
	// copyAfter is how long a sink may need for lines that are due. Kubernetes may kill a sidecar 2 s after its signal,
	// so the copy cannot wait until the sink gives up.
	copyAfter    = 750 * time.Millisecond
	copyInterval = 50 * time.Millisecond
)

// CopyUnsent writes the lines that the sink is late with to w, each once, while the sink goes on trying. closing is
// closed when lines linger no more. After ended is closed, it writes all that still wait, and returns.
func (k *Kafka) CopyUnsent(w io.Writer, inEnvelopes bool, cursor *stream.Cursor, closing, ended <-chan struct{}) error {
	tick := time.NewTicker(copyInterval)
	defer tick.Stop()

	out := newFormatWriter(lineWriter{piecewise: true}, inEnvelopes) // the program's own log may share the pipe
	buf := make([]byte, WriteSize)
	var position int64
	var closedAt time.Time
	for {
		last := isClosed(ended)
		overdue := !closedAt.IsZero() && time.Since(closedAt) > copyAfter
		for last || overdue || cursor.Stalled(k.Linger+copyAfter) {
			var lines []byte
			lines, position = cursor.PeekFrom(position, buf)
			if len(lines) == 0 {
				break
			}

			for len(lines) > 0 {
				n, err := out.writeTo(w, lines)
				if err != nil {
					return err
				}
				lines = lines[n:]
			}
		}

		if last {
			return nil
		}

		select {
		case <-tick.C:
		case <-ended:
		case <-closing:
			closedAt = time.Now()
			closing = nil
		}
	}
}
