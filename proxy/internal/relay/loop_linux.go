package relay

import (
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"
)

const (
	// maxEvents is how many events a loop takes at a time.
	maxEvents = 128
	// yieldEvery is how long a busy loop keeps its processor. Accept loops and the audit need it, too.
	yieldEvery = time.Millisecond
)

// What epoll reports.
const (
	hungUp   = syscall.EPOLLRDHUP | syscall.EPOLLHUP | syscall.EPOLLERR
	readable = syscall.EPOLLIN | hungUp
	writable = syscall.EPOLLOUT | hungUp
	epollET  = 1 << 31 // package syscall defines it as a negative number
)

// loop serves many connections on one goroutine, both halves of each. One wake-up serves all that are ready, and an idle
// connection needs no stack.
type loop struct {
	epfd   int
	file   *os.File // owns epfd; Go's poller watches it, so that an idle loop occupies no thread
	raw    syscall.RawConn
	poller func(uintptr) bool // pollEvents, which would be allocated for each call
	work   *sync.WaitGroup    // counts the loop's goroutines, and those that halves have taken

	// progress is even while the loop waits for events. Otherwise it is odd, and grows with each batch.
	progress atomic.Uint32

	mu    sync.Mutex
	slots []slot // by the number that epoll returns
	free  []int32

	// Only the goroutine that runs the loop uses the rest.
	events    [maxEvents]syscall.EpollEvent
	n         int           // how many events pollEvents took
	ready     []*Half       // the memory of turn and batch
	turn      []*Half       // halves that are still to be served before the next poll
	batch     []*Half       // those that come before turn
	later     []*Half       // halves that have more to do in the next turn
	busySince time.Time     // when it last waited or yielded
	waited    bool          // in this call of awaitReadyHalves
	aio       *aio          // nil until a batch has many sends
	buffers   *batchBuffers // nil between batches
}

// slot is the place of one socket on a loop. Slots are reused: generation tells whether an event belongs to an earlier socket.
type slot struct {
	reader, writer *Half
	round          int32
}

func newLoop(work *sync.WaitGroup) (*loop, error) {
	fd, err := syscall.EpollCreate1(syscall.EPOLL_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("epoll_create1", err)
	}
	if err := syscall.SetNonblock(fd, true); err != nil {
		syscall.Close(fd)
		return nil, os.NewSyscallError("fcntl", err)
	}
	l := &loop{epfd: fd, file: os.NewFile(uintptr(fd), "epoll"), work: work}
	if l.raw, err = l.file.SyscallConn(); err != nil {
		l.file.Close()
		return nil, err
	}
	l.poller = l.poll
	l.progress.Store(1)
	work.Add(1)
	go l.run()
	return l, nil
}

// run serves connections until the loop is closed, or until a half has taken the goroutine.
func (l *loop) run() {
	defer l.work.Done()
	for {
		for len(l.batch) > 0 {
			h := l.batch[0]
			l.batch = l.batch[1:]
			if !l.serve(h) {
				return
			}
		}
		l.sendBatch()
		l.progress.Add(2)
		if len(l.turn) == 0 && !l.gather() {
			if l.aio != nil {
				l.aio.close()
			}
			return
		}
		l.readBatch()
	}
}

// gather begins a turn with what is ready, and waits if there is nothing to do. It returns false once the loop is closed.
func (l *loop) gather() bool {
	clear(l.ready)
	if time.Since(l.busySince) >= yieldEvery {
		runtime.Gosched()
		l.busySince = time.Now()
	}
	l.waited = false
	l.progress.Add(1)
	if err := l.raw.Read(l.poller); err != nil {
		return false
	}
	l.progress.Add(1)
	if l.waited {
		l.busySince = time.Now()
	}
	l.ready = append(l.ready[:0], l.later...)
	clear(l.later)
	l.later = l.later[:0]
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.events[:l.n] {
		if s := &l.slots[e.Fd]; s.reader != nil && s.round == e.Pad {
			l.dispatch(s, e.Events)
		}
	}
	l.turn = l.ready
	return true
}

// poll takes the events that epoll has. It returns false if there is nothing to do, so that Go's poller waits for more.
func (l *loop) poll(fd uintptr) bool {
	n, _, e := syscall.RawSyscall6(syscall.SYS_EPOLL_PWAIT, fd, uintptr(unsafe.Pointer(&l.events[0])), uintptr(len(l.events)), 0, 0, 0)
	if e != 0 {
		n = 0
	}
	l.n = int(n)
	ready := n > 0 || len(l.later) > 0
	l.waited = l.waited || !ready
	return ready
}

// dispatch passes the events of a socket to its halves. The caller holds l.mu.
func (l *loop) dispatch(s *slot, events uint32) {
	if w := &s.writer.reg; w.detached && events&writable != 0 {
		w.signal()
	}
	r := &s.reader.reg
	if events&hungUp != 0 {
		r.src.hungUp.Store(true)
	}
	switch {
	case r.detached:
		if events&readable != 0 {
			r.input.Store(true)
		}
		r.signal() // it may also write to its source
	case events&readable != 0 && !r.queued:
		r.queued = true
		l.ready = append(l.ready, s.reader)
	}
}

// requeue gives a half a place in the next turn.
func (l *loop) requeue(h *Half) {
	h.reg.queued = true
	l.later = append(l.later, h)
}

// serve lets a half read and forward. It returns false if the half has taken the goroutine.
func (l *loop) serve(h *Half) bool {
	s := &h.reg
	s.queued = false
	s.read = 0
	h.inTurn = 0
	for !h.done {
		parked, err := h.work()
		switch {
		case !parked:
			h.conn.halfEnded(h, err)
		case !s.detached:
			return true
		case l.reattach(s):
			return false
		}
	}
	return !s.detached
}

// detach continues the loop on a new goroutine, because the calling one stays with a half.
func (l *loop) detach(s *registration) {
	l.mu.Lock()
	s.detached = true
	l.mu.Unlock()
	l.work.Add(1)
	go l.run()
}

// reattach returns a half to the loop, unless it has new input. After that, the caller must not use the half.
func (l *loop) reattach(s *registration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	s.detached = s.input.Swap(false)
	return !s.detached
}

// register registers both halves of c. If it returns an error, nothing has changed.
func (l *loop) register(c *Conn, fds [2]int) error {
	client := &c.Up.reg.source
	broker := &c.Down.reg.source
	*client = socket{fd: fds[0], reader: &c.Up}
	*broker = socket{fd: fds[1], reader: &c.Down}
	l.mu.Lock() // keeps awaitReadyHalves from looking up events in the meantime
	defer l.mu.Unlock()
	if err := l.add(client, &c.Down); err != nil {
		return err
	}
	if err := l.add(broker, &c.Up); err != nil {
		l.remove(client)
		return err
	}
	c.Up.register(l, client, broker)
	c.Down.register(l, broker, client)
	c.swap(client, broker)
	return nil
}

// sockets returns how many sockets the loop has.
func (l *loop) sockets() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.slots) - len(l.free)
}

// add gives a socket a slot, and registers it. The caller holds l.mu.
func (l *loop) add(s *socket, writer *Half) error {
	if len(l.free) == 0 {
		l.free = append(l.free, int32(len(l.slots)))
		l.slots = append(l.slots, slot{})
	}
	s.slot = l.free[len(l.free)-1]
	at := &l.slots[s.slot]
	event := syscall.EpollEvent{Events: readable | writable | epollET, Fd: s.slot, Pad: at.round}
	if err := syscall.EpollCtl(l.epfd, syscall.EPOLL_CTL_ADD, s.fd, &event); err != nil {
		return os.NewSyscallError("epoll_ctl", err)
	}
	l.free = l.free[:len(l.free)-1]
	at.reader = s.reader
	at.writer = writer
	return nil
}

// remove frees the slot of a socket. The caller holds l.mu.
func (l *loop) remove(s *socket) {
	syscall.EpollCtl(l.epfd, syscall.EPOLL_CTL_DEL, s.fd, nil)
	l.slots[s.slot] = slot{round: l.slots[s.slot].round + 1}
	l.free = append(l.free, s.slot)
}

// swap replaces both ends of the connection by duplicates of their sockets. These share a shutdown that Fail has done.
func (c *Conn) swap(client, broker *socket) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.client = client
	c.broker = broker
}

// unregister removes a connection that has ended from its loop, if it has one.
func (c *Conn) unregister() {
	s := &c.Up.reg
	if s.loop == nil {
		return
	}
	s.loop.mu.Lock()
	defer s.loop.mu.Unlock()
	s.loop.remove(s.src)
	s.loop.remove(s.dst)
}
