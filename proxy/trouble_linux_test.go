package proxy

import (
	"errors"
	"net"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

// Whatever error a sandbox gives a submitted write, the bytes arrive once, and later batches take the other way.
func TestRefusedWriteFallsBack(t *testing.T) {
	t.Parallel()
	for _, refusal := range []syscall.Errno{syscall.ESPIPE, syscall.EINVAL, syscall.EOPNOTSUPP, syscall.EPERM, syscall.EBADF} {
		fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_NONBLOCK|syscall.SOCK_CLOEXEC, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer syscall.Close(fds[0])
		defer syscall.Close(fds[1])
		var a aio
		s := batchedSend{fd: fds[0], bytes: []byte("frame")}
		a.note(&s, -int64(refusal))
		n, _ := syscall.Read(fds[1], make([]byte, 100))
		if s.sent != 5 || s.err != nil || n != 5 || !a.refused {
			t.Errorf("%v: sent %d, read %d, error %v, refused: %v", refusal, s.sent, n, s.err, a.refused)
		}
		syscall.Shutdown(fds[0], syscall.SHUT_WR)
		a.note(&s, -int64(refusal))
		if !errors.Is(s.err, syscall.EPIPE) {
			t.Errorf("%v: a closed socket has the error %v", refusal, s.err)
		}
	}
}

func TestProbeWaitsForAStuckLoop(t *testing.T) {
	t.Parallel()
	var ls loops
	l, err := ls.pick()
	if err != nil {
		t.Fatal(err)
	}
	defer ls.close()
	testkit.Eventually(t, "an idle loop", func() bool { return l.progress.Load()%2 == 0 })
	ls.awaitProgress()

	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.Close(fds[0])
	defer syscall.Close(fds[1])
	l.mu.Lock() // the loop needs the lock for the event of the new socket
	unlock := sync.OnceFunc(l.mu.Unlock)
	defer unlock()
	if err := l.add(&socket{fd: fds[0]}, nil); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "a busy loop", func() bool { return l.progress.Load()%2 == 1 })
	returned := make(chan struct{})
	go func() {
		ls.awaitProgress()
		close(returned)
	}()
	select {
	case <-returned:
		t.Error("the probe has returned while the loop is stuck")
	case <-time.After(100 * time.Millisecond):
	}
	unlock()
	<-returned
}

func TestProxyHeaderWithMixedFamilies(t *testing.T) {
	t.Parallel()
	for header, want := range map[string]string{
		"PROXY TCP4 192.0.2.7 2001:db8::1 4711 9092\r\n":    "192.0.2.7:4711",
		"PROXY TCP6 2001:db8::7 192.0.2.1 4711 9092\r\n":    "[2001:db8::7]:4711",
		"PROXY TCP6 192.0.2.7 2001:db8::1 4711 9092\r\n":    "192.0.2.7:4711",
		"PROXY TCP6 ::ffff:192.0.2.7 10.0.0.1 4711 443\r\n": "192.0.2.7:4711",
		"PROXY TCP6 fe80::7%eth0 192.0.2.1 4711 9092\r\n":   "",
		"PROXY TCP6 2001:db8::7 kafka 4711 9092\r\n":        "",
		"PROXY TCP6 2001:db8::7 192.0.2.1 65536 9092\r\n":   "",
		"PROXY TCP6 2001:db8::7 192.0.2.1 4711 9092\n":      "",
	} {
		got, err := readProxyHeader(t.Context(), connWith(t, header))
		if want == "" && err == nil || want != "" && (err != nil || got.String() != want) {
			t.Errorf("%q: %v, %v", header, got, err)
		}
	}
}

// connWith returns an accepted connection whose client has sent a text.
func connWith(t *testing.T, text string) net.Conn {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	client, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	client.Write([]byte(text))
	c, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}
