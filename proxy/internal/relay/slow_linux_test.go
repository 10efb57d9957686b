package relay

import (
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

// A loop has no fake clock. So this looks at the deadline, and does not wait for it.
func TestSteadyGetsNewDeadlinesOnALoop(t *testing.T) {
	t.Parallel()
	for name, pieces := range steadySenders() {
		t.Run(name, func(t *testing.T) {
			c := transport{}.connect(t, testLoops(t), nil)
			go io.Copy(io.Discard, c.brokerPeer)
			src := c.Up.reg.src

			deadline := func() time.Time {
				src.mu.Lock()
				defer src.mu.Unlock()
				return src.readDeadline
			}

			for i, piece := range pieces[:len(pieces)-1] { // the last one ends a frame
				sent := time.Now()
				if _, err := c.clientPeer.Write(piece); err != nil {
					t.Fatal(err)
				}
				renewed := func() bool { return deadline().After(sent.Add(c.Up.frameTimeout)) }
				testkit.Eventually(t, fmt.Sprintf("piece %d has renewed the deadline", i), renewed)
			}

			src.handleReadTimeout() // as the timer of an earlier deadline may
			if src.timedOut.Load() {
				t.Error("the source is late, want it to have time until its new deadline")
			}
		})
	}
}
