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

// eventLoop serves many connections on one goroutine, both halves of each. One wake-up serves all that are ready, and
// an idle connection needs no stack.
type eventLoop struct {
	epfd   int
	file   *os.File // owns epfd; Go's poller watches it, so that an idle loop occupies no thread
	raw    syscall.RawConn
	poller func(uintptr) bool // pollEvents, which would be allocated for each call
	wg     *sync.WaitGroup    // counts the loop's goroutines, and those that halves have taken

	// progress is even while the loop waits for events. Otherwise it is odd, and grows with each batch.
	progress atomic.Uint32

	mu        sync.Mutex
	slots     []slot // by the number that epoll returns
	freeSlots []int32

	// Only the goroutine that runs the loop uses the rest.
	events     [maxEvents]syscall.EpollEvent
	eventCount int           // how many events pollEvents took
	ready      []*Half       // the memory of turn and batch
	turn       []*Half       // halves that are still to be served before the next poll
	batch      []*Half       // those that come before turn
	nextTurn   []*Half       // halves that have more to do in the next turn
	busySince  time.Time     // when it last waited or yielded
	waited     bool          // in this call of awaitReadyHalves
	aio        *aio          // nil until a batch has many sends
	buffers    *batchBuffers // nil between batches
}

// slot is the place of one socket on a loop. Slots are reused: generation tells whether an event belongs to an earlier
// socket.
type slot struct {
	reader, writer *Half
	generation     int32
}

func newLoop(wg *sync.WaitGroup) (*eventLoop, error) {
	fd, err := syscall.EpollCreate1(syscall.EPOLL_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("epoll_create1", err)
	}
	if err := syscall.SetNonblock(fd, true); err != nil {
		syscall.Close(fd)
		return nil, os.NewSyscallError("fcntl", err)
	}

	l := &eventLoop{epfd: fd, file: os.NewFile(uintptr(fd), "epoll"), wg: wg}
	if l.raw, err = l.file.SyscallConn(); err != nil {
		l.file.Close()
		return nil, err
	}

	l.poller = l.pollEvents
	l.progress.Store(1)
	wg.Add(1)
	go l.run()
	return l, nil
}

// run serves connections until the loop is closed, or until a half has taken the goroutine.
func (l *eventLoop) run() {
	defer l.wg.Done()
	for {
		for len(l.batch) > 0 {
			h := l.batch[0]
			l.batch = l.batch[1:]
			if !l.serveHalf(h) {
				return
			}
		}

		l.sendDeferredWrites()
		l.progress.Add(2)
		if len(l.turn) == 0 && !l.awaitReadyHalves() {
			if l.aio != nil {
				l.aio.close()
			}
			return
		}
		l.takeBatchAndReadAhead()
	}
}

// awaitReadyHalves begins a turn with what is ready, and waits if there is nothing to do. It returns false once the
// loop is closed.
func (l *eventLoop) awaitReadyHalves() (isStillOpen bool) {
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

	l.ready = append(l.ready[:0], l.nextTurn...)
	clear(l.nextTurn)
	l.nextTurn = l.nextTurn[:0]

	l.mu.Lock()
	defer l.mu.Unlock()

	for _, e := range l.events[:l.eventCount] {
		if s := &l.slots[e.Fd]; s.reader != nil && s.generation == e.Pad {
			l.dispatchEvents(s, e.Events)
		}
	}

	l.turn = l.ready
	return true
}

// pollEvents takes the events that epoll has. It returns false if there is nothing to do, so that Go's poller waits for
// more.
func (l *eventLoop) pollEvents(fd uintptr) (hasWork bool) {
	n, _, errno := syscall.RawSyscall6(syscall.SYS_EPOLL_PWAIT, fd, uintptr(unsafe.Pointer(&l.events[0])),
		uintptr(len(l.events)), 0, 0, 0)
	if errno != 0 {
		n = 0
	}
	l.eventCount = int(n)
	ready := n > 0 || len(l.nextTurn) > 0
	l.waited = l.waited || !ready
	return ready
}

// dispatchEvents passes the events of a socket to its halves. The caller holds l.mu.
func (l *eventLoop) dispatchEvents(s *slot, events uint32) {
	if w := &s.writer.reg; w.detached && events&writable != 0 {
		w.wakeDetachedHalf()
	}

	r := &s.reader.reg
	if events&hungUp != 0 {
		r.src.hungUp.Store(true)
	}

	switch {
	case r.detached:
		if events&readable != 0 {
			r.hasInput.Store(true)
		}
		r.wakeDetachedHalf() // it may also write to its source
	case events&readable != 0 && !r.queued:
		r.queued = true
		l.ready = append(l.ready, s.reader)
	}
}

// queueForNextIteration gives a half a place in the next turn.
func (l *eventLoop) queueForNextIteration(h *Half) {
	h.reg.queued = true
	l.nextTurn = append(l.nextTurn, h)
}

// serveHalf lets a half read and forward. It returns false if the half has taken the goroutine.
func (l *eventLoop) serveHalf(h *Half) (loopKeepsGoroutine bool) {
	reg := &h.reg
	reg.queued = false
	reg.bytesRead = 0
	h.framesInTurn = 0

	for !h.done {
		parked, err := h.forwardUntilParked()
		switch {
		case !parked:
			h.conn.handleHalfEnd(h, err)
		case !reg.detached:
			return true
		case l.tryReattachHalf(reg):
			return false
		}
	}

	return !reg.detached
}

// detachHalf continues the loop on a new goroutine, because the calling one stays with a half.
func (l *eventLoop) detachHalf(reg *registration) {
	l.mu.Lock()
	reg.detached = true
	l.mu.Unlock()
	l.wg.Add(1)
	go l.run()
}

// tryReattachHalf returns a half to the loop, unless it has new input. After that, the caller must not use the half.
func (l *eventLoop) tryReattachHalf(reg *registration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	reg.detached = reg.hasInput.Swap(false)
	return !reg.detached
}

// registerConn registers both halves of c. If it returns an error, nothing has changed.
func (l *eventLoop) registerConn(c *Conn, fds [2]int) error {
	client := &c.Up.reg.source
	broker := &c.Down.reg.source
	*client = socket{fd: fds[0], reader: &c.Up}
	*broker = socket{fd: fds[1], reader: &c.Down}

	l.mu.Lock() // keeps awaitReadyHalves from looking up events in the meantime
	defer l.mu.Unlock()

	if err := l.addSocketLocked(client, &c.Down); err != nil {
		return err
	}
	if err := l.addSocketLocked(broker, &c.Up); err != nil {
		l.removeSocketLocked(client)
		return err
	}

	c.Up.attachToLoop(l, client, broker)
	c.Down.attachToLoop(l, broker, client)
	c.replaceSockets(client, broker)
	return nil
}

// socketCount returns how many sockets the loop has.
func (l *eventLoop) socketCount() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.slots) - len(l.freeSlots)
}

// addSocketLocked gives a socket a slot, and registers it. The caller holds l.mu.
func (l *eventLoop) addSocketLocked(s *socket, writer *Half) error {
	if len(l.freeSlots) == 0 {
		l.freeSlots = append(l.freeSlots, int32(len(l.slots)))
		l.slots = append(l.slots, slot{})
	}

	s.slot = l.freeSlots[len(l.freeSlots)-1]
	at := &l.slots[s.slot]
	event := syscall.EpollEvent{Events: readable | writable | epollET, Fd: s.slot, Pad: at.generation}
	if err := syscall.EpollCtl(l.epfd, syscall.EPOLL_CTL_ADD, s.fd, &event); err != nil {
		return os.NewSyscallError("epoll_ctl", err)
	}

	l.freeSlots = l.freeSlots[:len(l.freeSlots)-1]
	at.reader = s.reader
	at.writer = writer
	return nil
}

// removeSocketLocked frees the slot of a socket. The caller holds l.mu.
func (l *eventLoop) removeSocketLocked(s *socket) {
	syscall.EpollCtl(l.epfd, syscall.EPOLL_CTL_DEL, s.fd, nil)
	l.slots[s.slot] = slot{generation: l.slots[s.slot].generation + 1}
	l.freeSlots = append(l.freeSlots, s.slot)
}

// replaceSockets replaces both ends of the connection by duplicates of their sockets. These share a shutdown that Fail
// has done.
func (c *Conn) replaceSockets(client, broker *socket) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.client = client
	c.broker = broker
}

// unregisterFromLoop removes a connection that has ended from its loop, if it has one.
func (c *Conn) unregisterFromLoop() {
	reg := &c.Up.reg
	if reg.loop == nil {
		return
	}
	reg.loop.mu.Lock()
	defer reg.loop.mu.Unlock()
	reg.loop.removeSocketLocked(reg.src)
	reg.loop.removeSocketLocked(reg.dst)
}
