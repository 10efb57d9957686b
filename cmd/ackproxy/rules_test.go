package main

import (
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
)

func TestCommandsWithRules(t *testing.T) {
	good := clitest.ConfigFile(t, `rules:
  - {name: stuck, match: {type: renew, partitions: 7, offsets: 5000000001, key: k, header: {a: "b=c"}}, do: {change: reject}}
  - {name: other, match: {type: reject, principal: alice}, do: {change: release}}`)
	broken := clitest.ConfigFile(t, "rules:\n  - name: a\n    match: {type: rejct}\n")
	withDLQ := func(more string) string {
		return clitest.ConfigFile(t, "policies:\n  - {name: letters, builtin: dlq}\n"+more)
	}

	for _, c := range []struct {
		args   string
		status int
		want   []string
	}{
		{"validate --rules " + good, 0, []string{good + ":3:", "matches no principal"}},
		{"validate --rules " + broken, 2, []string{broken + ":3:"}},
		{"run --rules " + broken, 2, []string{broken + ":3:"}},
		{"run --rules absent.yaml", 2, []string{"--rules: absent.yaml cannot be read"}},
		{"validate -c " + withDLQ("  - {name: r, builtin: rules, config: {rules: []}}"), 0, nil},
		{"validate -c " +
			clitest.ConfigFile(t, "policies:\n- name: r\n  builtin: rules\n  config:\n    rules:\n    - {name: a}"), 2,
			[]string{":6:", "match has no type"}},
		{"validate -c " + clitest.ConfigFile(t, "policies: [{name: d, builtin: dlq, dry_run: true}]"), 2,
			[]string{"dlq has no dry run"}},
		{"plugins list -o json -c " + withDLQ("rules: "+good), 0, []string{`"builtin":"rules"`, `"builtin":"dlq"`}},
		{"plugins check --partition 7 --offset 5000000000 --key k --header a=b=c --rules " + good, 0,
			[]string{"renew 5000000001 becomes reject (", "stuck)", "(already settled); broker: no error",
				"Not tried: other"}},
	} {
		r := clitest.InProcess(t, strings.Fields(c.args)...)
		rest, found := r.Out+r.Err, true
		for i := 0; found && i < len(c.want); i++ {
			_, rest, found = strings.Cut(rest, c.want[i])
		}
		if r.Status != c.status || !found {
			t.Errorf("%s: %+v, want %q in this order", c.args, r, c.want)
		}
	}
}
