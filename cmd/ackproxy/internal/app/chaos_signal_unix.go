//go:build unix

package app

import (
	"os"
	"os/signal"
	"syscall"
)

// ChaosSignals returns a channel that receives SIGUSR1, which ends the faults. Without a receiver, the signal would end
// the process.
func ChaosSignals() chan os.Signal {
	c := make(chan os.Signal, 1)
	signal.Notify(c, syscall.SIGUSR1)
	return c
}
