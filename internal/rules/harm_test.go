package rules

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/ackproxy/ackproxy/internal/wiring"
	"github.com/ackproxy/ackproxy/policy"
)

const noRetries = "rules: [{name: drop, match: {type: release}, do: {change: reject}}]"

func TestReleasesOfALibraryStay(t *testing.T) {
	t.Parallel()
	r := newRig(t, noRetries, Options{})
	closing := request("all", 1)
	closing.SessionEpoch = -1

	if got := forwarded(r.decide(closing)); got != "all" {
		t.Errorf("at the end of the session: %s, want all", got)
	}

	for afterDelivery, want := range map[time.Duration]string{time.Millisecond: "all", -time.Millisecond: "ajj"} {
		q := request("all", 1)
		q.Leases = pausing{q.Leases, q.Received.Add(afterDelivery)}
		if got := forwarded(r.decide(q)); got != want {
			t.Errorf("the partition has left the session %v after the delivery: %s, want %s", afterDelivery, got, want)
		}
	}
}

// pausing is a member that has taken its partitions out of the share session.
type pausing struct {
	policy.MemberLeases
	at time.Time
}

func (p pausing) LeftSession(policy.PartitionID) time.Time { return p.at }

func TestReleaseIfARuleMayMatch(t *testing.T) {
	t.Parallel()
	const config = "rules: [{name: retry, match: {type: reject, topic: orders, header: {tenant: acme}}, do: {change: release}}]"
	r := newRig(t, config, Options{})
	if got := forwarded(r.decide(request("jjjjjj", 1))); got != "ljljll" {
		t.Errorf("without the last record: %s, want ljljll", got)
	}
	if got := forwarded(r.decide(request("jjjjjj", 5))); got != "jjjjjj" {
		t.Errorf("in the last delivery: %s, want no Release", got)
	}
	if got := forwarded(newRig(t, config, Options{DeadLetters: true}).decide(request("jjjjjj", 2))); got != "jjjjjj" {
		t.Errorf("with an assumed limit: %s, want no Release", got)
	}

	r.topic = ""
	if got := forwarded(r.decide(request("jj", 1))); got != "ll" {
		t.Errorf("without the name of the topic: %s, want ll", got)
	}
}

func fileConfig(t *testing.T, text string) (path, config string) {
	path = filepath.Join(t.TempDir(), "rules.yaml")
	write(t, path, text)
	return path, fmt.Sprintf(`{"file": %q}`, path)
}

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestReloadWarnsOfLosses(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		Options
		rules, want string
	}{
		"no dlq":    {Options{}, noRetries, "are lost"},
		"dlq":       {Options{DLQ: DLQSupport{OnReject: true}}, noRetries, ""},
		"a dry run": {Options{DryRun: true}, noRetries, ""},
		"a later rule": {
			Options{},
			strings.Replace(noRetries, "[", "[{name: wait, match: {type: reject}, do: {delay: 1s}}, ", 1),
			"are lost",
		},
		"dlq cannot infer": {
			Options{DLQ: DLQSupport{OnReject: true, ToInfer: "give dlq a source"}},
			retry,
			"give dlq a source",
		},
		"dlq can infer": {Options{DLQ: DLQSupport{OnReject: true}}, retry, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			path, config := fileConfig(t, "rules: []")
			r := newRig(t, config, c.Options)
			r.rules.Watch(func(*Set) {})
			defer r.rules.Close()
			write(t, path, c.rules)
			time.Sleep(5 * time.Second)
			if warned := r.log.count("warn") > 0; warned != (c.want != "") || warned && r.log.count(c.want) != 1 {
				t.Errorf("%s: the log is %q, want %q", name, r.log.text.String(), c.want)
			}
		})
	}
}

func TestRetriesOutlastTheirRule(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		path, config := fileConfig(t, `rules:
- {name: dry, match: {type: reject}, do: {change: release}, dry_run: true}
- {name: retry, match: {group: billing, type: reject, header: {tenant: acme}, delivery_count: 1, proxy: another}, do: {change: release}}
- {name: wait, match: {type: [reject, release]}, do: {delay: 1s}}`)

		r := newRig(t, config, Options{})
		r.rules.Watch(func(*Set) {})
		defer r.rules.Close()

		retried := func() (all string) {
			for _, record := range []wiring.RetryRecord{
				{Group: "billing"},
				{Group: "billing", Offset: 1},
				{Group: "billing", Offset: 5},
				{Group: "labels"},
			} {
				record.Read = func() *policy.Record {
					content, err := holder{}.Record(record.TopicID, 0, record.Offset)
					if err != nil {
						return nil
					}
					return &content
				}
				all += fmt.Sprint(r.rules.MayHaveRetried(record), " ")
			}

			return all
		}

		const want = "true false true false "
		before := retried()
		seriesBefore := testutil.CollectAndCount(r.rules.recordsTotal)
		write(t, path, "rules: []")
		time.Sleep(time.Minute)
		soon := retried()
		time.Sleep(retriedAfterEnd)

		if late := retried(); before != want || soon != want || strings.Contains(late, "true") {
			t.Errorf("with the rule %q, soon after it %q, and later %q; want %q twice, and then none",
				before, soon, late, want)
		}
		if n := testutil.CollectAndCount(r.rules.recordsTotal); seriesBefore != 3 || n != 0 {
			t.Errorf("got %d series with the rules and %d without them, want 3 and 0", seriesBefore, n)
		}
	})
}

func TestLastGoodRules(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		path, config := fileConfig(t, "rules: []")
		o := Options{StateDir: t.TempDir()}
		first := newRig(t, config, o)
		first.rules.Watch(func(*Set) {})
		write(t, path, retry)
		time.Sleep(5 * time.Second)
		first.rules.Close()

		saved := lastGoodPath(o.StateDir, "rules")
		if info, err := os.Stat(saved); err != nil || info.Mode().Perm() != 0o600 {
			t.Fatalf("the copy is %v (%v), want the mode 0600", info, err)
		}

		for name, breakFile := range map[string]func(){
			"typo":    func() { write(t, path, "rules: [{name: x, mtach: {}}]") },
			"empty":   func() { write(t, path, "") },
			"missing": func() { _ = os.Remove(path) },
		} {
			breakFile()
			if r := newRig(t, config, o); forwarded(r.decide(request("j", 1))) != "l" || !r.rules.fileBroken.Load() {
				t.Errorf("%s: want the last good rules, as stale", name)
			}
		}

		starts := func(config, stateDir string) bool {
			_, err := New("rules", []byte(config), Options{StateDir: stateDir, Metrics: prometheus.NewRegistry()})
			return err == nil
		}

		_, otherFile := fileConfig(t, "")
		if starts(otherFile, o.StateDir) || starts(config, t.TempDir()) || starts(config, "") {
			t.Error("the policy starts without a copy of its own file, want an error")
		}

		text, _ := os.ReadFile(saved)
		write(t, saved, strings.Replace(string(text), `"version":1`, `"version":2`, 1))
		if starts(config, o.StateDir) {
			t.Error("the policy starts with a copy of a newer version, want an error")
		}
	})
}
