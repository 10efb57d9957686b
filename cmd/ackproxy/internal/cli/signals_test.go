package cli

import (
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestRepeatedSignalIsOneSignal(t *testing.T) {
	for pause, want := range map[time.Duration]int{0: 1, 99 * time.Millisecond: 1, 101 * time.Millisecond: 2} {
		synctest.Test(t, func(t *testing.T) {
			received, distinct := make(chan os.Signal), make(chan os.Signal, 2)
			defer close(received)
			go forwardDistinctSignals(received, distinct)

			for range 2 {
				received <- syscall.SIGTERM
				time.Sleep(pause)
			}
			synctest.Wait()
			if len(distinct) != want {
				t.Errorf("two signals, %v apart: got %d, want %d", pause, len(distinct), want)
			}
		})
	}
}
