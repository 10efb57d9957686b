package e2e

import (
	"os"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/e2e/deadletter/outage"
	"github.com/ackproxy/ackproxy/e2e/kafka"
)

// TestDeadLetterOutage kills the broker of the dead-letter topics while clients of three libraries, on both carriers,
// reject records at their last delivery. No record is lost or altered, and consumers of the source do not notice.
func TestDeadLetterOutage(t *testing.T) {
	away := 6 * time.Second
	if s := os.Getenv("E2E_DLQ_OUTAGE"); s != "" {
		var err error
		if away, err = time.ParseDuration(s); err != nil {
			t.Fatal(err)
		}
	}
	source := exclusiveCluster(t, oneBroker)
	letters, err := kafka.Boot(t.Context(), kafka.Options{Version: kafka.Versions[0], Nodes: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := letters.Close(); err != nil {
			t.Error(err)
		}
	}()
	r, err := outage.Run(t.Context(), outage.Options{Source: source, Letters: letters, Name: t.Name(), Dir: dir(t), Before: time.Second,
		Away: away, Rejects: 30, Every: 100 * time.Millisecond, Stock: os.Getenv("E2E_DLQ_STOCK") != ""})
	if err != nil {
		t.Fatal(err)
	}
	t.Log(r)
	for group, gap := range r.Gaps {
		t.Logf("%s: at most %v between two Accepts before the outage, %v in it", group, r.GapsBefore[group].Round(time.Millisecond), gap.Round(time.Millisecond))
	}
	if !r.OK() {
		t.Error("not as it must be")
	}
}
