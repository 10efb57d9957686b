package relay

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"time"
)

// AcceptTLS does the TLS handshake with a client, and returns a connection for NewConn. The handshake may take until
// ctx ends. The caller still owns c, and has to close only c after an error.
func AcceptTLS(ctx context.Context, c net.Conn, cfg *tls.Config) (*tls.Conn, error) {
	return handshakeTLS(ctx, c, cfg, tls.Server, Client)
}

// ConnectTLS does the same with a broker. cfg names the host that the broker's certificate must be valid for.
func ConnectTLS(ctx context.Context, c net.Conn, cfg *tls.Config) (*tls.Conn, error) {
	return handshakeTLS(ctx, c, cfg, tls.Client, Broker)
}

func handshakeTLS(
	ctx context.Context,
	c net.Conn,
	cfg *tls.Config,
	newTLSConn func(net.Conn, *tls.Config) *tls.Conn,
	peer Side,
) (*tls.Conn, error) {
	s := &tlsSession{Conn: c}
	s.tls = newTLSConn(s, cfg)
	stop := context.AfterFunc(ctx, func() { c.SetDeadline(time.Unix(1, 0)) })
	err := s.tls.Handshake()
	if !stop() {
		err = errors.Join(context.Cause(ctx), err)
	}
	if err != nil {
		return nil, fmt.Errorf("TLS handshake with the %s: %w", peer, err)
	}

	s.handshakeDone = true
	return s.tls, nil
}

// tlsSession is the TLS state of one end of a connection, separate from the socket. After the handshake, its tls.Conn
// reads bytes that a half has received. What it writes waits in memory until a half sends it. So waiting, loops, resets
// and closing work on the socket as they do without TLS.
type tlsSession struct {
	net.Conn      // the socket; used for the handshake and for blocking reads
	tls           *tls.Conn
	handshakeDone bool // the handshake is complete

	// Used by the half that reads.
	nonBlocking     bool              // reads must not wait
	in              *[BufferSize]byte // in[r:w] has arrived; nil: nothing has
	r, w            int
	readErr         error   // the error or EOF that ended reading from the socket
	recordHeader    [5]byte // header of the record that tls is reading
	recordBytesRead int     // bytes of that record that tls has already

	// guards the fields below: the reading half writes, too, such as alerts and responses to a KeyUpdate
	mu      sync.Mutex
	out     []byte // encrypted bytes for the half that sends
	sending bool   // the sending half is about to call takeCiphertext
}

// unwrapTLS returns the socket below c, and its TLS session, which is nil without TLS.
func unwrapTLS(c net.Conn) (net.Conn, *tlsSession) {
	if t, ok := c.(*tls.Conn); ok {
		if s, ok := t.NetConn().(*tlsSession); ok {
			return s.Conn, s
		}
	}
	return c, nil
}

// ReplaceSocket puts a socket in the place of the wrapper over which a handshake has run. Loops take only raw sockets.
func ReplaceSocket(secured *tls.Conn, socket net.Conn) { secured.NetConn().(*tlsSession).Conn = socket }

// errWouldBlock is the error of a non-blocking read when no input has arrived. It must be a time-out, because any other
// error would make the tls.Conn unusable.
var errWouldBlock = os.ErrDeadlineExceeded

// Read is called by tls. It never reads past the end of a record. Otherwise tls would buffer the rest, and a request
// that directly follows the handshake would no longer be found in the socket.
func (s *tlsSession) Read(p []byte) (n int, err error) {
	p = p[:min(len(p), s.recordBytesLeft())]
	isInRecordBody := s.handshakeDone && s.recordBytesRead >= len(s.recordHeader)
	if s.in == nil && !s.nonBlocking && isInRecordBody {
		s.fillInputBuffer(func(p []byte) (int, bool, error) { n, err := s.Conn.Read(p); return n, true, err })
	}

	switch {
	case s.in != nil:
		n = copy(p, s.in[s.r:s.w])
		s.r += n
		if s.r == s.w {
			bufferPool.Put(s.in)
			s.in = nil
		}
	case s.readErr != nil:
		return 0, s.readErr
	case s.nonBlocking:
		return 0, errWouldBlock
	default: // waits for the header of a record without a buffer
		n, err = s.Conn.Read(p)
	}

	if s.recordBytesRead < len(s.recordHeader) {
		copy(s.recordHeader[s.recordBytesRead:], p[:n])
	}

	s.recordBytesRead += n
	if s.recordBytesLeft() == 0 {
		s.recordBytesRead = 0
	}
	return n, err
}

// recordBytesLeft returns how many bytes are left of the record that tls reads. Before the header is complete, it
// returns what is left of the header.
func (s *tlsSession) recordBytesLeft() int {
	if s.recordBytesRead < len(s.recordHeader) {
		return len(s.recordHeader) - s.recordBytesRead
	}
	return len(s.recordHeader) + int(binary.BigEndian.Uint16(s.recordHeader[3:])) - s.recordBytesRead
}

// decryptAvailable decrypts what has arrived, until p is full, because a large frame takes many records. poll reads
// from the socket. The results are the same as for poll.
func (s *tlsSession) decryptAvailable(
	p []byte,
	poll func([]byte) (int, bool, error),
) (n int, mayHaveMore bool, err error) {
	s.nonBlocking = true
	mayHaveMore = true
	for n < len(p) && err == nil {
		var k int
		k, err = s.tls.Read(p[n:])
		n += k
		if err == errWouldBlock && mayHaveMore {
			mayHaveMore = s.fillInputBuffer(poll)
			err = nil
		}
	}

	s.nonBlocking = false
	if n > 0 {
		return n, err != errWouldBlock, nil // any other error will be returned again by the next call
	}
	if err == io.EOF {
		err = nil
	}
	return 0, false, err
}

// fillInputBuffer reads what the socket has, and reports whether there may be more.
func (s *tlsSession) fillInputBuffer(poll func([]byte) (int, bool, error)) (mayReadMore bool) {
	b := bufferPool.Get().(*[BufferSize]byte)
	n, mayHaveMore, err := poll(b[:])
	if n > 0 {
		s.in = b
		s.r = 0
		s.w = n
		return mayHaveMore
	}

	bufferPool.Put(b)
	if err == nil {
		err = io.EOF
	}
	if err != errWouldBlock {
		s.readErr = err
	}
	return false
}

// maxUnsent limits the bytes that wait for the sending half while it has nothing to send. It is enough for about a
// hundred responses to KeyUpdates.
const maxUnsent = 4 << 10

var errKeyUpdates = errors.New("tls: too many requests for new keys")

// Write is called by tls. It never waits.
func (s *tlsSession) Write(p []byte) (int, error) {
	if !s.handshakeDone {
		return s.Conn.Write(p)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.sending && len(s.out)+len(p) > maxUnsent {
		return 0, errKeyUpdates
	}
	s.out = append(s.out, p...)
	return len(p), nil
}

// SetLinger is called by package certs, to reset a client.
func (s *tlsSession) SetLinger(sec int) error {
	if tcp, ok := s.Conn.(interface{ SetLinger(int) error }); ok {
		return tcp.SetLinger(sec)
	}
	return nil
}

// SetWriteDeadline is called by tls. It does nothing, because writes never wait.
func (s *tlsSession) SetWriteDeadline(time.Time) error { return nil }

var ciphertextPool = sync.Pool{New: func() any { return new([]byte) }}

// writeEncrypted encrypts and sends p. It does so in blocks of up to 256 KiB, with one write for each.
func (h *Half) writeEncrypted(p []byte) error {
	for len(p) > 0 {
		n := min(len(p), len(copyBuffer{}))
		if err := h.dstTLS.encryptAndSend(p[:n], h.sendToDestination); err != nil {
			return err
		}
		p = p[n:]
	}
	return nil
}

// encryptAndSend encrypts and sends p. Anything that the reading half has left for the peer goes first.
func (s *tlsSession) encryptAndSend(p []byte, send func([]byte) error) error {
	b := ciphertextPool.Get().(*[]byte)
	defer ciphertextPool.Put(b)

	s.mu.Lock()
	s.out = append((*b)[:0], s.out...)
	s.sending = true
	s.mu.Unlock()

	_, err := s.tls.Write(p)
	*b = s.takeCiphertext()
	if err != nil {
		return err
	}
	return send(*b)
}

// sendCloseNotify sends a close_notify.
func (s *tlsSession) sendCloseNotify(send func([]byte) error) error {
	if err := s.tls.CloseWrite(); err != nil {
		return err
	}
	return send(s.takeCiphertext())
}

func (s *tlsSession) takeCiphertext() []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := s.out
	s.out = nil
	s.sending = false
	return out
}
