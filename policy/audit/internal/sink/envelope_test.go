package sink

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"

	"github.com/ackproxy/ackproxy/internal/auditformat/envelope"
)

// fullDisk often takes only a part of a write.
type fullDisk struct {
	random  *rand.Rand
	written []byte
	largest int
}

func (d *fullDisk) Write(p []byte) (n int, err error) {
	d.largest = max(d.largest, len(p))
	if d.random.IntN(2) == 0 {
		p = p[:d.random.IntN(len(p))]
		err = syscall.ENOSPC
	}
	d.written = append(d.written, p...)
	return len(p), err
}

func TestEnvelopesAfterPartialWrites(t *testing.T) {
	t.Parallel()
	var lines, want []byte
	for seq := range 300 {
		line := fmt.Appendf(nil, `{"v":1,"type":"share.ack","stream":{"seq":%d}}`+"\n", seq)
		lines = append(lines, line...)
		want = envelope.Append(want, line)
	}

	for seed := range uint64(10) {
		piecewise := seed%2 == 0
		w := newFormatWriter(lineWriter{piecewise: piecewise}, true)
		disk := &fullDisk{random: rand.New(rand.NewPCG(seed, 0))}
		for rest := lines; len(rest) > 0; {
			n, _ := w.writeTo(disk, rest)
			rest = rest[n:]
		}

		if !bytes.Equal(disk.written, want) {
			t.Fatalf("seed %d: want each envelope once, got\n%s", seed, disk.written)
		}
		if piecewise && disk.largest > pipeAtomicBytes {
			t.Errorf("seed %d: a write has %d bytes, want at most %d", seed, disk.largest, pipeAtomicBytes)
		}
	}
}
