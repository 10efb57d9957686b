package fleet

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ackproxy/ackproxy/internal/inspect/findings"
)

// The alert SharePartitionBlocked fires while the series exists.
func TestBlockedSeriesEndsWithItsFinding(t *testing.T) {
	for _, ongoing := range []bool{true, false} {
		out := make(chan prometheus.Metric, 100)
		collectFindings(out, []findings.Finding{
			{Kind: findings.Blocked, Group: "billing", Topic: "orders", Partition: new(int32(0)), Ongoing: ongoing},
		}, nil)
		close(out)

		exists := false
		for metric := range out {
			exists = exists || metric.Desc() == blockedDesc
		}

		if exists != ongoing {
			t.Errorf("ongoing: %v, but the series exists: %v", ongoing, exists)
		}
	}
}
