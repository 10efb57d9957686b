package proxy

import (
	"errors"
	"net"
	"syscall"
	"testing"
	"time"
)

// pair returns both ends of a TCP connection.
func pair(t *testing.T) (a, b net.Conn) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()

	if a, err = net.Dial("tcp", ln.Addr().String()); err == nil {
		b, err = ln.Accept()
	}
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { a.Close(); b.Close() })
	return a, b
}

// When the server stops, it resets clients that have not received any byte yet. To them it looks as if the broker is
// down. Some clients give up for good after a FIN.
func TestStopsBeforeTheFirstAnswer(t *testing.T) {
	t.Parallel()
	onBoth(t, func(t *testing.T, src source) {
		t.Run("while the broker is dialled", func(t *testing.T) {
			addr, connected := script(t, answering(echo)), make(chan struct{})
			s := start(t, Config{Upstream: []string{addr}}, func(s *Server) {
				src(s)
				wrap := s.wrapConn
				s.wrapConn = func(c net.Conn) net.Conn { // called after the broker was dialled
					<-connected
					s.mu.Lock()
					s.stopped = true
					s.mu.Unlock()
					return wrap(c)
				}
			})

			c := dial(t, s)
			close(connected)
			wantReset(t, c)
		})

		t.Run("while the broker thinks", func(t *testing.T) {
			asked := make(chan struct{})
			addr := script(t, answering(func([]byte) []byte { close(asked); return nil }))
			s := start(t, Config{Upstream: []string{addr}, DrainTimeout: time.Nanosecond}, src)
			c := dial(t, s)
			c.Write(opaque(1, 10))
			<-asked
			if err := s.Shutdown(t.Context()); !errors.Is(err, errDrainTimeout) {
				t.Error(err)
			}
			wantReset(t, c)
		})
	})
}

func wantReset(t *testing.T, c net.Conn) {
	t.Helper()
	if n, err := c.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("%d bytes, %v: want a reset", n, err)
	}
}
