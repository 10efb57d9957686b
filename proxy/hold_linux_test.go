package proxy

import (
	"io"
	"net"
	"syscall"
	"testing"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

// A broker that speaks TLS drops answers under way when its client closes. So it is told of the close only after the
// last answer.
func TestTheClientsEndWaitsForAnswers(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"broker-tls net.Conn", "client-tls broker-tls loop"} {
		t.Run(name, func(t *testing.T) {
			const requests = 40
			ended, over := make(chan struct{}), make(chan error, 1)
			s := start(t, Config{Upstream: []string{script(t, func(c peer) {
				var all [][]byte
				for range requests {
					f, _ := readFrame(c)
					all = append(all, echo(f))
				}

				<-ended
				if hasFIN(t, c.(*tlsPeer).tcp) {
					t.Error("the client's end has come before the answers")
				}

				for _, a := range all {
					c.Write(a)
				}

				_, err := c.Read(make([]byte, 1))
				over <- err
			})}}, sources[name])

			c := dial(t, s)
			for id := range int32(requests) {
				c.Write(opaque(id, 10))
			}

			c.CloseWrite()
			testkit.Eventually(t, "the end of the client's half", func() bool { return oneHalf(s) })
			close(ended)

			for id := range int32(requests) {
				if f, err := readFrame(c); err != nil || idOf(f, true) != id {
					t.Fatalf("did not get response %d (error: %v)", id, err)
				}
			}

			if err := <-over; err != io.EOF {
				t.Errorf("broker read: got %v, want EOF", err)
			}
			if _, err := c.Read(make([]byte, 1)); err != io.EOF {
				t.Errorf("client read: got %v, want EOF", err)
			}
		})
	}
}

// hasFIN reports whether the peer has closed its half of c, even if there is unread input.
func hasFIN(t *testing.T, c *net.TCPConn) bool {
	const closeWait = 8 // TCP_CLOSE_WAIT, as in the first byte of struct tcp_info
	raw, err := c.SyscallConn()
	if err != nil {
		t.Error(err)
		return false
	}

	var state byte
	raw.Control(func(fd uintptr) {
		info, _ := syscall.GetsockoptInet4Addr(int(fd), syscall.IPPROTO_TCP, syscall.TCP_INFO)
		state = info[0]
	})
	return state == closeWait
}
