package cli

import (
	"os"
	"os/signal"
	"syscall"
	"time"
)

// SameSignalWindow is how far apart the effects of one request to stop can be. GNU timeout, for example, signals its
// child and then its whole process group.
const SameSignalWindow = 100 * time.Millisecond

// NotifyStopSignals returns a channel with SIGTERM and SIGINT, for a command that stops at once after a second signal.
// Signals within SameSignalWindow are one signal.
func NotifyStopSignals() (signals chan os.Signal, stop func()) {
	received := make(chan os.Signal, 2)
	signal.Notify(received, syscall.SIGTERM, syscall.SIGINT)

	signals = make(chan os.Signal, 2)
	go forwardDistinctSignals(received, signals)

	return signals, func() {
		time.AfterFunc(SameSignalWindow, func() { // a repetition must not kill a process that has drained quickly
			signal.Stop(received)
			close(received)
		})
	}
}

func forwardDistinctSignals(received <-chan os.Signal, distinct chan<- os.Signal) {
	var forwardedAt time.Time
	for s := range received {
		if time.Since(forwardedAt) < SameSignalWindow {
			continue
		}

		forwardedAt = time.Now()
		select {
		case distinct <- s:
		default: // two signals are waiting, and a third one changes nothing
		}
	}
}
