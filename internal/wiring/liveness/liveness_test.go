package liveness

import (
	"bytes"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
)

// The clock of the test is simulated.
func TestOnlyAStuckProbeFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		w := New(zerolog.New(zerolog.SyncWriter(&log)), time.Second)
		thawed := make(chan struct{})
		w.Watch("the disk is frozen", func() { <-thawed })
		w.Watch("there is much load", func() { time.Sleep(20 * time.Second) })

		time.Sleep(29 * time.Second)
		if err := w.Err(); err != nil {
			t.Errorf("Err() after 29 s = %v, want nil", err)
		}

		time.Sleep(time.Minute)
		if err := w.Err(); err == nil || !strings.Contains(err.Error(), "frozen") ||
			strings.Contains(err.Error(), "load") {
			t.Errorf("Err() while frozen = %v, want only the frozen probe named", err)
		}

		close(thawed)
		time.Sleep(3 * time.Second)
		if err := w.Err(); err != nil {
			t.Errorf("Err() after the thaw = %v, want nil", err)
		}

		w.Stop()
		time.Sleep(time.Minute)
		synctest.Wait()

		if n := strings.Count(log.String(), "/livez fails: no progress for 30s: the disk is frozen"); n != 1 {
			t.Errorf("the cause was logged %d times, want once:\n%s", n, &log)
		}
	})
}
