package epoll

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// Wire is one end of a connection. Its methods never wait. They return Again instead.
type Wire interface {
	// Recv reads at most n bytes. If that is more than b can hold, all of them are dropped. At the end of the input it
	// returns 0 and no error.
	Recv(b []byte, n int) (int, error)
	// Send writes as much of b as possible. The next call must begin with the rest.
	Send(b []byte) (int, error)
}

// Socket is a plain socket.
type Socket int

// session is a client's TLS connection on a socket.
type session struct {
	net.Conn // nil: tls.Conn calls only the methods below
	socket   Socket
	tls      *tls.Conn
	ready    bool   // the handshake is complete
	dry      bool   // the last read has emptied the socket
	out      []byte // encrypted bytes
	left     []byte // the part of out that is not sent yet
}

// sealed is how many bytes are encrypted at a time.
const sealed = 64 << 10

// Secure does the TLS handshake of a client on a socket, and waits for it. All servers must choose TLS 1.3 with
// AES-128-GCM, so that they can be compared.
func Secure(fd int, serverName string) (Wire, error) {
	s := &session{socket: Socket(fd)}
	s.tls = tls.Client(s, &tls.Config{ServerName: serverName, InsecureSkipVerify: true, MinVersion: tls.VersionTLS13, DynamicRecordSizingDisabled: true})
	if err := s.tls.Handshake(); err != nil {
		return nil, fmt.Errorf("TLS handshake: %w", err)
	}
	if suite := s.tls.ConnectionState().CipherSuite; suite != tls.TLS_AES_128_GCM_SHA256 {
		return nil, fmt.Errorf("the server chose %s", tls.CipherSuiteName(suite))
	}
	s.ready = true
	return s, nil
}

func (s *session) Recv(b []byte, most int) (n int, err error) {
	for s.dry = false; n < most && err == nil; {
		at, k := n%len(b), 0
		k, err = s.tls.Read(b[at:min(len(b), at+most-n)])
		n += k
	}
	if n > 0 || errors.Is(err, io.EOF) {
		err = nil // the error will be returned again by the next call
	}
	return n, err
}

// Send reports the last byte of an encrypted block only when the whole block is sent. So the caller calls again while
// something is left.
func (s *session) Send(b []byte) (n int, err error) {
	for n < len(b) {
		if len(s.left) == 0 {
			size := min(len(b)-n, sealed)
			s.out = s.out[:0]
			if _, err := s.tls.Write(b[n : n+size]); err != nil {
				return n, err
			}
			s.left = s.out
			n += size - 1
		}
		k, err := s.socket.Send(s.left)
		if err != nil && (n == 0 || !errors.Is(err, Again)) {
			return n, err
		}
		if s.left = s.left[k:]; len(s.left) > 0 {
			return n, nil
		}
		n++
	}
	return n, nil
}

// Read is called by tls. It waits only during the handshake.
func (s *session) Read(b []byte) (n int, err error) {
	switch {
	case !s.ready:
		n, err = unix.Read(int(s.socket), b)
	case s.dry:
		return 0, Again
	default:
		n, err = s.socket.Recv(b, len(b))
		s.dry = n < len(b)
	}
	if n == 0 && err == nil {
		err = io.EOF
	}
	return max(n, 0), err
}

// Write is called by tls.
func (s *session) Write(b []byte) (int, error) {
	if !s.ready {
		return s.socket.Send(b)
	}
	s.out = append(s.out, b...)
	return len(b), nil
}

// SetWriteDeadline is called by tls. Writes never wait.
func (s *session) SetWriteDeadline(time.Time) error { return nil }
