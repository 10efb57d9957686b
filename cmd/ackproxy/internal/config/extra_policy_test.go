package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestExtraPolicy(t *testing.T) {
	const extra = `{"name":"extra","builtin":"chaos","config":{"a":1}}`
	for _, c := range []struct{ file, extra, names, problem string }{
		{"", extra, "[extra]", ""},
		{"policies: [{name: own, builtin: audit, config: {sinks: [file:a]}}]", extra, "[own extra]", ""},
		{"policies: [{name: own, builtin: chaos}]", extra, "[own]", ""},
		{"", "none", "[]", ""},
		{"", "dlq", "[]", "environment: ACKPROXY_EXTRA_POLICY: "},
		{"", "{name: a, builtin: audit, config: {sink: []}}", "[a]",
			"ACKPROXY_EXTRA_POLICY: policies[0].config.sink: unknown key"},
	} {
		got, r := load(t, c.file, Sources{Environ: []string{"ACKPROXY_EXTRA_POLICY=" + c.extra}, Builtins: builtins})
		var names []string
		for _, p := range got.Policies {
			names = append(names, p.Name)
		}
		problems := strings.Join(lines(r.Problems), "\n")
		if fmt.Sprint(names) != c.names || !strings.HasPrefix(problems, c.problem) ||
			(problems == "") != (c.problem == "") {
			t.Errorf("case %+v: got policies %v and problems %q, want %s and %q",
				c, names, problems, c.names, c.problem)
		}
	}
}

func TestOwnPolicyKeepsPayloadOfExtraPolicy(t *testing.T) {
	for own, want := range map[string]string{
		"":                          `{"payload":"omitted"}`,
		", config: {topic: dlq.a}":  `{"payload":"omitted","topic":"dlq.a"}`,
		", config: {payload: full}": `{"payload":"full"}`,
	} {
		got, _ := load(t, "policies: [{name: own, builtin: dlq"+own+"}]",
			Sources{
				Environ:  []string{"ACKPROXY_EXTRA_POLICY={name: dlq, builtin: dlq, config: {payload: omitted, infer: true}}"},
				Builtins: builtins,
			})
		if len(got.Policies) != 1 || string(got.Policies[0].Config) != want {
			t.Errorf("%q: got %d policies, the first with %s, want one with %s",
				own, len(got.Policies), got.Policies[0].Config, want)
		}
	}
}
