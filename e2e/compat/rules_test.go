package compat

import (
	"context"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/testenv"
)

// withoutFetchRules is 0.7.0, which has rules, but none for fetches.
const withoutFetchRules release = "0075d1fb"

// The manual says what that release does with the newer words.
func TestOlderReleaseRefusesNewerRules(t *testing.T) {
	t.Parallel()
	testenv.Needs(t, "builds of the releases")
	old := withoutFetchRules.program(t)
	rig := newRig(t)
	file := filepath.Join(rig.dir, "rules.yaml")
	const retry = "rules:\n- {name: retry, match: {type: reject}, do: {change: release}}\n"
	const pause = "- {name: x, match: {group: g, type: fetch}, do: {pause: true}}"
	for _, rule := range []string{
		pause,
		"- {name: x, match: {group: g, type: fetch}, do: {max_records: 5}}",
		"- {name: x, match: {group: g, type: fetch}, do: {rate_per_member: 3}}",
		"- {name: x, match: {type: release, proxy: pod-a}, do: {delay: 1s}}",
		"- {name: x, match: {type: release}, do: {delay: 1s}, until: 2999-01-01T00:00:00Z}",
	} {
		write(t, file, retry+rule)
		output(t, rig.dir, current(t), "validate", "--rules", file)
		if exec.CommandContext(t.Context(), old, "validate", "--rules", file).Run() == nil {
			t.Errorf("0.7.0 takes the rule %s, want it refused", rule)
		}
	}

	write(t, file, retry)
	check(t, rig.start(current(t), "--rules", file).Stop()) // it leaves its last good rules
	g := rig.start(old, "--rules", file)
	write(t, file, retry+pause)
	check(t, g.Until(rig.ctx, "stale rules", func(ctx context.Context) bool {
		metrics, _ := g.Metrics(ctx)
		return strings.Contains(metrics, `ackproxy_rules_stale{policy="rules"} 1`) && strings.Contains(metrics, `rule="retry"`)
	}))
	check(t, g.Stop())
	if err := g.Restart(rig.ctx); err == nil {
		t.Error("0.7.0 starts with a rule for fetches, want it refused")
	}
}
