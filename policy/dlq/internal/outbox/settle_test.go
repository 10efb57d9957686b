package outbox

import (
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

func TestSettleLeavesTheEndOfAGracePeriodToTheAuditLog(t *testing.T) {
	t.Parallel()
	s := new(Outbox)
	s.inFlight.tryBegin()
	defer s.inFlight.end()

	s.BeginFlush()
	settled := make(chan struct{})
	go func() {
		defer close(settled)
		s.StopAndAwaitInFlight(time.Hour)
	}()

	select {
	case <-settled:
	case <-time.After(testkit.Patience):
		t.Error("Settle waits for an attempt after Hurry, want it to return at once")
	}
}
