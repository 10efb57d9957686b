package fleet

import (
	"slices"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/ackproxy/ackproxy/internal/auditformat/proxystatus"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/limitlog"
	"github.com/ackproxy/ackproxy/internal/inspect/roster"
)

func TestGroupsThatAreHeldBack(t *testing.T) {
	limits := []findings.FetchLimit{
		{State: limitlog.Active, Terms: limitlog.Terms{Group: "paused by 0.8.0", Pause: true, AllMembers: true}},
		{State: limitlog.Ended, Terms: limitlog.Terms{Group: "resumed", Pause: true, AllMembers: true}},
		{State: limitlog.Active, Terms: limitlog.Terms{Group: "capped", MaxRecords: 5, AllMembers: true}},
		{State: limitlog.Active, Terms: limitlog.Terms{Group: "dry", Pause: true, DryRun: true, AllMembers: true}},
		{
			State: limitlog.Active,
			Terms: limitlog.Terms{Group: "one pod out", Pause: true, Leave: true, AllMembers: true},
		},
	}

	status := &proxystatus.Status{Groups: []proxystatus.Group{
		{Name: "all out", Limit: proxystatus.Paused}, {Name: "slowed", Limit: proxystatus.Rate}, {
			Name:  "one pod out",
			Limit: proxystatus.MemberRemoval,
		}, {Name: "free"},
	}}

	out := make(chan prometheus.Metric, 10)
	collectFetchLimits(out, limits, roster.Roster{Proxies: []roster.Proxy{{Status: status}, {}}})
	close(out)

	var got []string
	for metric := range out {
		var m dto.Metric
		if err := metric.Write(&m); err != nil {
			t.Fatal(err)
		}
		got = append(got, m.GetLabel()[0].GetValue())
	}

	slices.Sort(got)
	if want := []string{"all out", "paused by 0.8.0", "slowed"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
