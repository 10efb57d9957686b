package relay

import (
	"cmp"
	"net"
	"os"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"time"
)

// Loops are the event loops of a server, at most one for each processor that Go uses. Each starts with its first
// connection.
type Loops struct {
	mu  sync.Mutex
	all []*eventLoop
	wg  sync.WaitGroup
}

// tryAddConn moves c to a loop. If that is not possible, it returns false and leaves c unchanged.
func (ls *Loops) tryAddConn(c *Conn) bool {
	client, ok := c.client.(*net.TCPConn)
	if !ok {
		return false
	}

	broker, ok := c.broker.(*net.TCPConn)
	if !ok {
		return false
	}

	l, err := ls.pickLeastLoaded()
	if err != nil {
		return false
	}

	fds := [2]int{}
	if fds[0], err = dupConnFD(client); err != nil {
		return false
	}
	if fds[1], err = dupConnFD(broker); err != nil {
		syscall.Close(fds[0])
		return false
	}

	if l.registerConn(c, fds) != nil {
		syscall.Close(fds[0])
		syscall.Close(fds[1])
		return false
	}

	client.Close() // the loop uses duplicates, so Go's own poller no longer watches the sockets
	broker.Close()
	return true
}

// pickLeastLoaded returns the loop with the fewest connections. It starts another one rather than share a loop.
func (ls *Loops) pickLeastLoaded() (*eventLoop, error) {
	ls.mu.Lock()
	defer ls.mu.Unlock()

	if len(ls.all) > 0 {
		l := slices.MinFunc(ls.all, func(a, b *eventLoop) int { return cmp.Compare(a.socketCount(), b.socketCount()) })
		if l.socketCount() == 0 || len(ls.all) >= runtime.GOMAXPROCS(0) {
			return l, nil
		}
	}

	l, err := newLoop(&ls.wg)
	if err != nil {
		return nil, err
	}

	ls.all = append(ls.all, l)
	return l, nil
}

// AwaitProgress returns when each loop has been idle, or has finished a batch.
func (ls *Loops) AwaitProgress() {
	ls.mu.Lock()
	all := slices.Clone(ls.all)
	ls.mu.Unlock()
	for _, l := range all {
		before := l.progress.Load()
		for before%2 == 1 && l.progress.Load() == before {
			time.Sleep(10 * time.Millisecond)
		}
	}
}

// Close ends the loops. No connection may be on them any more.
func (ls *Loops) Close() {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for _, l := range ls.all {
		l.file.Close()
	}
	ls.wg.Wait()
	ls.all = nil
}

// dupConnFD returns a duplicate of c's descriptor that Go's poller does not watch.
func dupConnFD(c *net.TCPConn) (fd int, err error) {
	raw, err := c.SyscallConn()
	if err != nil {
		return 0, err
	}
	failed := raw.Control(func(old uintptr) {
		fd, err = dupFD(int(old))
	})
	if err == nil {
		err = failed
	}
	return fd, err
}

func dupFD(fd int) (int, error) {
	n, _, errno := syscall.RawSyscall(syscall.SYS_FCNTL, uintptr(fd), syscall.F_DUPFD_CLOEXEC, 0)
	if errno != 0 {
		return 0, os.NewSyscallError("fcntl", errno)
	}
	return int(n), nil
}
