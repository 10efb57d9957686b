package roster

import (
	"slices"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
)

func TestSilentRunMayHaveTheGroupsOfItsReplicas(t *testing.T) {
	t.Parallel()
	const silent = "gateway-7d9f8b6c5-x2k4q/1"
	for name, c := range map[string]struct {
		own, theirs []string
		other       string
		want        []string
	}{
		"a common group": {[]string{"mail"}, []string{"billing", "mail"}, "edge/1", []string{"billing", "mail"}},
		"one workload": {
			[]string{"mail"},
			[]string{"billing"},
			"gateway-7d9f8b6c5-m8z2t/1",
			[]string{"billing", "mail"},
		},
		"another application":  {[]string{"mail"}, []string{"billing"}, "billing-5c6d7f8b9-m8z2t/1", []string{"mail"}},
		"it may serve any one": {nil, []string{"billing"}, "gateway-7d9f8b6c5-m8z2t/1", nil},
	} {
		var runs Runs
		now := time.Now()
		runs.AddEntry(audittopic.Entry{
			Kind:   audittopic.KindHeartbeat,
			Stream: silent,
			Groups: c.own,
		}, now.Add(-time.Minute))

		runs.AddEntry(audittopic.Entry{Kind: audittopic.KindHeartbeat, Stream: c.other, Groups: c.theirs}, now)
		if got := runs.Replicas().Groups(runs.Find(silent)); !slices.Equal(got, c.want) {
			t.Errorf("%s: the groups are %q, want %q", name, got, c.want)
		}

		rows := runs.Roster(View{Now: now, Basis: FromHeartbeats, SelectsGroup: func(group string) bool {
			return group == "billing"
		}}).Proxies

		listed := slices.ContainsFunc(rows, func(p Proxy) bool { return p.Stream == silent })
		if want := c.want == nil || slices.Contains(c.want, "billing"); listed != want {
			t.Errorf("%s: the roster of billing lists it: %v, want %v", name, listed, want)
		}
	}
}

func TestNamesOfReplicas(t *testing.T) {
	t.Parallel()
	for names, want := range map[[2]string]bool{
		{"gateway-0", "gateway-1"}:       true,
		{"gateway-0", "billing-0"}:       false,
		{"ip-10-0-1-23", "ip-10-0-1-87"}: false,
		{"edge", "core"}:                 false,
	} {
		if got := AreReplicas(&Proxy{Name: names[0]}, &Proxy{Name: names[1]}); got != want {
			t.Errorf("%q are replicas: %v, want %v", names, got, want)
		}
	}
}
