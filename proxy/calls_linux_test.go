package proxy

import (
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

// TestSystemCalls: a request and its answer need two system calls in each direction, a read and a write. The system
// calls of Go's poller are not included. The benchmark counts those.
func TestSystemCalls(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"loop", "client-tls loop", "client-tls broker-tls loop"} {
		t.Run(name, func(t *testing.T) {
			s := start(t, Config{Upstream: []string{script(t, answering(func(f []byte) []byte { return shareAckReply(idOf(f, false), 0) }))}}, sources[name])
			c := dial(t, s)
			const n = 200
			var on *conn
			for id := range int32(n) {
				if _, err := c.Write(shareAck(id, 1, 3)); err != nil {
					t.Fatal(err)
				}
				if _, err := readFrame(c); err != nil {
					t.Fatal(err)
				}
				s.mu.Lock()
				for on = range s.conns {
				}
				s.mu.Unlock()
			}
			on.mu.Lock()
			_, loops := on.ends.client.(*socket)
			on.mu.Unlock()
			if loops != strings.Contains(name, "loop") {
				t.Error("on a loop: ", loops)
			}
			c.CloseWrite()
			closedBy(c)
			testkit.Eventually(t, "ended", func() bool { return on.left.Load() == 0 })
			const ends = 8 // the first read finds nothing, and the last one finds a FIN
			if calls := on.up.calls + on.down.calls; calls > 4*n+ends || calls < 4*n {
				t.Errorf("%d system calls for %d requests", calls, n)
			}
		})
	}
}
