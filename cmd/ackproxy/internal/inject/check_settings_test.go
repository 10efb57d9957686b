package inject

import (
	"fmt"
	"strings"
	"testing"
)

func TestSettingsInAnnotations(t *testing.T) {
	const file = "ackproxy.io/config"
	for _, c := range []struct{ key, value, want string }{
		{file, "policies: [{name: a", "not valid YAML"},
		{file, "log: {level: info}\npolices: []", "ackproxy.io/config:2:1: polices: unknown key"},
		{file, "drain: {timeout: soon}", "drain.timeout"},
		{file, "policies: [{name: a, builtin: dql}]", "no built-in policy dql"},
		{file, "policies: [{name: a, builtin: dlq, config: {topik: a}}]", "policies[0].config.topik: unknown key"},
		{file, "policies: [{name: a, plugin: {stock: audit}, config: {sink: a}}]", "config.sink: unknown key"},
		{file, "policies: [{name: a, builtin: rules, config: {rules: [{name: a, mach: {}}]}}]", "mach: unknown key"},
		{file, "state: {dri: '${HOME}'}", "unknown key"},
		{file, "state: {dir: '${HOME}'", "not valid YAML"},
		{file, "drain: {timeout: soon} # 5$", "drain.timeout"},
		{file, "upstream:\n  bootstrap:\n  - ${BROKER}\ndrain: {timeout: soon}", "drain.timeout"},
		{file, "audit: {client_addresses: flase} # see $HOME", "flase"},
		{file, "policies: [{name: a, builtin: dlq}, {name: a, builtin: dlq}]", "same name"},
		{file, "policies: [{builtin: dlq}]", "no name"},
		{file, "policies: [{name: a}]", "either builtin or plugin"},
		{file, "policies: [{name: a, builtin: dlq, plugin: {stock: dlq}}]", "either builtin or plugin"},
		{file, "policies: [{name: a, builtin: dlq, dry_run: true}]", "no dry run"},
		{"set.ackproxy.io/drain.timeout", "5$", "5$"},
		{"set.ackproxy.io/log.levle", "debug", "set.ackproxy.io/log.levle: unknown setting (the nearest is log.level)"},
		{"set.ackproxy.io/log.level", "loud", "loud"},
		{"set.ackproxy.io/extra_policy", "{name: a, builtin: dlq, config: {topik: a}}", "config.topik"},
		{"set.ackproxy.io/audit.extra_sink", "{type: kafka, topik: a}", "topik"},

		// Only the pod has these files and variables.
		{file, "upstream: {bootstrap: ['${BROKER}']}", ""},
		{file, "log: {level: info}\nupstream:\n  bootstrap:\n  - ${BROKER}", ""},
		{file, "policies:\n- name: a\n  builtin: dlq\n  config:\n    cluster:\n      bootstrap:\n      - ${BROKER}",
			""},
		{file, "upstream: {tls: {enabled: true, ca: /secrets/ca}}\naudit: {digest: {key_file: /secrets/key}}", ""},
		{file, "policies: [{name: a, plugin: {path: /plugin, sha256: " + strings.Repeat("a", 64) +
			"}, config: {any: 1}}]", ""},
		{file, "policies: [{name: a, builtin: rules, config: {file: /secrets/rules}}]", ""},
		{file, "policies: [{name: a, builtin: dlq, config: {cluster: {sasl: {mechanism: PLAIN, username: a, password_file: /secrets/a}}}}]", ""},
		{file, "policies: [{name: a, builtin: dlq, config: {cluster: {sasl: {mechanism: OAUTHBEARER, aws_region: eu-west-1}}}}]", ""},
		{"set.ackproxy.io/log.level", "$(LEVEL)", ""},
		{"set.ackproxy.io/extra_policy", "none", ""},
		{"set.ackproxy.io/audit.extra_sink", "none", ""},
	} {
		_, err := Manifest(fmt.Appendf(nil, "kind: Pod\nmetadata: {annotations: {%s: %q}}\nspec: %s",
			c.key, c.value, podSpec), Options{})
		if (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: %s: got %v, want %q", c.key, c.value, err, c.want)
		}
	}
}

func TestStrayAnnotations(t *testing.T) {
	for _, c := range []struct{ ofOwner, ofPod, want string }{
		{"set.ackproxy.io/log.level: warn", "", "Move it to the pod template"},
		{"", "sets.ackproxy.io/log.level: warn", "must begin with set.ackproxy.io/"},
		{"", "set.ackproxy.com/log.level: warn", "must begin with set.ackproxy.io/"},
		{"", "akproxy.io/image: a", "must begin with ackproxy.io/"},
		{"set.ackproxy.io/log.level: warn",
			"set.ackproxy.io/log.level: warn, prometheus.io/scrape: a, haproxy.org/check: a, note: a", "[]"},
	} {
		r, err := Manifest(fmt.Appendf(nil,
			"kind: Deployment\nmetadata: {annotations: {%s}}\nspec: {template: {metadata: {annotations: {%s}}, spec: %s}}",
			c.ofOwner, c.ofPod, podSpec), Options{})
		if err != nil || !strings.Contains(fmt.Sprint(r.Warnings), c.want) {
			t.Errorf("case %+v: got warnings %q and error %v, want the case's warning", c, r.Warnings, err)
		}
	}
}
