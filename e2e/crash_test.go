package e2e

import (
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/e2e/crash"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// TestKilledBetweenLetterAndReject kills the program while it writes dead letters. The broker never gets a Reject
// before the dead letter is durable, in the topic or in the spool. "make crash" does this more often, and on a real
// broker.
func TestKilledBetweenLetterAndReject(t *testing.T) {
	testenv.Bulk(t)
	t.Parallel()
	if gateway.Direct() {
		t.Fatal("there is nothing to kill without ackproxy")
	}
	broker, err := crash.NewFake(0.1)
	if err != nil {
		t.Fatal(err)
	}
	r, err := crash.Run(within(t, 4*time.Minute), crash.Options{Broker: broker, Dir: dir(t), Runs: testenv.Rounds(15, 5), Seed: 1})
	if err != nil {
		t.Fatal(err)
	}
	if err := broker.Close(); err != nil {
		t.Error(err)
	}
	t.Logf("embedded broker: %s; %d unknown, spooled at %d kills", r, r.Unknown, r.Spooled)
	for _, w := range r.Wrong {
		t.Error(w)
	}
	if !r.OK() {
		t.Error(r)
	}
}
