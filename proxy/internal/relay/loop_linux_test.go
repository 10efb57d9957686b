package relay

import (
	"bytes"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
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

func (n notifies) Written(int) { n.f() }

// socketPairs returns both ends of a connection to a client, and of one to a broker.
func socketPairs(t *testing.T) (ours, theirs [2]int) {
	t.Helper()
	for i := range ours {
		fds, err := syscall.Socketpair(syscall.AF_UNIX,
			syscall.SOCK_STREAM|syscall.SOCK_NONBLOCK|syscall.SOCK_CLOEXEC, 0)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { syscall.Close(fds[0]); syscall.Close(fds[1]) })
		ours[i], theirs[i] = fds[0], fds[1]
	}
	return ours, theirs
}

// join puts a connection on l whose broker reads all, and returns the client's socket. written is called after each
// write.
func join(t *testing.T, l *eventLoop, timeout time.Duration, written func(up *Half)) (client int) {
	t.Helper()
	c, _ := newTestConn(nil, nil, timeout)
	ours, theirs := socketPairs(t)
	discarded := make([]byte, 4*BufferSize)
	c.Up.SetHandler(notifies{f: func() {
		syscall.Read(theirs[1], discarded)
		written(&c.Up)
	}}, unlimited)

	if err := l.registerConn(c, ours); err != nil {
		t.Fatal(err)
	}
	return theirs[0]
}

// runLoop returns a loop, and a function that ends it. Call that before the sockets are closed.
func runLoop(t *testing.T) (*eventLoop, func()) {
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

	const most = 100 * bytesPerTurn / BufferSize
	input := flood{frame: filled(1, 1000)}
	reads, served := 0, make(chan int, 1) // reads of the busy connection
	other := join(t, l, time.Hour, func(*Half) { served <- reads })
	var busy int
	busy = join(t, l, time.Hour, func(*Half) {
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

	input := flood{frame: filled(1, 1000)}
	writes, deadlines := 0, make(chan bool, 3)
	var client int
	client = join(t, l, time.Hour, func(up *Half) {
		if writes++; writes <= cap(deadlines) {
			deadlines <- up.hasDeadline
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

	frame := filled(1, 1000)
	writes, deadlines := 0, make(chan time.Time, 3)
	client := join(t, l, time.Hour, func(up *Half) {
		deadlines <- up.reg.src.readDeadline
		if writes++; writes == 2 {
			up.Detach()
			deadlines <- up.reg.src.readDeadline
		}
	})

	syscall.Write(client, append(slices.Clone(frame), frame[:500]...))
	<-deadlines
	syscall.Write(client, frame[500:])

	if before, after := <-deadlines, <-deadlines; before.IsZero() || !after.IsZero() {
		t.Errorf("deadline: got %v before the wait and %v during it, want one only before", before, after)
	}
}

// isDetached reports whether a half has left its loop.
func (h *Half) isDetached() bool {
	h.reg.loop.mu.Lock()
	defer h.reg.loop.mu.Unlock()
	return h.reg.detached
}

// counting is a handler that looks at no frame, and counts those that have begun.
type counting struct {
	passes
	begun *atomic.Int64
}

func (c counting) BeginFrame([]byte, int) (Action, error) {
	c.begun.Add(1)
	return Forward, nil
}

// A client that does not read holds up no other. When it reads, it gets all frames in order, and returns to its loop.
func TestHalvesReturnToTheirLoop(t *testing.T) {
	t.Parallel()
	for _, tr := range []transport{{}, {tls: true}} {
		// sent with a batch, through the buffer, and copied through
		for _, size := range []int{3000, 100 << 10, 2 << 20} {
			t.Run(fmt.Sprintf("%+v %d", tr, size), func(t *testing.T) {
				ls := testLoops(t)
				var begun atomic.Int64
				slow := tr.connect(t, ls, func(c *Conn) { c.Down.SetHandler(counting{begun: &begun}, unlimited) })
				frames := 16 << 20 / size // more than the sockets hold
				go func() {
					for i := range frames {
						slow.brokerPeer.Write(filled(byte(i), size))
						// one at a time, so that small frames are sent with a batch
						for begun.Load() <= int64(i) && !slow.Down.isDetached() && slow.Err() == nil {
							runtime.Gosched()
						}
					}
				}()

				testkit.Eventually(t, "a half that waits", slow.Down.isDetached)
				for range runtime.GOMAXPROCS(0) { // one of them shares the loop
					other := tr.connect(t, ls, nil)
					carry(t, other.brokerPeer, other.clientPeer, filled(7, size))
				}

				for i := range frames {
					expect(t, slow.clientPeer, filled(byte(i), size))
				}

				testkit.Eventually(t, "the half on its loop", func() bool { return !slow.Down.isDetached() })
				carry(t, slow.brokerPeer, slow.clientPeer, filled(1, size))
			})
		}
	}
}

// A frame needs two system calls, a read and a write. Those of Go's poller are not included: the benchmark counts them.
func TestSystemCalls(t *testing.T) {
	t.Parallel()
	for _, tr := range []transport{{}, {tls: true}} {
		t.Run(fmt.Sprintf("%+v", tr), func(t *testing.T) {
			c := tr.connect(t, testLoops(t), nil)
			const n = 200
			for range n {
				carry(t, c.clientPeer, c.brokerPeer, filled(1, 100))
				carry(t, c.brokerPeer, c.clientPeer, filled(2, 50))
			}

			c.clientPeer.Close()
			c.brokerPeer.Close()
			<-c.done

			const ends = 8 // the first read finds nothing, and the last one finds a FIN
			if calls := c.Up.socketCalls + c.Down.socketCalls; calls > 4*n+ends || calls < 4*n {
				t.Errorf("got %d system calls for %d frames in each direction, want 4 for each pair", calls, n)
			}
		})
	}
}

// waitsInFrame is a handler that detaches while it has a frame.
type waitsInFrame struct {
	passes
	h    *Half
	wait func()
}

func (waitsInFrame) BeginFrame([]byte, int) (Action, error) { return Buffer, nil }

func (w waitsInFrame) HandleFrame([]byte) ([]byte, error) {
	w.h.Detach()
	w.wait()
	return nil, nil
}

// A response stays in the memory of its batch. Later batches must not read into that while a policy delays the
// response.
func TestAnAnswerOutlastsItsBatch(t *testing.T) {
	t.Parallel()
	l, stop := runLoop(t)
	defer stop()

	forwarded := make(chan struct{})
	other := join(t, l, time.Hour, func(*Half) { forwarded <- struct{}{} })
	ours, theirs := socketPairs(t)
	c, _ := newTestConn(nil, nil, time.Hour)
	c.Down.handler = waitsInFrame{h: &c.Down, wait: func() {
		for id := range byte(20) {
			syscall.Write(other, filled(id, 1000))
			<-forwarded
		}
	}}

	if err := l.registerConn(c, ours); err != nil {
		t.Fatal(err)
	}

	answer := filled('r', 800)
	syscall.Write(theirs[1], answer)
	got := make([]byte, 2*len(answer))
	n := 0
	testkit.Eventually(t, "the answer", func() bool {
		n, _ = syscall.Read(theirs[0], got)
		return n > 0
	})

	if !bytes.Equal(got[:n], answer) {
		t.Errorf("the client got %q, want %q", got[:n], answer)
	}
}

func TestProbeWaitsForAStuckLoop(t *testing.T) {
	t.Parallel()
	var ls Loops
	l, err := ls.pickLeastLoaded()
	if err != nil {
		t.Fatal(err)
	}
	defer ls.Close()

	testkit.Eventually(t, "an idle loop", func() bool { return l.progress.Load()%2 == 0 })
	ls.AwaitProgress()

	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.Close(fds[0])
	defer syscall.Close(fds[1])

	l.mu.Lock() // the loop needs the lock for the event of the new socket
	unlock := sync.OnceFunc(l.mu.Unlock)
	defer unlock()

	if err := l.addSocketLocked(&socket{fd: fds[0]}, nil); err != nil {
		t.Fatal(err)
	}

	testkit.Eventually(t, "a busy loop", func() bool { return l.progress.Load()%2 == 1 })
	returned := make(chan struct{})
	go func() {
		ls.AwaitProgress()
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

// counts is a handler that calls a function for each frame.
type counts struct {
	passes
	f func()
}

func (c counts) HandleFrame([]byte) ([]byte, error) {
	c.f()
	return nil, nil
}

// One read can bring thousands of small frames, and each may cost its handler much time.
func TestATurnHasFewFrames(t *testing.T) {
	t.Parallel()
	l, stop := runLoop(t)
	defer stop()

	const pipelined = 2000
	frame := filled(1, 10)
	handled, served, all := 0, make(chan int, 1), make(chan struct{})
	other := join(t, l, time.Hour, func(*Half) { served <- handled })
	busy, _ := newTestConn(nil, nil, time.Hour)
	ours, theirs := socketPairs(t)
	busy.Up.SetHandler(counts{f: func() {
		handled++
		switch handled {
		case 1:
			syscall.Write(other, frame)
		case pipelined:
			close(all)
		}
	}}, unlimited)

	if err := l.registerConn(busy, ours); err != nil {
		t.Fatal(err)
	}

	syscall.Write(theirs[0], bytes.Repeat(frame, pipelined))
	if n := <-served; n > 100 {
		t.Errorf("another connection has waited for %d frames, want at most 100", n)
	}
	<-all // no further event tells of the frames that were read already
}
