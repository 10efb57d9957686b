package run

import (
	"os"
	"os/signal"
	"runtime"
	"syscall"

	"golang.org/x/sys/unix"
)

// In a container, ackproxy usually runs as PID 1. Then it inherits orphaned processes, mostly those that plugins leave
// behind. They stay zombies until ackproxy waits for them.
//
// The kernel gives orphans to the first thread of the process. That thread is reserved for main, which starts no
// processes. Processes that other threads start (in internal/plugin/host) are waited for there, and not here.
var isPID1 = os.Getpid() == 1

func init() {
	if isPID1 {
		runtime.LockOSThread() // init runs on the first thread, and so main will too
	}
}

// orphanExitSignals returns a channel that receives a value when reapOrphans may have work to do.
func orphanExitSignals() chan os.Signal {
	ended := make(chan os.Signal, 1)
	if isPID1 {
		signal.Notify(ended, syscall.SIGCHLD)
	}
	return ended
}

// reapOrphans waits for inherited processes that have ended. Call it from the goroutine of main.
func reapOrphans() {
	for {
		pid, err := unix.Wait4(-1, nil, unix.WNOHANG|unix.WNOTHREAD, nil) // only children of this thread
		if err != unix.EINTR && pid <= 0 {
			return
		}
	}
}
