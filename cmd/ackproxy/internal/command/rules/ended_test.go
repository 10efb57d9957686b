package rules

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/inspect/roster"
	"github.com/ackproxy/ackproxy/internal/rules"
)

func TestProxyThatStartsAfterResume(t *testing.T) {
	t.Parallel()
	file := rulesFile(t, noRules)
	link := filepath.Join(t.TempDir(), "link.yaml")
	if err := os.Symlink(file, link); err != nil {
		t.Fatal(err)
	}

	offline(t, file, "pause", "payouts").want(t, 0)
	offline(t, file, "resume", "payouts").want(t, 0)
	proxy := clitest.Start(t, "--upstream", clitest.Cluster(t, kfake.SeedTopics(1, "orders")), "--rules", link,
		"--state", t.TempDir())
	admin := "--admin=" + proxy.Admin
	holdRecord(t, proxy)
	execute("status", admin).want(t, 0, `is applying slow start to group "payouts"`)
	execute("resume", "payouts", "--no-ease", admin, patiently).want(t, 0, "Slow start is off")

	if status := execute("status", admin).text; strings.Contains(status, "slow start") {
		t.Errorf("want no slow start after --no-ease:\n%s", status)
	}
	if got := textOf(t, file); got != noRules {
		t.Errorf("the rules file has %q, want %q", got, noRules)
	}
}

func TestRecordOfEndedRules(t *testing.T) {
	t.Parallel()
	const text = `rules:
- {name: pause, match: {type: fetch, group: "a\"}, ü"}, do: {pause: true}}
- name: rate
  match: {type: fetch, group: [g, "h*"], client_id: c, member: m, principal: "User:a", source: [10.0.0.0/8, "::1"], proxy: p}
  do: {rate_per_member: 1/86400, ease: false}
- {name: cap, match: {type: fetch, group: g}, do: {max_records: 1}}
- {name: old, match: {type: fetch, group: g}, do: {pause: true}, until: 1970-01-02T00:00:00Z}
`

	file := rulesFile(t, text)
	other := rulesFile(t, "not ours")
	if err := os.Symlink(other, file+rules.EndedSuffix); err != nil {
		t.Fatal(err)
	}

	offline(t, file, "rules", "remove", "rate", "cap", "old").want(t, 0)
	offline(t, file, "rules", "remove", "pause").want(t, 0)
	want, _ := rules.Parse([]byte(text))

	got, mistakes := rules.Parse([]byte(textOf(t, file+rules.EndedSuffix)))
	for i := range got {
		got[i].Until = nil
	}

	if !reflect.DeepEqual(got, want[:3]) {
		t.Errorf("the record has %+v (%v), want %+v", got, mistakes.Err(), want[:3])
	}

	own, _ := os.Stat(file)
	record, _ := os.Lstat(file + rules.EndedSuffix)
	if record.Mode() != own.Mode() || textOf(t, other) != "not ours" {
		t.Errorf("the record has the mode %v, and the target of the link has %q; want %v, and that file unchanged",
			record.Mode(), textOf(t, other), own.Mode())
	}
}

func TestResumeWithoutARecord(t *testing.T) {
	t.Parallel()
	file := rulesFile(t, noRules)
	if err := os.Mkdir(file+rules.EndedSuffix, 0o700); err != nil {
		t.Fatal(err)
	}
	offline(t, file, "pause", "payouts").want(t, 0)
	offline(t, file, "resume", "payouts").want(t, 0, "warning: the ended rule cannot be recorded")
	if got := textOf(t, file); got != noRules {
		t.Errorf("the rules file has %q, want the pause removed", got)
	}
	offline(t, file, "resume", "payouts", "--no-ease").want(t, 1, "slow start goes on")
}

func TestProxyThatDoesNotReadTheRecord(t *testing.T) {
	t.Parallel()
	file := rulesFile(t, "rules: [{name: slow, match: {group: payouts, type: fetch}, do: {rate_per_member: 3}}]")
	admin := serve(t, map[string]func() any{"/status": func() any {
		return roster.Roster{Basis: roster.FromProxy, Proxies: []roster.Proxy{standIn("a", []byte(textOf(t, file)))}}
	}})
	execute("rules", "remove", "slow", "--rules", file, admin, patiently).
		want(t, 0, "warning: a", "mount the whole directory")
}
