package e2e

import (
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/restart"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// TestRestart restarts ackproxy under load. No member gets a record twice, and no acknowledgement fails. "make restart"
// does this more often, and also kills ackproxy.
func TestRestart(t *testing.T) {
	if gateway.Direct() {
		t.Fatal("there is nothing to restart without ackproxy")
	}
	c := sharedCluster(t, restart.Brokers)
	r, err := restart.Run(within(t, 10*time.Minute), restart.Options{Cluster: c, Dir: dir(t), Runs: testenv.Rounds(3, 2), Rate: 200, Seed: uint64(time.Now().UnixNano()), Progress: t.Output()})
	if err != nil {
		t.Fatal(err)
	}
	t.Log(r)
	if !r.OK() {
		t.Error("a restart has cost something")
	}
}
