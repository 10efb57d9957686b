package proxy

import (
	"bytes"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"crypto/tls"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/proxy/internal/frames"
	"github.com/ackproxy/ackproxy/proxy/internal/relay"
)

// A client that does not read its responses does not block a drain.
func TestDrainWithAClientThatDoesNotRead(t *testing.T) {
	t.Parallel()
	onBoth(t, func(t *testing.T, src source) {
		answering, answer := make(chan struct{}), opaqueReply(1, 64<<20)
		s := start(t, Config{DrainTimeout: 200 * time.Millisecond, Upstream: []string{script(t, func(c peer) {
			readFrame(c)
			c.Write(answer[:1<<20])
			close(answering)
			c.Write(answer[1<<20:])
		})}}, src)

		c := dial(t, s)
		c.Write(opaque(1, 10))
		<-answering
		stopped := make(chan error, 1)
		go func() { stopped <- s.Shutdown(t.Context()) }()

		select {
		case err := <-stopped:
			if !errors.Is(err, errDrainTimeout) {
				t.Error(err)
			}
		case <-time.After(time.Minute):
			t.Fatal("the drain has not ended after a minute")
		}
	})
}

// taped records what is read from a connection.
type taped struct {
	net.Conn
	read bytes.Buffer
}

func (t *taped) Read(p []byte) (int, error) {
	n, err := t.Conn.Read(p)
	t.read.Write(p[:n])
	return n, err
}

// When a broker closes, the client gets a close_notify and then a FIN.
func TestClientsAreNotifiedOfTheEnd(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"client-tls loop", "client-tls broker-tls loop"} {
		t.Run(name, func(t *testing.T) {
			s := start(t, Config{
				Upstream: []string{script(t, func(c peer) { f, _ := readFrame(c); c.Write(echo(f)) })},
			}, sources[name])

			tcp, err := net.Dial("tcp", s.Addr())
			if err != nil {
				t.Fatal(err)
			}

			tape := &taped{Conn: tcp}
			c := tls.Client(tape, configs()[relay.Broker])
			defer c.Close()

			c.Write(opaque(1, 10))
			if p, err := io.ReadAll(c); err != nil || len(p) != 18 {
				t.Fatalf("got %d bytes and error %v, want 18 bytes and a clean end", len(p), err)
			}

			const alert = "\x17\x03\x03\x00\x13" // an encrypted alert: two bytes, a type and a tag
			all := tape.read.Bytes()
			if last := all[max(0, len(all)-5-0x13):]; !bytes.HasPrefix(last, []byte(alert)) {
				t.Errorf("last TLS record: got %x, want an alert", last)
			}
			if _, err := tcp.Read(make([]byte, 1)); err != io.EOF {
				t.Errorf("read after close_notify: got %v, want EOF", err)
			}
		})
	}
}

// heldBack delays everything after the first write, and then sends it with a single write.
type heldBack struct {
	net.Conn
	begun bool
	held  []byte
}

func (b *heldBack) Write(p []byte) (int, error) {
	if b.begun {
		b.held = append(b.held, p...)
		return len(p), nil
	}
	b.begun = true
	return b.Conn.Write(p)
}

// A request that arrives in the same segment as the end of the handshake is served. This also works on a loop, which
// waits for the socket.
func TestRequestsRightBehindTheHandshake(t *testing.T) {
	t.Parallel()
	for name, src := range sources {
		if !strings.Contains(name, "client-tls") {
			continue
		}

		t.Run(name, func(t *testing.T) {
			tcp, err := net.Dial("tcp", start(t, Config{Upstream: []string{script(t, answering(echo))}}, src).Addr())
			if err != nil {
				t.Fatal(err)
			}
			defer tcp.Close()

			tcp.SetDeadline(time.Now().Add(testkit.Patience))
			held := &heldBack{Conn: tcp}
			c := tls.Client(held, configs()[relay.Broker])
			if _, err := c.Write(opaque(1, 10)); err != nil {
				t.Fatal(err)
			}

			tcp.Write(held.held)
			if f, err := readFrame(c); err != nil || idOf(f, true) != 1 {
				t.Error(err)
			}
		})
	}
}

// A handshake ends in time, and the error names the protocol of the other side.
func TestHandshakesThatFail(t *testing.T) {
	t.Parallel()
	for first, want := range map[string]string{
		"":                       "at once",
		"GET / HTTP/1.1\r\n\r\n": "HTTP request",
		string(opaque(1, 10)):    "not look like a TLS handshake",
	} {
		near, far := pair(t)
		ctx, cancel := context.WithCancelCause(t.Context())
		if first == "" {
			cancel(errors.New("at once"))
		}
		far.Write([]byte(first))
		if _, err := relay.AcceptTLS(ctx, near, configs()[relay.Client]); err == nil ||
			!strings.Contains(frames.SniffHandshake(err, relay.Client).Error(), want) {
			t.Errorf("%q: got %v, want an error that is explained with %q", first, err, want)
		}
		cancel(nil)
	}
}

// sealer encrypts records as a TLS 1.3 client does. It is needed because crypto/tls never requests new keys.
type sealer struct {
	secret, iv []byte
	aead       cipher.AEAD
	records    uint64
}

func (s *sealer) use(secret []byte) {
	block, _ := aes.NewCipher(derive(secret, "key", 16))
	s.aead, _ = cipher.NewGCM(block)
	s.secret, s.iv, s.records = secret, derive(secret, "iv", 12), 0
}

func derive(secret []byte, label string, size int) []byte {
	info := append([]byte{0, byte(size), byte(6 + len(label))}, "tls13 "+label...)
	p, err := hkdf.Expand(sha256.New, secret, string(append(info, 0)), size)
	if err != nil {
		panic(err)
	}
	return p
}

func (s *sealer) seal(kind byte, p []byte) []byte {
	p = append(bytes.Clone(p), kind)
	head := binary.BigEndian.AppendUint16([]byte{0x17, 3, 3}, uint16(len(p)+s.aead.Overhead()))
	nonce := bytes.Clone(s.iv)
	binary.BigEndian.PutUint64(nonce[4:], binary.BigEndian.Uint64(nonce[4:])^s.records)
	s.records++
	return s.aead.Seal(head, nonce, p, head)
}

// update requests new keys from the peer, and changes the sealer's own.
func (s *sealer) update() []byte {
	p := s.seal(0x16, []byte{24, 0, 0, 1, 1})
	s.use(derive(s.secret, "traffic upd", 32))
	return p
}

// A client may request new keys at any time. The half that reads from the client creates the response, and the half
// that writes to it sends the response.
func TestNewKeys(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"client-tls loop", "client-tls broker-tls loop"} {
		t.Run(name, func(t *testing.T) {
			s := start(t, Config{Upstream: []string{script(t, answering(echo))}}, sources[name])
			tcp, err := net.Dial("tcp", s.Addr())
			if err != nil {
				t.Fatal(err)
			}
			defer tcp.Close()

			tcp.SetDeadline(time.Now().Add(time.Minute))
			var keys strings.Builder
			cfg := configs()[relay.Broker].Clone()
			cfg.KeyLogWriter = &keys

			c := tls.Client(tcp, cfg)
			if err := c.Handshake(); err != nil {
				t.Fatal(err)
			}
			if suite := c.ConnectionState().CipherSuite; suite != tls.TLS_AES_128_GCM_SHA256 {
				t.Fatalf("cipher suite: got %s, want TLS_AES_128_GCM_SHA256", tls.CipherSuiteName(suite))
			}

			_, line, _ := strings.Cut(keys.String(), "CLIENT_TRAFFIC_SECRET_0 ")
			secret, _ := hex.DecodeString(strings.Fields(line)[1])
			var out sealer
			out.use(secret)

			for id := range int32(5) {
				f := opaque(id, 10)
				tcp.Write(bytes.Join([][]byte{out.seal(0x17, f[:9]), out.update(), out.seal(0x17, f[9:]), out.update()},
					nil))
				if f, err := readFrame(c); err != nil || idOf(f, true) != id {
					t.Fatalf("did not get response %d (error: %v)", id, err)
				}
			}

			for _, b := range opaque(9, 500)[:500] { // there is no response yet, so the requests pile up
				tcp.Write(append(out.update(), out.seal(0x17, []byte{b})...))
			}

			testkit.Eventually(t, "the end of a client that asks for new keys again and again", func() bool {
				return s.open() == 0
			})
		})
	}
}

// A client that resets its connection within a TLS record, before the proxy reads from it, is noticed.
func TestResetWithinARecord(t *testing.T) {
	t.Parallel()
	t.Run("client-tls", func(t *testing.T) {
		reset := make(chan struct{})
		s := start(t, Config{Upstream: []string{script(t, func(c peer) { readFrame(c) })}}, func(s *Server) {
			speakTLS(s, relay.Client)
			wrap := s.wrapConn
			s.wrapConn = func(c net.Conn) net.Conn {
				c = wrap(c)
				if _, secure := c.(*tls.Conn); secure {
					<-reset
				}
				return c
			}
		})

		c := dial(t, s).(*tlsPeer)
		if err := c.Handshake(); err != nil {
			t.Fatal(err)
		}

		c.tcp.Write([]byte{23, 3, 3, 0, 100, 1, 2, 3})
		c.tcp.SetLinger(0)
		c.tcp.Close()
		close(reset)
		testkit.Eventually(t, "the connection's end", func() bool { return s.open() == 0 && s.lastConnID.Load() == 1 })
	})
}
