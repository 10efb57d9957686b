package rules

import (
	"cmp"
	"os"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/auditformat/proxystatus"
	"github.com/ackproxy/ackproxy/internal/inspect/roster"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

const (
	rejectReleases = "{name: r, match: {group: payouts, type: release}, do: {change: reject}}"
	lossWarning    = "are lost unless"
)

func TestRuleThatLosesRecordsNeedsAFlag(t *testing.T) {
	t.Parallel()
	withDLQ, withoutDLQ := testkit.Broker(t), testkit.Broker(t)
	withDLQ.ControlKey(int16(kmsg.DescribeConfigs), func(req kmsg.Request) (kmsg.Response, error, bool) {
		withDLQ.KeepControl() // kfake does not know this setting
		resp := req.ResponseKind().(*kmsg.DescribeConfigsResponse)
		resp.Resources = []kmsg.DescribeConfigsResponseResource{{Configs: []kmsg.DescribeConfigsResponseResourceConfig{
			{Name: "errors.deadletterqueue.topic.name", Value: new("dlq.payouts")},
		}}}
		return resp, nil, true
	})
	withoutDLQ.SetGroupConfigs("payouts", map[string]string{"share.auto.offset.reset": "earliest"})
	spool := []proxystatus.Letters{{Policy: "dlq"}}

	for name, c := range map[string]struct {
		rule, flag       string
		change           func(*roster.Proxy)
		isRefused, warns bool
	}{
		"Releases":      {isRefused: true},
		"Renews":        {rule: strings.Replace(rejectReleases, "release", "renew", 1), isRefused: true},
		"--force":       {flag: "--force", isRefused: true},
		"--allow-loss":  {flag: "--allow-loss", warns: true},
		"a dry run":     {rule: strings.Replace(rejectReleases, "}}", "}, dry_run: true}", 1)},
		"a dry policy":  {flag: "--dry-run", change: func(p *roster.Proxy) { p.Status.DryRuns = []string{"rules"} }},
		"no status":     {flag: "--dry-run", change: func(p *roster.Proxy) { p.Status = nil }, warns: true},
		"a writer":      {change: func(p *roster.Proxy) { p.Status.DeadLetters = new(true) }},
		"an older dlq":  {change: func(p *roster.Proxy) { p.Status.Letters = spool }},
		"a broker DLQ":  {flag: "--bootstrap-server=" + withDLQ.ListenAddrs()[0], warns: true},
		"no broker DLQ": {flag: "--bootstrap-server=" + withoutDLQ.ListenAddrs()[0], isRefused: true},
		"a dlq that is not for Rejects": {isRefused: true, change: func(p *roster.Proxy) {
			p.Status.Letters = spool
			p.Status.DeadLetters = new(false)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			file := rulesFile(t, noRules)
			admin := serve(t, map[string]func() any{"/status": func() any {
				text, _ := os.ReadFile(file)
				p := standIn("a", text)
				if c.change != nil {
					c.change(&p)
				}
				return roster.Roster{Basis: roster.FromHeartbeats, Proxies: []roster.Proxy{p}}
			}})

			args := []string{"rules", "add", cmp.Or(c.rule, rejectReleases), "--rules", file, admin, patiently}
			got := execute(append(args, strings.Fields(c.flag)...)...)
			if c.isRefused {
				got.want(t, 1, "nothing was changed", "--allow-loss")
				if text := textOf(t, file); text != noRules {
					t.Errorf("got the file %q, want it unchanged", text)
				}
				return
			}

			got.want(t, 0)
			if strings.Contains(got.text, "--bootstrap-server") {
				t.Errorf("got a command with a flag that rules remove refuses:\n%s", got.text)
			}
			if warns := strings.Contains(got.text, lossWarning); warns != c.warns {
				t.Errorf("it warns of a loss: got %v, want %v:\n%s", warns, c.warns, got.text)
			}
		})
	}
}

func TestRuleThatMayLoseRecordsWithoutAProxy(t *testing.T) {
	t.Parallel()
	offline(t, rulesFile(t, noRules), "rules", "add", rejectReleases).want(t, 0, lossWarning)
}

func TestProxySaysWhetherItKeepsDeadLetters(t *testing.T) {
	t.Parallel()
	path, sum := clitest.PluginFile(t)
	for policies, wantStatus := range map[string]int{
		" []\n":                             1,
		"\n  - {name: dlq, builtin: dlq}\n": 0,
		"\n" + clitest.PolicyLine("mine", path, sum, ", config: {host: 127.0.0.1, writesDeadLetters: true}"): 0,
	} {
		p := clitest.Start(t, "-c", clitest.ConfigFile(t, "policies:"+policies), "--rules", rulesFile(t, noRules),
			"--upstream", testkit.Broker(t).ListenAddrs()[0], "--state", t.TempDir())
		execute("rules", "add", rejectReleases, "--force", "--admin", p.Admin, patiently).want(t, wantStatus)
	}
}
