package epoll

import (
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"net/netip"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/ackproxy/ackproxy/internal/certs/certgen"
)

// TestSecure: frames come back complete and in order from a server with TLS, through a socket with a small buffer, and
// then the connection ends.
func TestSecure(t *testing.T) {
	for _, size := range []int{201, 20_000, 300_000} {
		const frames = 20
		fd, err := Connect(echo(t, size*frames))
		if err != nil {
			t.Fatal(err)
		}
		defer Close(fd)
		if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_SNDBUF, 1); err != nil { // the smallest possible size
			t.Fatal(err)
		}
		w, err := Secure(fd, "")
		if err != nil {
			t.Fatal(err)
		}
		var ids, got []int32
		for i := range int32(frames) {
			ids = append(ids, i*3)
		}
		var in Inbox
		whole := func(h *Head) error {
			if h.Size() != size {
				t.Fatalf("a frame of %d bytes, not %d", h.Size(), size)
			}
			got = append(got, int32(binary.BigEndian.Uint32(h[8:])))
			return nil
		}
		train, buf, full := NewTrain(frame(size), stamp), make([]byte, 30_000), 0
		for sent, off := 0, 0; err == nil; runtime.Gosched() {
			var n int
			if n, off, err = train.Send(w, ids[sent:], off); errors.Is(err, Again) {
				full, err = full+1, nil
			}
			if sent += n; err == nil {
				err = in.Drain(w, buf, true, whole)
			}
		}
		if !errors.Is(err, ErrEnd) || len(got) != frames || size > 100_000 && full == 0 {
			t.Errorf("frames of %d bytes: %d came, then %v; the socket was full %d times", size, len(got), err, full)
		}
		for i, id := range got {
			if id != ids[i] {
				t.Fatalf("frames of %d bytes: answer %d has id %d", size, i, id)
			}
		}
	}
}

// echo starts a server that sends back the first bytes of one client, and closes. It returns the server's address.
func echo(t *testing.T, bytes int) netip.AddrPort {
	t.Helper()
	pair := certgen.NewCA("bench").Server([]string{"127.0.0.1"})
	cert, err := tls.X509KeyPair(pair.Cert, pair.Key)
	if err != nil {
		t.Fatal(err)
	}
	l, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{cert}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		if c, err := l.Accept(); err == nil {
			_, _ = io.CopyN(c, c, int64(bytes))
			c.Close()
		}
	}()
	return netip.MustParseAddrPort(l.Addr().String())
}
