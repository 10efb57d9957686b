package relay

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// byFirstByte is a handler whose frames say what happens to them.
type byFirstByte struct {
	passes
	half    *Half
	written *atomic.Int64
}

const (
	forwarded = iota
	held
	replaced
	dropped
	streamed
	delayed
	treatments
)

func (byFirstByte) BeginFrame(p []byte, _ int) (Action, error) {
	switch p[4] {
	case forwarded:
		return Forward, nil
	case streamed:
		return Stream, nil
	}
	return Buffer, nil
}

func (b byFirstByte) HandleFrame(frame []byte) ([]byte, error) {
	switch frame[4] {
	case replaced:
		return filled('r', 7), nil
	case dropped:
		return []byte{}, nil
	case delayed:
		return nil, b.half.Delay(time.Microsecond)
	}
	return nil, nil
}

// Stream changes the last byte of a frame.
func (b byFirstByte) Stream(frame int) error {
	window := b.half.Window(frame)
	last, err := window(frame-1, 1)
	if err != nil {
		return err
	}
	last[0] = 's'
	_, err = window(1, 0)
	return err
}

func (b byFirstByte) Written(n int) { b.written.Add(int64(n)) }

// randomFrames returns frames for byFirstByte, and what must become of them.
func randomFrames(random *rand.Rand, count int) (in, out []byte) {
	for range count {
		size := 1 + random.IntN(300)
		if random.IntN(12) == 0 {
			size = []int{BufferSize - 4, BufferSize - 3, 2 * BufferSize, CopyThreshold + BufferSize}[random.IntN(4)]
		}

		frame := filled(byte(random.IntN(treatments)), size)
		in = append(in, frame...)
		switch {
		case frame[4] == replaced:
			frame = filled('r', 7)
		case frame[4] == dropped:
			frame = nil
		case frame[4] == streamed && len(frame) > BufferSize:
			frame[len(frame)-1] = 's'
		}

		out = append(out, frame...)
	}

	return in, out
}

// However the bytes are cut, each frame gets its treatment, in order. A FIN is passed on.
func TestFramesKeepTheirOrder(t *testing.T) {
	t.Parallel()
	for seed, tr := range []transport{{}, {tls: true}, {goroutines: true}, {goroutines: true, tls: true}} {
		t.Run(fmt.Sprintf("%+v", tr), func(t *testing.T) {
			const count = 200
			var written atomic.Int64
			c := tr.connect(t, testLoops(t), func(c *Conn) {
				c.Up.SetHandler(byFirstByte{half: &c.Up, written: &written}, unlimited)
				c.Down.SetHandler(byFirstByte{half: &c.Down, written: &written}, unlimited)
			})

			random := rand.New(rand.NewPCG(uint64(seed), 1))
			for _, peers := range [][2]net.Conn{{c.brokerPeer, c.clientPeer}, {c.clientPeer, c.brokerPeer}} {
				in, want := randomFrames(random, count)
				cuts := rand.New(rand.NewPCG(random.Uint64(), 2))
				go func() {
					for len(in) > 0 {
						n := min(len(in), 1+cuts.IntN(1<<cuts.IntN(18)))
						peers[0].Write(in[:n])
						in = in[n:]
					}
				}()
				expect(t, peers[1], want)
			}

			for _, peers := range [][2]net.Conn{{c.brokerPeer, c.clientPeer}, {c.clientPeer, c.brokerPeer}} {
				peers[0].(interface{ CloseWrite() error }).CloseWrite()
				if rest, err := io.ReadAll(peers[1]); err != nil || len(rest) > 0 {
					t.Fatalf("got %d more bytes and error %v, want a clean end", len(rest), err)
				}
			}

			<-c.done
			if c.Err() != nil || written.Load() != 2*count {
				t.Errorf("got %d frames written and error %v, want %d and nil", written.Load(), c.Err(), 2*count)
			}
		})
	}
}

// When a connection fails, reading ends, even if a half removes a deadline at the same moment.
func TestFailureOutlivesDeadlines(t *testing.T) {
	t.Parallel()
	for _, on := range []bool{false, true} {
		client, far := tcpPair(t)
		broker, _ := tcpPair(t)
		c, _ := newTestConn(client, broker, time.Hour)
		c.Fail(syscall.ECONNRESET)

		if err := c.Up.setFrameDeadline(on); err != nil {
			t.Fatal(err)
		}

		ended := make(chan struct{})
		go func() {
			defer close(ended)
			client.Read(make([]byte, 1))
		}()

		select {
		case <-ended:
		case <-time.After(time.Minute):
			t.Error("the client is still read from")
			far.Close()
			<-ended
		}
	}
}

// endless is a connection with frames that arrive faster than they can be read, after an incomplete one.
type endless struct {
	net.Conn
	frame []byte
	until time.Time
	at    int
	began bool
	late  atomic.Bool
	timer *time.Timer
}

func (e *endless) Read(p []byte) (int, error) {
	time.Sleep(time.Millisecond) // lets the fake clock go on
	if e.late.Load() {
		return 0, os.ErrDeadlineExceeded
	}
	if !e.began {
		e.began, e.at = true, 100
		return copy(p, e.frame[:e.at]), nil
	}
	if time.Now().After(e.until) {
		return 0, io.EOF
	}

	n := 0
	for n < len(p) {
		k := copy(p[n:], e.frame[e.at:])
		n, e.at = n+k, (e.at+k)%len(e.frame)
	}
	return n, nil
}

func (e *endless) SetReadDeadline(t time.Time) error {
	if e.timer != nil {
		e.timer.Stop()
	}
	e.late.Store(false)
	if !t.IsZero() {
		e.timer = time.AfterFunc(time.Until(t), func() { e.late.Store(true) })
	}
	return nil
}

// A direction whose reads are always full never parks. It must not count as slow.
func TestSaturatedIsNotSlow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const timeout = 50 * time.Millisecond
		src := &endless{frame: filled(1, 1000), until: time.Now().Add(4 * timeout)}
		c, _ := newTestConn(src, sink{write: io.Discard.Write}, timeout)
		if err := c.Up.Run(); err != nil {
			t.Fatal(err)
		}
	})
}

// Answers that arrive at the same time, and do not fit together, must not take the room of a smaller one that does.
func TestAnAnswerClaimsAllItsMemoryAtOnce(t *testing.T) {
	t.Parallel()
	answers := &Budget{Size: 512 << 10}
	begin := func(frame int) error {
		h := &Half{side: Broker, frameSize: frame, memory: Reservation{From: func() *Budget { return answers }}}
		h.acquireBuffer()
		t.Cleanup(h.releaseMemory)
		return h.startLargeFrame()
	}

	if first, second := begin(340<<10), begin(340<<10); first != nil || !errors.Is(second, ErrBuffered) {
		t.Errorf("two large responses: got %v and %v, want nil and ErrBuffered", first, second)
	}
	if err := begin(110 << 10); err != nil {
		t.Errorf("a smaller response: got %v, want nil", err)
	}
}
