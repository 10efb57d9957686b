package e2e

import (
	"testing"

	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/truth"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
)

// TestAuditTruth is a short run of "make audit-truth". It kills, stops and freezes brokers, the proxy and members of
// the group. The audit log alone still says the right thing about each record.
func TestAuditTruth(t *testing.T) {
	if gateway.Direct() {
		t.Log("direct: there is no audit")
		return
	}
	records := testenv.Rounds(5000, 2500)
	r, err := truth.Run(t.Context(), truth.Options{Cluster: exclusiveCluster(t, failingBrokers), Name: t.Name(), Dir: dir(t), Records: records, Rounds: 4, Seed: 1})
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%s; %s", r, r.Detail)
	for _, w := range r.Wrong {
		t.Error(w)
	}
	if !r.OK() {
		t.Error("not as it must be: ", r)
	}
}
