package live

import (
	"encoding/json"
	"testing"

	"github.com/ackproxy/ackproxy/internal/auditformat/proxystatus"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/roster"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

func TestRulesInForceSayOnlyWhatIsKnown(t *testing.T) {
	t.Parallel()
	with := func(sha256 string) *proxystatus.Status {
		return &proxystatus.Status{
			Rules: []proxystatus.RuleSet{{SHA256: sha256, InForce: []proxystatus.Rule{{Name: "retry"}}}},
		}
	}

	running := func(name string, status *proxystatus.Status) roster.Proxy {
		return roster.Proxy{Name: name, State: roster.Running, Groups: []string{"billing"}, Status: status}
	}
	const noProxy = `{"unknown":["The rules are not known: no running proxy is known to serve this group."]}`
	for name, c := range map[string]struct {
		proxies []roster.Proxy
		inLog   string // a proxy that has served the group
		want    string
	}{
		"no roster": {want: noProxy},
		"of another group": {
			proxies: []roster.Proxy{{Name: "a", State: roster.Running, Groups: []string{"mail"}, Status: with("new")}},
			want:    noProxy,
		},
		"stopped": {
			proxies: []roster.Proxy{
				{Name: "a", State: roster.Stopped, Groups: []string{"billing"}, LastStatus: with("new")},
			},
			want: noProxy,
		},
		"only in the log": {inLog: "a",
			want: `{"unknown":["The rules of proxy \"a\" are not known: there is no current status."]}`},
		"stated to be none": {
			proxies: []roster.Proxy{running("a", &proxystatus.Status{})},
			want:    `{"lists":[{"proxies":"a","where":"proxy \"a\""}]}`,
		},
		"one without a status": {
			proxies: []roster.Proxy{running("a", &proxystatus.Status{}), running("b", nil)},
			want:    `{"lists":[{"proxies":"a","where":"proxy \"a\""}],"unknown":["The rules of proxy \"b\" are not known: there is no current status."]}`,
		},
		"placed by the log": {
			proxies: []roster.Proxy{{Name: "a", State: roster.Running, Status: with("old")}}, inLog: "a",
			want: `{"lists":[{"proxies":"a","where":"proxy \"a\"","rules":[{"name":"retry"}]}]}`,
		},
		"stale, and without room": {
			proxies: []roster.Proxy{running("a", &proxystatus.Status{
				Rules: []proxystatus.RuleSet{{Stale: true, Omitted: 7}},
			})},
			want: `{"lists":[{"proxies":"a","where":"proxy \"a\"","omitted":7,"stale":true}]}`,
		},
		"a rule for another group": {
			proxies: []roster.Proxy{running("a", with("for mail"))},
			want:    `{"lists":[{"proxies":"a","where":"proxy \"a\"","others":1}]}`,
		},
		"a rule for this group": {
			proxies: []roster.Proxy{running("a", with("for billing"))},
			want:    `{"lists":[{"proxies":"a","where":"proxy \"a\"","rules":[{"name":"retry","text":"m: d","match":"m","action":"d"}]}]}`,
		},
		"two sets, of which one was read": {
			proxies: []roster.Proxy{running("a", with("new")), running("b", with("old")), running("c", with("new"))},
			want:    `{"lists":[{"proxies":"a, c","where":"proxies \"a\" and \"c\"","rules":[{"name":"retry","text":"type reject: change to release","match":"type reject","action":"change to release"}]},{"proxies":"b","where":"proxy \"b\"","rules":[{"name":"retry"}]}]}`,
		},
	} {
		p := logtest.Sidecar("a")
		p.Control(1, `"kind":"rules","sha256":"new","rules":[{"name":"retry","match":"type reject","do":"change to release"},{"name":"expired"}]`)
		p.Control(1, `"kind":"rules","sha256":"for mail","rules":[{"name":"retry","match":"m","do":"d","groups":["mail"]}]`)
		p.Control(1, `"kind":"rules","sha256":"for billing","rules":[{"name":"retry","match":"m","do":"d","groups":["mail","bill*"]}]`)

		m := feedOf(t, p.Written()...).model
		if c.inLog != "" {
			m.analysis.latest = &findings.Report{Pods: []findings.Pod{{Group: "billing", Proxy: c.inLog}}}
		}

		got, err := json.Marshal(m.rulesView(&roster.Roster{
			Basis:   roster.FromHeartbeats,
			Proxies: c.proxies,
		}, "billing"))
		if err != nil || string(got) != c.want {
			t.Errorf("rules view, %s: got %s and error %v\nwant %s", name, got, err, c.want)
		}
	}
}
