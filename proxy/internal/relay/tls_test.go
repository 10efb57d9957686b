package relay

import (
	"net"
	"testing"
)

// A large write needs only one write to the socket, although it has many TLS records.
func TestLargeWritesStayLarge(t *testing.T) {
	t.Parallel()
	near, far := tcpPair(t)
	ours, theirs := secured(t, near, far, Client)
	const blocks = 16
	large := filled('x', blocks*len(copyBuffer{})-4)
	writes := make(chan int, 1)
	go func() {
		n := 0
		h := &Half{dst: sink{write: func(p []byte) (int, error) { n++; return near.Write(p) }}}
		_, h.dstTLS = unwrapTLS(ours)
		if err := h.Write(large); err != nil {
			t.Error(err)
		}
		writes <- n
	}()

	expect(t, theirs, large)
	if n := <-writes; n != blocks {
		t.Errorf("%d writes, want %d", n, blocks)
	}
}

// BenchmarkTLS measures the encryption and decryption of a small frame, without system calls.
func BenchmarkTLS(b *testing.B) {
	near, far := net.Pipe()
	defer near.Close()

	serverConfig, clientConfig := tlsConfigs()
	clients := make(chan net.Conn, 1)
	go func() {
		c, _ := ConnectTLS(b.Context(), far, clientConfig)
		clients <- c
	}()

	server, err := AcceptTLS(b.Context(), near, serverConfig)
	if err != nil {
		b.Fatal(err)
	}

	_, from := unwrapTLS(<-clients)
	_, to := unwrapTLS(server)
	frame, buffer := filled('x', 150), make([]byte, BufferSize)
	b.ReportAllocs()

	for b.Loop() {
		err := from.encryptAndSend(frame, func(encrypted []byte) error {
			_, _, err := to.decryptAvailable(buffer, func(p []byte) (int, bool, error) {
				return copy(p, encrypted), false, nil
			})
			return err
		})
		if err != nil {
			b.Fatal(err)
		}
	}
}
