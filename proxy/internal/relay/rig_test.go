package relay

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/certs/certgen"
)

// filled returns a frame whose body has size times the same byte.
func filled(b byte, size int) []byte {
	frame := binary.BigEndian.AppendUint32(make([]byte, 0, 4+size), uint32(size))
	for range size {
		frame = append(frame, b)
	}
	return frame
}

// passes is a handler that holds every frame whole, and changes none.
type passes struct{}

func (passes) HeaderSize() int                        { return 5 }
func (passes) Check([]byte, int32) error              { return nil }
func (passes) BeginFrame([]byte, int) (Action, error) { return Buffer, nil }
func (passes) HandleFrame([]byte) ([]byte, error)     { return nil, nil }
func (passes) Stream(int) error                       { return nil }
func (passes) Written(int)                            {}
func (passes) EOF(Action) bool                        { return true }

// ends is an owner that passes each end on.
type ends struct {
	conn *Conn
	done chan struct{}
}

func (e *ends) HalfEnded(h *Half, err error) {
	if err == nil {
		err = h.CloseWrite()
	}
	if err != nil {
		e.conn.Fail(err)
	}
}

func (e *ends) Failing(error) bool { return false }

func (e *ends) Ended() {
	e.conn.Close()
	close(e.done)
}

func unlimited() *Budget { return &Budget{Size: 1 << 40} }

// newTestConn returns a connection whose halves pass all frames.
func newTestConn(client, broker net.Conn, frameTimeout time.Duration) (*Conn, <-chan struct{}) {
	e := &ends{done: make(chan struct{})}
	e.conn = NewConn(client, broker, e, frameTimeout)
	e.conn.Up.SetHandler(passes{}, unlimited)
	e.conn.Down.SetHandler(passes{}, unlimited)
	return e.conn, e.done
}

// tcpPair returns both ends of a TCP connection.
func tcpPair(t testing.TB) (near, far net.Conn) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()

	if far, err = net.Dial("tcp", ln.Addr().String()); err == nil {
		near, err = ln.Accept()
	}
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { near.Close(); far.Close() })
	far.SetDeadline(time.Now().Add(2 * time.Minute))
	return near, far
}

var tlsConfigs = sync.OnceValues(func() (server, client *tls.Config) {
	ca := certgen.NewCA("test")
	files := ca.Server([]string{"localhost"})
	certificate, err := tls.X509KeyPair(files.Cert, files.Key)
	if err != nil {
		panic(err)
	}

	trusted := x509.NewCertPool()
	trusted.AddCert(ca.Leaf)
	return &tls.Config{
			Certificates:                []tls.Certificate{certificate},
			SessionTicketsDisabled:      true,
			DynamicRecordSizingDisabled: true,
		},
		&tls.Config{RootCAs: trusted, ServerName: "localhost", DynamicRecordSizingDisabled: true}
})

// secured does the TLS handshake with a peer over a pair of sockets.
func secured(t testing.TB, near, far net.Conn, with Side) (ours, theirs net.Conn) {
	t.Helper()
	server, client := tlsConfigs()
	handshake, config, peer := AcceptTLS, server, tls.Client(far, client)
	if with == Broker {
		handshake, config, peer = ConnectTLS, client, tls.Server(far, server)
	}

	go peer.Handshake()
	ours, err := handshake(t.Context(), near, config)
	if err != nil {
		t.Fatal(err)
	}
	return ours, peer
}

// transport is a way to run a connection.
type transport struct {
	goroutines bool // instead of a loop
	tls        bool // on both sides
}

// notTCP keeps a socket from the loops.
type notTCP struct{ *net.TCPConn }

// running is a started connection, with its two peers.
type running struct {
	*Conn
	clientPeer, brokerPeer net.Conn
	done                   <-chan struct{}
}

// connect starts a connection. handle may replace the handlers.
func (tr transport) connect(t *testing.T, on *Loops, handle func(*Conn)) running {
	t.Helper()
	var ours, theirs [2]net.Conn
	for i, with := range []Side{Client, Broker} {
		ours[i], theirs[i] = tcpPair(t)
		if tr.goroutines {
			ours[i] = notTCP{ours[i].(*net.TCPConn)}
		}
		if tr.tls {
			ours[i], theirs[i] = secured(t, ours[i], theirs[i], with)
		}
	}

	c, done := newTestConn(ours[0], ours[1], time.Minute)
	if handle != nil {
		handle(c)
	}

	c.Start(on)
	t.Cleanup(func() {
		c.Fail(ErrClosed)
		<-done
	})
	return running{c, theirs[0], theirs[1], done}
}

// testLoops returns loops that end with the test, after its connections.
func testLoops(t *testing.T) *Loops {
	ls := new(Loops)
	t.Cleanup(ls.Close)
	return ls
}

// carry writes bytes to one peer, and fails the test unless the other one reads the same.
func carry(t *testing.T, from io.Writer, to io.Reader, p []byte) {
	t.Helper()
	go from.Write(p)
	expect(t, to, p)
}

func expect(t *testing.T, from io.Reader, want []byte) {
	t.Helper()
	got := make([]byte, len(want))
	if n, err := io.ReadFull(from, got); err != nil || string(got) != string(want) {
		t.Fatalf("read %d of %d bytes, the same: %v; %v", n, len(want), string(got) == string(want), err)
	}
}

// sink is a socket that passes what it is sent to a function.
type sink struct {
	net.Conn
	write func([]byte) (int, error)
}

func (s sink) Write(p []byte) (int, error) { return s.write(p) }
