package rules

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/run"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/status"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) == "kubectl" {
		os.Exit(standInKubectl(os.Args[1:]))
	}
	clitest.Main(m, New, NewPause, NewResume, run.New, status.New)
}

// outcome has both outputs of a command.
type outcome struct {
	status int
	text   string
}

func execute(args ...string) outcome {
	var text strings.Builder
	status := clitest.Execute(args, strings.NewReader(""), &text, &text)
	return outcome{status, text.String()}
}

func (o outcome) want(t *testing.T, status int, texts ...string) {
	t.Helper()
	if o.status != status {
		t.Errorf("the status is %d, want %d:\n%s", o.status, status, o.text)
	}
	for _, text := range texts {
		if !strings.Contains(o.text, text) {
			t.Errorf("want %q in:\n%s", text, o.text)
		}
	}
}

func rulesFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "rules.yaml")
	if err := os.WriteFile(path, []byte(text), 0o640); err != nil {
		t.Fatal(err)
	}
	return path
}

func textOf(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// holdRecord gives a member of payouts one record, and returns the function that accepts it.
func holdRecord(t *testing.T, proxy *clitest.Instance) (accept func()) {
	ctx, cancel := context.WithCancel(t.Context())
	member, err := kgo.NewClient(kgo.WithContext(ctx), kgo.SeedBrokers(proxy.Address), kgo.ConsumeTopics("orders"),
		kgo.ShareGroup("payouts"),
		kgo.DefaultProduceTopic("orders"), kgo.ClientID("worker"), kgo.FetchMaxWait(100*time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { cancel(); member.Close() })
	testkit.Eventually(t, "the group in the status", func() bool {
		return strings.Contains(execute("status", "--admin", proxy.Admin, "-o", "json").text, `"name":"payouts"`)
	})

	if err := member.ProduceSync(ctx, kgo.StringRecord("job")).FirstErr(); err != nil {
		t.Fatal(err)
	}

	record := member.PollFetches(ctx).Records()[0]
	return func() { record.Ack(kgo.AckAccept) }
}

const patiently = "--timeout=1m"

func TestPauseAndResumeOfARunningProxy(t *testing.T) {
	t.Parallel()
	const original = "# ours\nrules: []\n"
	file := rulesFile(t, original)
	link := filepath.Join(t.TempDir(), "link.yaml")
	if err := os.Symlink(file, link); err != nil {
		t.Fatal(err)
	}

	before, _ := os.Stat(file)
	broker := clitest.Cluster(t, kfake.SeedTopics(1, "orders"), kfake.BrokerConfigs(map[string]string{
		"group.share.record.lock.duration.ms": "600000", "group.share.heartbeat.interval.ms": "200"}))
	proxy := clitest.Start(t, "-c", clitest.ConfigFile(t, "audit: {instance: pod-a}"), "--upstream", broker, "--rules",
		link, "--state", t.TempDir(), "--audit", "kafka:audit")
	admin, from := "--admin="+proxy.Admin, "--from=kafka://"+broker+"/audit"
	accept := holdRecord(t, proxy)

	execute("pause", "payout", admin).
		want(t, 1, "nothing was changed: no proxy has the group payout; the nearest name is payouts")
	execute("pause", "payouts", "--pod", "pod-b", admin).
		want(t, 1, "no proxy has the name pod-b; the nearest name is pod-a")
	execute("pause", "payouts", admin, patiently, "--note", "Ops: upgrade").
		want(t, 0, "\nGroup payouts is paused.", "To end it: ackproxy resume payouts --admin")
	execute("status", admin).want(t, 0, `with the note "Ops: upgrade"`, "whose members still hold 1 record")
	testkit.Eventually(t, "the held record in the audit topic", func() bool {
		return strings.Contains(execute("status", from).text, "still hold 1 record")
	})

	for _, source := range [][]string{{admin}, {"--rules", file, from}} {
		args := append([]string{"pause", "payouts", "--note", "Ops: upgrade", "--wait", "--timeout=1s"}, source...)
		execute(args...).want(t, 1, "1 by the client worker", "records may still be held on pod-a")
	}

	accept()
	execute("pause", "payouts", "--note", "Ops: upgrade", "--wait", "--rules", file, from, patiently).
		want(t, 0, "No member holds a record of the group on this proxy.")
	execute("resume", "payouts", admin, patiently).want(t, 0, "\nGroup payouts is resumed.")

	after, _ := os.Lstat(file)
	if target, _ := os.Readlink(link); textOf(t, file) != original || !os.SameFile(before, after) ||
		after.Mode() != before.Mode() || target != file {
		t.Errorf("the file has %q, the mode %v and the link %q; want all as before",
			textOf(t, file), after.Mode(), target)
	}
}

// offline has the flags for a file whose proxies cannot be asked.
func offline(t *testing.T, file string, args ...string) outcome {
	return execute(append(args, "--rules", file, "--admin", testkit.UnusedAddress(t))...)
}

func TestEditsOfAFile(t *testing.T) {
	t.Parallel()
	const own = "rules:\n  - {name: pause-payouts, match: {group: pay*, type: fetch}, do: {pause: true}} # mine\n"
	const expired = `  - {name: "pause:old", match: {group: old, type: fetch}, do: {pause: true}, until: 2020-01-01T00:00:00Z}` + "\n"
	file := rulesFile(t, own+expired)
	offline(t, file, "pause", "payouts", "--note=", "--dry-run").
		want(t, 0, "dry run", "\n-"+expired, `+  - {name: "pause:payouts"`)

	if textOf(t, file) != own+expired {
		t.Fatal("a dry run has changed the file")
	}

	offline(t, file, "pause", "payouts", "--note=", "--for", "1h").
		want(t, 0, "warning: no ackproxy responds", "it is not known whether the change is active")
	offline(t, file, "pause", "payouts", "--note=", "--all-out", "--wait").
		want(t, 1, "not all proxies have reported what their members hold")
	offline(t, file, "pause", "payouts", "--note=", "--pod", "pod-a").want(t, 0)

	want := own +
		`  - {name: "pause:payouts", match: {group: "payouts", type: fetch, member: "*"}, do: {pause: true}}` + "\n" +
		`  - {name: "pause:payouts:pod-a", match: {group: "payouts", type: fetch, proxy: "pod-a"}, do: {pause: true}}` +
		"\n"
	if got := textOf(t, file); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}

	offline(t, file, "resume", "payout").want(t, 1, "has not paused payout; the nearest name is payouts")
	offline(t, file, "resume", "payouts", "--pod", "pod-b").want(t, 1, "the nearest name is pod-a")
	offline(t, file, "resume", "payouts").want(t, 0, "the rule pause-payouts still pauses payouts")

	const slowly = "{name: go-slowly, match: {group: labels, type: fetch}, do: {rate_per_member: 3}}"
	offline(t, file, "rules", "add", slowly).want(t, 0, "+  - "+slowly)
	offline(t, file, "rules", "add", slowly).want(t, 0, "needs no change")
	offline(t, file, "rules", "add", strings.Replace(slowly, "3", "4", 1)).
		want(t, 1, "another rule with the name go-slowly")
	offline(t, file, "rules", "remove", "go-slow").want(t, 1, "the nearest name is go-slowly")
	offline(t, file, "rules", "remove", "go-slowly").want(t, 0)

	if got := textOf(t, file); got != own {
		t.Errorf("got\n%swant\n%s", got, own)
	}
	offline(t, rulesFile(t, "rules:\n- {name: a}\n"), "pause", "g").want(t, 1, "fix the file first: line 2")
}

func TestMistakesOnTheCommandLine(t *testing.T) {
	t.Parallel()
	file := rulesFile(t, "rules: []")
	for want, args := range map[string][]string{
		"for a wildcard":    {"pause", "pay*"},
		"the name is empty": {"pause", "g", "--pod", ""},
		"--for: write":      {"pause", "g", "--for", "30"},
		"note: is too long": {"pause", "g", "--note", strings.Repeat("x", 201)},
		"rule 1: do.rate":   {"rules", "add", "{name: a, match: {group: g, type: fetch}, do: {rate: 1}}"},
		"reserved for ackproxy pause": {"rules", "add",
			"{name: 'pause:g', match: {group: g, type: fetch}, do: {pause: true}}"},
		"none of the others": {"pause", "g", "--pod", "a", "--all-out"},
	} {
		offline(t, file, args...).want(t, 2, want)
	}

	execute("pause", "g", "--configmap", "-n/x").want(t, 2, "NAMESPACE/NAME")
	execute("pause", "g", "--rules", "").want(t, 2, "--rules is empty")
	if got := textOf(t, file); got != "rules: []" {
		t.Errorf("the file has %q, want it unchanged", got)
	}
}

func TestEditsAtOnceAllLast(t *testing.T) {
	t.Parallel()
	const people = 20
	file := rulesFile(t, "rules: []\n")
	var all sync.WaitGroup
	for i := range people {
		all.Go(func() {
			var out, errs strings.Builder
			clitest.Execute([]string{"pause", fmt.Sprint("g", i), "-o", "json", "--rules", file, "--admin",
				testkit.UnusedAddress(t)}, nil, &out, &errs)
			var r result
			if err := json.Unmarshal([]byte(out.String()), &r); err != nil || len(r.Added) != 1 || r.InForce {
				t.Errorf("got %s%s, want one added rule that is not known to be in force", &out, &errs)
			}
		})
	}

	all.Wait()
	if got := strings.Count(textOf(t, file), "pause: true"); got != people {
		t.Errorf("the file has %d pauses, want %d", got, people)
	}
}
