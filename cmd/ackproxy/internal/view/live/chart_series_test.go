package live

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// The brokers count the records whose locks expire as lag, although the log has a delivery for each.
func TestChartOfExpiringLocks(t *testing.T) {
	p := logtest.Sidecar("a")
	p.Deliver(0, 0, 2, 1).Ack(13, "accept", logtest.Accepted)
	p.Deliver(13, 3, 7, 1).Lapse(25, "lock_timeout")
	p.Deliver(26, 8, 9, 1).Lapse(27, "connection_closed")
	f := feedOf(t, p.Written()...)
	group := f.model.windows.Values()[0].group

	var lag Lag
	for _, response := range []struct {
		at  float64
		lag *int64
	}{{5, new(int64(99))}, {10, new(int64(98))}, {15, nil}, {20, new(int64(97))}} {
		partitions := []sharelag.Partition{{Lag: response.lag}, {Partition: 1, Lag: response.lag}}
		lag.Store(&sharelag.Snapshot{
			At:     after(response.at),
			Groups: map[string]*sharelag.Group{group: {Partitions: partitions}},
		})
	}

	f.model.analysis.lagHistory = lag.History
	f.cachedReport(after(30), &Config{Brokers: lag.Latest})
	chart := f.model.analysis.groupTimeline(group).Chart

	expired := int64(0)
	for _, n := range chart.Expired {
		if n != nil {
			expired += *n
		}
	}
	if expired != 8 {
		t.Errorf("the chart has %d expired locks, want the 3 that were accepted late and the 5 that timed out", expired)
	}

	got, _ := json.Marshal(chart.LagLines)
	want := fmt.Sprintf(`[[{"at":%d,"lag":198},{"at":%d,"lag":196}],[{"at":%d,"lag":194}]]`,
		after(5).UnixMilli(), after(10).UnixMilli(), after(20).UnixMilli())
	if string(got) != want {
		t.Errorf("the lines of the lag are %s, want %s", got, want)
	}
}
