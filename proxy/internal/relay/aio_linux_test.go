package relay

import (
	"bytes"
	"errors"
	"syscall"
	"testing"
)

// Both ways to send a batch have the same results, for sockets that take all, a part or nothing, or are closed.
func TestSendsOfABatch(t *testing.T) {
	t.Parallel()
	const size, small = 1 << 20, 100
	out := bytes.Repeat([]byte("0123456"), size/7+1)
	for _, refused := range []bool{false, true} {
		l := &eventLoop{aio: &aio{refused: refused}}
		defer l.aio.close()

		sends, peers := make([]batchedSend, maxEvents+minSubmitted), []int{}
		for i := range sends {
			fds, err := syscall.Socketpair(syscall.AF_UNIX,
				syscall.SOCK_STREAM|syscall.SOCK_NONBLOCK|syscall.SOCK_CLOEXEC, 0)
			if err != nil {
				t.Fatal(err)
			}
			defer syscall.Close(fds[0])
			defer syscall.Close(fds[1])
			sends[i] = batchedSend{fd: fds[0], bytes: out[i : i+small]}
			peers = append(peers, fds[1])
		}

		partly, full, closed := &sends[0], &sends[1], &sends[2]
		partly.bytes = out[:size]
		syscall.SetsockoptInt(partly.fd, syscall.SOL_SOCKET, syscall.SO_SNDBUF, 8<<10)
		(&flood{frame: out}).fill(full.fd)
		syscall.Shutdown(closed.fd, syscall.SHUT_WR)

		calls := 0
		for rest := sends; len(rest) > 0; calls++ {
			rest = rest[l.trySends(rest):]
		}

		if want := map[bool]int{false: 2, true: len(sends)}[l.aio.refused]; calls != want { // a sandbox may refuse, too
			t.Errorf("refused: %v; %d calls, want %d", l.aio.refused, calls, want)
		}
		if partly.sent == 0 || partly.sent == size || partly.err != nil || full.sent != 0 || full.err != nil ||
			!errors.Is(closed.err, syscall.EPIPE) {
			t.Errorf("refused %v: sent %d and %d with errors %v, %v and %v, want a part, nothing, and EPIPE only for the last",
				refused, partly.sent, full.sent, partly.err, full.err, closed.err)
		}

		for i := 3; i < len(sends); i++ {
			got := make([]byte, 2*small)
			n, _ := syscall.Read(peers[i], got)
			if s := sends[i]; s.sent != small || s.err != nil || !bytes.Equal(got[:max(n, 0)], out[i:i+small]) {
				t.Errorf("refused %v: send %d: got %+v and read %d bytes, want all of it delivered", refused, i, s, n)
			}
		}
	}
}

// Whatever error a sandbox gives a submitted write, the bytes arrive once, and later batches take the other way.
func TestRefusedWriteFallsBack(t *testing.T) {
	t.Parallel()
	for _, refusal := range []syscall.Errno{syscall.ESPIPE, syscall.EINVAL, syscall.EOPNOTSUPP, syscall.EPERM,
		syscall.EBADF} {
		fds, err := syscall.Socketpair(syscall.AF_UNIX,
			syscall.SOCK_STREAM|syscall.SOCK_NONBLOCK|syscall.SOCK_CLOEXEC, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer syscall.Close(fds[0])
		defer syscall.Close(fds[1])

		var a aio
		s := batchedSend{fd: fds[0], bytes: []byte("frame")}
		a.applyResult(&s, -int64(refusal))

		n, _ := syscall.Read(fds[1], make([]byte, 100))
		if s.sent != 5 || s.err != nil || n != 5 || !a.refused {
			t.Errorf("%v: got sent %d, read %d, error %v, refused %v, want 5, 5, nil, true",
				refusal, s.sent, n, s.err, a.refused)
		}

		syscall.Shutdown(fds[0], syscall.SHUT_WR)
		a.applyResult(&s, -int64(refusal))
		if !errors.Is(s.err, syscall.EPIPE) {
			t.Errorf("%v: closed socket: got error %v, want EPIPE", refusal, s.err)
		}
	}
}
