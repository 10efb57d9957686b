package proxy

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"net"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

// notifies lets every frame pass, and calls a function after each write.
type notifies struct {
	passes
	f func()
}

func (n notifies) written(int) { n.f() }

// socketPairs returns both ends of a connection to a client, and of one to a broker.
func socketPairs(t *testing.T) (ours, theirs [2]int) {
	t.Helper()
	for i := range ours {
		fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_NONBLOCK|syscall.SOCK_CLOEXEC, 0)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { syscall.Close(fds[0]); syscall.Close(fds[1]) })
		ours[i], theirs[i] = fds[0], fds[1]
	}
	return ours, theirs
}

// join puts a connection on l whose broker reads all, and returns the client's socket. written is called after each write.
func join(t *testing.T, l *loop, timeout time.Duration, written func(up *half)) (client int) {
	t.Helper()
	c := &conn{failed: make(chan struct{})}
	ours, theirs := socketPairs(t)
	discarded := make([]byte, 4*bufferSize)
	c.down = &half{limits: &limits{}}
	c.up = &half{limits: &limits{maxFrame: 1 << 20, headerTimeout: timeout}, d: notifies{f: func() {
		syscall.Read(theirs[1], discarded)
		written(c.up)
	}}}
	if err := l.take(c, ours); err != nil {
		t.Fatal(err)
	}
	return theirs[0]
}

// runLoop returns a loop, and a function that ends it. Call that before the sockets are closed.
func runLoop(t *testing.T) (*loop, func()) {
	t.Helper()
	var work sync.WaitGroup
	l, err := newLoop(&work)
	if err != nil {
		t.Fatal(err)
	}
	return l, func() {
		l.file.Close()
		work.Wait()
	}
}

// flood writes the same frame again and again.
type flood struct {
	frame, rest []byte // rest did not fit
}

func (f *flood) fill(fd int) {
	for n, err := 0, error(nil); err == nil; f.rest = f.rest[max(n, 0):] {
		if len(f.rest) == 0 {
			f.rest = f.frame
		}
		n, err = syscall.Write(fd, f.rest)
	}
}

// A connection whose input never ends does not keep the others on its loop waiting.
func TestBusyConnectionsShareTheirLoop(t *testing.T) {
	t.Parallel()
	l, stop := runLoop(t)
	defer stop()
	const most = 100 * bytesATurn / bufferSize
	input := flood{frame: opaque(1, 1000)}
	reads, served := 0, make(chan int, 1) // reads of the busy connection
	other := join(t, l, time.Hour, func(*half) { served <- reads })
	var busy int
	busy = join(t, l, time.Hour, func(*half) {
		if reads++; reads == 1 {
			syscall.Write(other, input.frame)
		}
		if reads < most {
			input.fill(busy)
		}
	})
	l.mu.Lock() // the loop waits for it before it looks at the halves
	input.fill(busy)
	l.mu.Unlock()
	if n := <-served; n >= most {
		t.Error("another connection was served only when the input had ended")
	}
}

// A direction on a loop that always finds more input never parks. So it must drop the deadline of its first frame.
func TestSaturatedOnALoopIsNotSlow(t *testing.T) {
	t.Parallel()
	l, stop := runLoop(t)
	defer stop()
	input := flood{frame: opaque(1, 1000)}
	writes, deadlines := 0, make(chan bool, 3)
	var client int
	client = join(t, l, time.Hour, func(up *half) {
		if writes++; writes <= cap(deadlines) {
			deadlines <- up.deadline
		}
		if writes == 2 {
			input.fill(client)
		}
	})
	syscall.Write(client, append(slices.Clone(input.frame), input.frame[:500]...))
	<-deadlines
	l.mu.Lock()
	input.rest = input.frame[500:]
	input.fill(client)
	l.mu.Unlock()
	if !<-deadlines {
		t.Error("half a frame has no deadline")
	}
	if <-deadlines {
		t.Error("the deadline stays although its frame has passed")
	}
}

// A frame that came in two parts may wait for a policy or a slow client for longer than header_timeout.
func TestAWaitHasNoDeadline(t *testing.T) {
	t.Parallel()
	l, stop := runLoop(t)
	defer stop()
	frame := opaque(1, 1000)
	writes, deadlines := 0, make(chan time.Time, 3)
	client := join(t, l, time.Hour, func(up *half) {
		deadlines <- up.seat.src.until
		if writes++; writes == 2 {
			up.leave()
			deadlines <- up.seat.src.until
		}
	})
	syscall.Write(client, append(slices.Clone(frame), frame[:500]...))
	<-deadlines
	syscall.Write(client, frame[500:])
	if before, after := <-deadlines, <-deadlines; before.IsZero() || !after.IsZero() {
		t.Errorf("the deadline is %v before the wait, and %v during it", before, after)
	}
}

// away returns how many halves have left their loops.
func (s *Server) away() (n int) {
	for _, c := range s.connections() {
		c.mu.Lock()
		_, seated := c.ends.client.(*socket)
		c.mu.Unlock()
		if !seated {
			continue
		}
		l := c.up.seat.loop
		l.mu.Lock()
		for _, h := range []*half{c.up, c.down} {
			if h.seat.away {
				n++
			}
		}
		l.mu.Unlock()
	}
	return n
}

// A client that does not read holds up no other. When it reads, it gets all answers in order, and returns to its loop.
func TestHalvesReturnToTheirLoop(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"loop", "client-tls broker-tls loop"} {
		for _, size := range []int{3000, 100 << 10, 2 << 20} { // sent with a batch, through the buffer, and relayed
			t.Run(fmt.Sprint(name, " ", size), func(t *testing.T) {
				answer := func(f []byte) []byte {
					a := binary.BigEndian.AppendUint32(nil, uint32(size))
					return append(a, bytes.Repeat(f[8:12], size/4)...) // it begins with the correlation id
				}
				s := start(t, Config{Upstream: []string{script(t, answering(answer))}, MaxInFlight: 1 << 20}, sources[name])
				exchange := func(c net.Conn, id int32) {
					t.Helper()
					c.Write(opaque(id, 0))
					if got, err := readFrame(c); err != nil || !bytes.Equal(got, answer(opaque(id, 0))) {
						t.Fatalf("answer %d: %d bytes, %v", id, len(got), err)
					}
				}
				slow := dial(t, s)
				exchange(slow, 0)
				on := s.connections()[0]
				asked := int32(16 << 20 / size) // more than the sockets hold
				for id := range asked {
					slow.Write(opaque(id, 0))
					for on.pending.hasUnmatched() && s.away() == 0 { // one at a time, so that small answers are sent with a batch
						runtime.Gosched()
					}
				}
				testkit.Eventually(t, "a half that waits", func() bool { return s.away() > 0 })
				for range runtime.GOMAXPROCS(0) { // one of them shares the loop
					exchange(dial(t, s), 7)
				}
				for id := range asked {
					if got, err := readFrame(slow); err != nil || !bytes.Equal(got, answer(opaque(id, 0))) {
						t.Fatalf("answer %d of %d: %d bytes, %v", id, asked, len(got), err)
					}
				}
				testkit.Eventually(t, "all halves on their loops", func() bool { return s.away() == 0 })
				exchange(slow, 1)
			})
		}
	}
}

func (p *pending) hasUnmatched() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.matched != p.next
}

// waitsInFrame is a director that leaves the loop while it has a frame.
type waitsInFrame struct {
	passes
	h    *half
	wait func()
}

func (waitsInFrame) begin([]byte, int) (action, error) { return holdWhole, nil }

func (w waitsInFrame) whole([]byte) ([]byte, error) {
	w.h.leave()
	w.wait()
	return nil, nil
}

// An answer stays in the memory of its batch. Later batches must not read into that while a policy delays the answer.
func TestAnAnswerOutlastsItsBatch(t *testing.T) {
	t.Parallel()
	l, stop := runLoop(t)
	defer stop()
	forwarded := make(chan struct{})
	other := join(t, l, time.Hour, func(*half) { forwarded <- struct{}{} })
	ours, theirs := socketPairs(t)
	c := &conn{failed: make(chan struct{}), up: &half{limits: &limits{}}, down: &half{side: brokerSide, limits: &limits{maxFrame: 1 << 20}}}
	c.down.d = waitsInFrame{h: c.down, wait: func() {
		for id := range int32(20) {
			syscall.Write(other, opaque(id, 1000))
			<-forwarded
		}
	}}
	if err := l.take(c, ours); err != nil {
		t.Fatal(err)
	}
	answer := frameOf(bytes.Repeat([]byte("records "), 100))
	syscall.Write(theirs[1], answer)
	got := make([]byte, 2*len(answer))
	n := 0
	testkit.Eventually(t, "the answer", func() bool {
		n, _ = syscall.Read(theirs[0], got)
		return n > 0
	})
	if !bytes.Equal(got[:n], answer) {
		t.Errorf("the client got %q", got[:n])
	}
}
