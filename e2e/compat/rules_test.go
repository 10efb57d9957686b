package compat

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/rules"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
	versions "github.com/ackproxy/ackproxy/internal/util/release"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

const (
	withoutFetchRules release = "0075d1fb" // 0.7.0 has rules, but none for fetches
	withoutEasing     release = "ea168f14" // 0.8.0
	withoutEndedRules release = "977c9831" // 0.9.0
)

var releasesWithRules = map[release]string{withoutFetchRules: "0.7.0", withoutEasing: "0.8.0", withoutEndedRules: "0.9.0"}

// Commands rely on these releases when they refuse to write a key for an older proxy.
func TestFirstReleaseOfEachRuleKey(t *testing.T) {
	t.Parallel()
	testenv.Needs(t, "builds of the releases")
	for r, number := range releasesWithRules {
		t.Run(string(r), func(t *testing.T) {
			old, dir := r.program(t), t.TempDir()
			version := versions.Parse(number)
			for _, key := range rules.Keys() {
				nested := strings.ReplaceAll(key.Path, ".", ": {") + ": x" + strings.Repeat("}", strings.Count(key.Path, "."))
				file := write(t, filepath.Join(dir, "rules.yaml"), "rules: [{"+nested+"}]")
				text, _ := exec.CommandContext(t.Context(), old, "validate", "--rules", file).CombinedOutput() // the rule is incomplete
				known := !strings.Contains(string(text), "unknown key")
				if known != version.Has(key.Since) {
					t.Errorf("%s knows the key %s: %v, want it known since %s:\n%s", version, key.Path, known, key.Since, text)
				}
			}
		})
	}
}

// The manual says what these releases do with a rule that they cannot read.
func TestOlderReleaseRefusesNewerRules(t *testing.T) {
	t.Parallel()
	testenv.Needs(t, "builds of the releases")
	for r := range releasesWithRules {
		t.Run(string(r), func(t *testing.T) { refusesNewerRule(t, r.program(t)) })
	}
}

func refusesNewerRule(t *testing.T, old string) {
	const retry = "rules:\n- {name: retry, match: {type: reject}, do: {change: release}}\n"
	const newer = "- {name: x, match: {group: g, type: fetch}, do: {rate_per_member: 3, ease: false}}"
	rig := newRig(t)
	file := filepath.Join(rig.dir, "rules.yaml")
	write(t, file, retry)
	check(t, rig.start(current(t), "--rules", file).Stop()) // it leaves its last good rules
	g := rig.start(old, "--rules", file)
	write(t, file, retry+newer)
	check(t, g.Until(rig.ctx, "stale rules", func(ctx context.Context) bool {
		metrics, _ := g.Metrics(ctx)
		return strings.Contains(metrics, `ackproxy_rules_stale{policy="rules"} 1`) && strings.Contains(metrics, `rule="retry"`)
	}))
	check(t, g.Stop())
	check(t, rig.start(current(t), "--rules", file).Stop()) // now its last good rules have the newer word, too
	if err := g.Restart(rig.ctx); err == nil {
		t.Error("the release starts with a newer word in its rules, want it refused")
	}
}

// 0.9.0 starts beside the record of ended rules, takes nothing from it, and its commands leave it alone.
func TestOlderReleaseIgnoresEndedRules(t *testing.T) {
	t.Parallel()
	testenv.Needs(t, "builds of the releases")
	const original = "# ours\nrules: []\n"
	old := withoutEndedRules.program(t)
	rig := newRig(t)
	file := write(t, filepath.Join(rig.dir, "rules.yaml"), original)
	g := rig.start(old, "--rules", file)
	pauseAndResume := func(program string) (resumed, record string) {
		output(t, rig.dir, program, "pause", "billing", "--force", "--admin", g.Admin, "--timeout=1m")
		resumed = output(t, rig.dir, program, "resume", "billing", "--admin", g.Admin, "--timeout=1m", "-o", "json")
		if rules, _ := os.ReadFile(file); string(rules) != original {
			t.Errorf("%s leaves the rules %q, want %q", program, rules, original)
		}
		text, err := os.ReadFile(file + ".ended")
		check(t, err)
		return resumed, string(text)
	}
	resumed, record := pauseAndResume(current(t))
	if !strings.Contains(resumed, "applies no slow start") {
		t.Errorf("want a warning about the older proxy: %s", resumed)
	}
	check(t, g.Stop())
	check(t, g.Restart(rig.ctx))
	if status := output(t, rig.dir, current(t), "status", "--admin", g.Admin, "-o", "json"); !strings.Contains(status, `"stale":false,"in_force":[]}`) {
		t.Errorf("want no rule, and no sign of the record: %s", status)
	}
	if _, after := pauseAndResume(old); after != record {
		t.Errorf("the older commands leave the record %q, want %q", after, record)
	}
	check(t, g.Stop())
}

// 0.8.0 reads a log with the newer reasons and fields. It names the pause, and leaves out the rest.
func TestOlderReleaseReadsNewerLimits(t *testing.T) {
	t.Parallel()
	testenv.Needs(t, "builds of the releases")
	const positions = `"positions":{"unstored":[{"topic":"orders","partitions":[1,2]}]}`
	const after = `"policy":"rules","rule":"database-down","all_members":false,`
	l := new(logtest.Log)
	m := l.Member("pod-a")
	m.Deliver(1, 0, 9, 1).Ack(2, event.AckAccept)
	m.Limited(10, 20, event.ReasonRule, logtest.PauseByRule+","+positions)
	m.Limited(11, 20, event.ReasonRule, `"policy":"rules","rule":"fit","all_members":true,"fit_lock":true`)
	m.Limited(12, 20, event.ReasonEasing, after+`"fit_lock":true`)
	m.Limited(13, 20, event.ReasonQuota, `"all_members":false`)
	m.Limited(14, 20, event.ReasonHoldsRecords, after+`"pause":true,"leave":true`)
	m.Limited(15, 20, event.ReasonNotRejoined, after+`"pause":true,"leave":true`)
	m.Control(20, `"kind":"status","status":{"policies":[],"rules":[],"plugins_down":[],"letters":[],"paused":[`+
		`{"group":"billing","reason":"rule","rule":"database-down","all_members":true,`+positions+`},`+
		`{"group":"billing","reason":"not_rejoined","rule":"bad-pod","all_members":false}],`+
		`"slowed":[{"group":"labels","reason":"rule","rule":"go-slowly","all_members":true,`+positions+`}]}`)
	dir := t.TempDir()
	log := write(t, filepath.Join(dir, "audit.jsonl"), l.String())

	for program, want := range map[string]struct {
		reasons string
		knows   bool
	}{
		withoutEasing.program(t): {"[rule rule]", false},
		current(t):               {"[easing holds_records not_rejoined quota rule rule]", true},
	} {
		text, _ := exec.CommandContext(t.Context(), program, "report", "-o", "json", log).Output() // the status is 1 with a finding
		var report struct{ Limits []struct{ Reason string } }
		check(t, json.Unmarshal(text, &report))
		var reasons []string
		for _, limit := range report.Limits {
			reasons = append(reasons, limit.Reason)
		}
		slices.Sort(reasons)
		if fmt.Sprint(reasons) != want.reasons || strings.Contains(string(text), "in half ") != want.knows {
			t.Errorf("%s reports the limits %v, want %s, and the words for fit_lock: %v", program, reasons, want.reasons, want.knows)
		}
		status := strings.Join(strings.Fields(output(t, dir, program, "status", log)), " ")
		if !strings.Contains(status, "billing (rule database-down)") || !strings.Contains(status, "bad-pod") || strings.Contains(status, "orders:1,2") != want.knows {
			t.Errorf("%s has the status %s; want both pauses, and the partitions: %v", program, status, want.knows)
		}
		if (strings.Contains(status, "slows labels") || strings.Contains(status,
			`is slowing group "labels"`)) != want.knows {
			t.Errorf("%s has the status %s; want the slowed group: %v", program, status, want.knows)
		}
		if lines := output(t, dir, program, "tail", "--until", "1s", log); !strings.Contains(lines, "easing") || !strings.Contains(lines, "not rejoined") {
			t.Errorf("%s shows these lines, want each reason:\n%s", program, lines)
		}
	}
}
