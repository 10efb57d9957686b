package dlq

import (
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/settings"
)

func TestWrittenDeadLetterCoversOnlyItsPrincipal(t *testing.T) {
	t.Parallel()
	now := time.Now()
	written := newLetterAwaitingRetry("User:alice", 1, now)
	for principal, want := range map[string]bool{"User:alice": true, "User:carol": false} {
		if got := written.coversDelivery(principal, 2, now); got != want {
			t.Errorf("%s: got %v, want %v", principal, got, want)
		}
	}
}

func TestReasonsComeOnlyFromThisMachine(t *testing.T) {
	t.Parallel()
	for address, want := range map[string]bool{"127.0.0.1:9465": true, "0.0.0.0:9465": false, "192.0.2.1:9465": false} {
		var mistakes settings.Mistakes
		(&Reasons{Listen: address}).Validate(&mistakes, "reasons")
		if err := mistakes.Err(); (err == nil) != want {
			t.Errorf("%s: got the error %v, want it to be valid: %v", address, err, want)
		}
	}
}
