package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestLoadParsesPoliciesWithTheFinalUpstream(t *testing.T) {
	c, _ := load(t, "upstream: {bootstrap: [file:1]}\npolicies: [{name: a, builtin: dlq, config: {topic: dlq.all}}]",
		Sources{Environ: []string{"ACKPROXY_UPSTREAM_BOOTSTRAP=variable:2"}})
	got := c.Policies[0].Settings()
	if got.Err != nil || got.DLQ.Topic != "dlq.all" || fmt.Sprint(got.DLQ.Cluster.Bootstrap) != "[variable:2]" {
		t.Errorf("got %+v and %v, want the topic dlq.all on variable:2", got.DLQ, got.Err)
	}
}

func TestParsePoliciesSeesNewSettings(t *testing.T) {
	c := Defaults()
	c.Policies = []Policy{RulesFrom("rules.yaml")}
	if err := c.ParsePolicies(); err != nil || c.Policies[0].Settings().Rules.File != "rules.yaml" {
		t.Fatalf("got %+v and %v, want the file rules.yaml", c.Policies[0].Settings().Rules, err)
	}

	c.Policies[0].SetConfig([]byte(`{"fil": "rules.yaml"}`))
	if err := c.ParsePolicies(); !strings.Contains(fmt.Sprint(err), "policy rules: fil: unknown key") {
		t.Errorf("got %v, want the unknown key", err)
	}
}

func TestOnlyAPluginGetsTheGeneralWarningOfAnEscape(t *testing.T) {
	_, report := load(t, `policies:
  - {name: a, builtin: dlq, config: {rules: [{match: {principal: "CORP\tom"}, topic: dlq.a}]}}
  - {name: b, plugin: {path: /opt/policy}, config: {user: "CORP\tom"}}`, Sources{})
	if len(report.Warnings) != 1 || report.Warnings[0].Key != "policies[1].config.user" {
		t.Errorf("got the warnings %v, want one about policies[1].config.user", lines(report.Warnings))
	}
}
