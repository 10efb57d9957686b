package relay

import (
	"bytes"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// steadySenders have pieces of which each ends within a frame, and shows that its sender is not slow.
func steadySenders() map[string][][]byte {
	const pieces = 7
	small := bytes.Repeat(filled(1, 96), pieces)
	large := filled(1, pieces*2*minProgress-4)
	return map[string][][]byte{
		"frame after frame":        append([][]byte{small[:50]}, slices.Collect(slices.Chunk(small[50:], 100))...),
		"a large frame that grows": slices.Collect(slices.Chunk(large, 2*minProgress)),
	}
}

// A source is not slow only because each of its segments ends within a frame.
func TestSteadyIsNotSlow(t *testing.T) {
	t.Parallel()
	const timeout = time.Second
	for name, pieces := range steadySenders() {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				src, peer := net.Pipe()
				var sender sync.WaitGroup
				defer sender.Wait()
				defer src.Close()

				sender.Go(func() {
					defer peer.Close()
					for _, piece := range pieces {
						if _, err := peer.Write(piece); err != nil {
							return
						}
						time.Sleep(timeout - time.Millisecond)
					}
				})

				var got bytes.Buffer
				c, _ := newTestConn(src, sink{write: got.Write}, timeout)
				err := c.Up.Run()
				if want := slices.Concat(pieces...); err != nil || !bytes.Equal(got.Bytes(), want) {
					t.Errorf("%d of %d bytes have passed, want all; the error is %v", got.Len(), len(want), err)
				}
			})
		})
	}
}
