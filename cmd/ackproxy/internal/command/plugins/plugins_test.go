package plugins

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

func TestPluginsList(t *testing.T) {
	path, sum := clitest.PluginFile(t)
	file := clitest.ConfigFile(t,
		"policies:\n"+clitest.PolicyLine("mine", path, sum, ", on_failure: close, timeout: 70ms")+
			"  - {name: edge, builtin: endpoints, config: {rules: [{advertise: edge}]}}\n"+
			"  - {name: dead, builtin: dlq, config: {cluster: {bootstrap: [\"kafka:9092\"]}}}\n"+
			clitest.PolicyLine("changed", path, strings.Repeat("0", 64), ""))

	r := clitest.InProcess(t, "plugins", "list", "-c", file, "-o", "json")
	want := []string{
		fmt.Sprintf(`{"name":"mine","kind":"plugin","path":%q,"sha256":%q,"checksum_ok":true,"on_failure":"close","timeout":"70ms","problems":[]}`,
			path, sum),
		`{"name":"edge","kind":"builtin","builtin":"endpoints","checksum_ok":true,"on_failure":"","timeout":"","problems":[]}`,
		fmt.Sprintf(`{"name":"changed","kind":"plugin","path":%q,"sha256":%q,"checksum_ok":false,"on_failure":"forward","timeout":"","problems":["sha256: %s has %s"]}`,
			path, strings.Repeat("0", 64), path, sum),
		`{"name":"dead","kind":"builtin","builtin":"dlq","checksum_ok":true,"on_failure":"respond","timeout":"","problems":[]}`,
	}

	if r.Status != 1 || r.Out != strings.Join(want, "\n")+"\n" || r.Err != "" {
		t.Errorf("status %d\n%s%s\nwant\n%s", r.Status, r.Out, r.Err, strings.Join(want, "\n"))
	}
	if r := clitest.InProcess(t, "plugins", "list", "-c", file); r.Status != 1 || strings.Count(r.Out, "\n") != 6 ||
		!strings.Contains(r.Out, "changed: sha256: ") {
		t.Errorf("list: got status %d, want 1 and 6 lines with the changed checksum\n%s", r.Status, r.Out)
	}
	if r := clitest.InProcess(t, "plugins", "check", "-c", file); r.Status != 2 ||
		!strings.Contains(r.Err, "policies[3].plugin.sha256: ") {
		t.Errorf("check: got status %d, want 2 for the changed checksum\n%s", r.Status, r.Err)
	}
}

func decodeReports(t *testing.T, output string) (all []trialReport) {
	t.Helper()
	for d := json.NewDecoder(strings.NewReader(output)); d.More(); {
		var one trialReport
		if err := d.Decode(&one); err != nil {
			t.Fatalf("parsing the reports: %v: %s", err, output)
		}
		all = append(all, one)
	}
	return all
}

// check returns what plugins declare and do, one a line.
func TestPluginsCheck(t *testing.T) {
	path, sum := clitest.PluginFile(t)
	file := clitest.ConfigFile(t, "policies:\n"+clitest.PolicyLine("good", path, sum, "")+
		"  - {name: edge, builtin: endpoints, config: {rules: [{advertise: edge}]}}\n"+
		clitest.PolicyLine("bad", path, sum, ", config: {fail: true}")+
		clitest.PolicyLine("refuses", path, sum, ", config: {fail: 1}"))

	r := clitest.InProcess(t, "plugins", "check", "-c", file, "--rounds", "3", "--topic", "t", "-o", "json")
	all := decodeReports(t, r.Out)
	if r.Status != 1 || len(all) != 3 {
		t.Fatalf("check: got status %d, want 1 and 3 reports\n%s%s", r.Status, r.Out, r.Err)
	}

	good, bad, refuses := all[0], all[1], all[2]
	if !good.OK || !good.Decides || !good.Observes || !good.MapsEndpoints || !good.WantsRecords ||
		good.Program != "gives" || good.BudgetMs != 60000 || good.Observed != 18 ||
		good.Endpoints != "1 is at edge:19101, 2 is at edge:19102" || len(good.Requests) != 6 {
		t.Errorf("working plugin: got %+v, want ok with all capabilities, 6 requests and 18 outcomes", good)
	}

	decided := map[string]string{}
	for _, q := range good.Requests {
		decided[q.Request] = q.Acknowledged + ": " + q.Decided + ": " + q.Answer
		if q.Rounds != 3 || q.MedianMs <= 0 || q.MaxMs < q.MedianMs {
			t.Errorf("sample: got %+v, want 3 rounds and 0 < median <= max", q)
		}
	}

	if decided["mixed"] != "accept 0, release 1, reject 2 of t/0, with the next fetch: reject 2 becomes release: no error" ||
		!strings.HasSuffix(decided["accept"], ": forward: no error") ||
		!strings.HasSuffix(decided["refused"], ": refused, with INVALID_SHARE_SESSION_EPOCH") {
		t.Errorf("decisions: got %v, want the Reject released, the Accept forwarded, and the wrong epoch refused",
			decided)
	}
	if bad.OK || len(bad.Problems) != 6 || !strings.HasSuffix(bad.Problems[0],
		"round 1: the plugin says: not in the mood") || bad.Requests[0].Decided != "failed" {
		t.Errorf("failing plugin: got %+v, want 6 problems with its error", bad)
	}
	if refuses.OK || len(refuses.Problems) != 1 ||
		!strings.Contains(refuses.Problems[0], "it refuses its configuration: ") {
		t.Errorf("refusing plugin: got %+v, want 1 problem about its configuration", refuses)
	}

	if r := clitest.InProcess(t, "plugins", "check", "-c", file, "edge"); r.Status != 2 ||
		!strings.Contains(r.Err, "edge is a built-in policy") {
		t.Errorf("built-in policy: got status %d, want 2 and a refusal\n%s", r.Status, r.Err)
	}

	r = clitest.InProcess(t, "plugins", "check", "--path", path, "--sha256", sum, "--arg", clitest.PluginArg,
		"--rounds", "1")
	if r.Status != 0 ||
		!strings.Contains(r.Out, "as gives: decides, maps endpoints, observes, wants records; budget 60000 ms") ||
		!strings.HasSuffix(r.Out,
			"  ok: it gave 6 valid decisions in time, one at a time, took all 6 outcomes, named addresses for 2 brokers, did not crash\n") {
		t.Errorf("--path: got status %d, want 0, the capabilities and the summary\n%s%s", r.Status, r.Out, r.Err)
	}
}

func TestPluginsCheckOfChangesToGap(t *testing.T) {
	path, sum := clitest.PluginFile(t)
	for settings, c := range map[string]struct {
		status  int
		want    string
		hasNote bool
	}{
		`{"edit": {"errorCode": 56}}`:              {1, "set Action to Withhold", false},
		`{"edit": {}}`:                             {1, "set Type", false},
		`{"edit": {"reason": "bad"}}`:              {1, "set Type", false},
		`{"edit": {"action": 1}}`:                  {1, "set Type", false},
		`{"edit": {"action": 1, "reason": "bad"}}`: {0, "reject 0-2 becomes gap", true},
		`{"edit": {"type": 2, "errorCode": 56}}`:   {0, "reject 0-2 becomes release", false},
		`{"withholds": true}`:                      {0, "reject 0-2 is withheld, with INVALID_RECORD_STATE", false},
	} {
		r := clitest.InProcess(t, "plugins", "check", "--path", path, "--sha256", sum, "--arg", clitest.PluginArg,
			"--rounds", "1", "--settings", settings)
		if r.Status != c.status || !strings.Contains(r.Out, c.want) || strings.Contains(r.Out, noteOnGap) != c.hasNote {
			t.Errorf("%s: got status %d, want %+v\n%s%s", settings, r.Status, c, r.Out, r.Err)
		}
	}
}

// The sample requests can have the client and group that a policy looks for.
func TestPluginsCheckAsks(t *testing.T) {
	path, sum := clitest.PluginFile(t)
	r := clitest.InProcess(t, "plugins", "check", "--path", path, "--sha256", sum, "--arg", clitest.PluginArg,
		"--settings", `{"tells": true}`,
		"--client-id", "billing-7", "--principal", "alice", "--group", "bills", "--topic", "invoices",
		"--delivery-count", "4")

	for _, want := range []string{"the plugin says: billing-7, User:alice, bills, invoices, delivery 4\n",
		"1 is at billing-7.alice:19101"} {
		if !strings.Contains(r.Out, want) {
			t.Errorf("lacks %s", want)
		}
	}

	if t.Failed() {
		t.Log(r.Out, r.Err)
	}
}

// The check shows a plugin what it will meet: records, and the broker's answers.
func TestPluginsCheckHasRealTraffic(t *testing.T) {
	path, sum := clitest.PluginFile(t)
	check := func(settings string) clitest.Result {
		return clitest.InProcess(t, "plugins", "check", "--path", path, "--sha256", sum, "--arg", clitest.PluginArg,
			"--rounds", "1",
			"--value", "<order/>", "--settings", settings)
	}

	r := check(`{"reads": true}`)
	if r.Status != 0 || !strings.Contains(r.Err, "check | read key-2=<order/>\n") ||
		!strings.HasPrefix(r.Err, "warning: check will get invented records") {
		t.Errorf("a plugin that reads records: got status %d, want 0, a warning and its output\n%s%s",
			r.Status, r.Out, r.Err)
	}

	r = check(`{"reads": true, "crashes": true}`)
	if r.Status != 1 || !strings.Contains(r.Out, "FAILED: reject, round 1: ") ||
		strings.Contains(r.Out, "FAILED: refused") || !strings.Contains(r.Err, "no webhook") {
		t.Errorf("an observer that crashes: got status %d, want 1 and a failure at reject\n%s%s",
			r.Status, r.Out, r.Err)
	}
}

// Plugins end with ackproxy, even if it is killed.
func TestPluginsDieWithAckproxy(t *testing.T) {
	path, sum := clitest.PluginFile(t)
	file := clitest.ConfigFile(t,
		"policies:\n"+clitest.PolicyLine("a", path, sum, "")+clitest.PolicyLine("b", path, sum, ""))
	for _, s := range []os.Signal{syscall.SIGKILL, syscall.SIGTERM} {
		p := clitest.Start(t, "-c", file, "--upstream", "127.0.0.1:1", "--state", "st")
		testkit.EventuallyAll(t, func(try *testkit.Attempt) { // ackproxy serves without a plugin that is slow to start
			_, metrics := p.Get("/metrics")
			for _, want := range []string{
				`ackproxy_plugin_up{policy="a"} 1`, `ackproxy_plugin_up{policy="b"} 1`,
				`ackproxy_plugin_starts_total{policy="b"} 1`,
				`ackproxy_plugin_outcomes_total{policy="a",result="dropped"} 0`,
			} {
				if !strings.Contains(metrics, want) {
					try.Errorf("/metrics lacks %s", want)
				}
			}
		})

		pids := p.PluginPIDs(2)
		if len(pids) != 2 {
			t.Fatalf("plugin processes: got %v, want 2", pids)
		}

		p.Signal(s)
		p.Wait()
		for _, pid := range pids {
			testkit.Eventually(t, fmt.Sprintf("plugin %d to end after %v", pid, s), func() bool {
				return testkit.HasExited(pid)
			})
		}
	}
}

// A signal during the start does not wait for a slow plugin.
func TestSignalWhileStarting(t *testing.T) {
	const shell = "/bin/sh"
	program, err := os.ReadFile(shell)
	if err != nil {
		t.Fatal(err)
	}

	up := filepath.Join(t.TempDir(), "up")
	file := clitest.ConfigFile(t,
		fmt.Sprintf("policies: [{name: slow, plugin: {path: %s, sha256: \"%x\", args: [-c, \"echo > %s; exec sleep 100\"]}}]\n", shell,
			sha256.Sum256(program), up))
	cmd := clitest.Command(t, "run", "-c", file, "--listen", "127.0.0.1:0", "--admin", "none", "--audit", "none")
	var log bytes.Buffer
	cmd.Stderr = &log

	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer cmd.Process.Kill()

	testkit.Eventually(t, "the plugin to start", func() bool {
		_, err := os.Stat(up)
		return err == nil
	})

	if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Wait(); err != nil || !strings.Contains(log.String(), "stopped during the start") ||
		strings.Contains(log.String(), "not healthy") {
		t.Errorf("got error %v, want a clean stop during the start\n%s", err, &log)
	}
}

func TestPluginsCheckShowsDeliveriesAndLapses(t *testing.T) {
	path, sum := clitest.PluginFile(t)
	check := func(deliveryCount, settings string) clitest.Result {
		return clitest.InProcess(t, "plugins", "check", "--path", path, "--sha256", sum, "--arg", clitest.PluginArg,
			"--rounds", "1", "--delivery-count", deliveryCount, "--settings", settings)
	}

	r := check("5", `{"wants": {"ackTypes": [3], "deliveries": true, "lapses": true}}`)
	for _, want := range []string{
		"plugin: not asked", "ok: it gave 3 valid decisions", "crash:   delivery 0-2 of orders/0",
		"expiry:  lapse 0-2 of orders/0, attempt 5 of 5 (assumed): the lock has expired",
		"check | delivered orders", "check | expired orders at 5 of 5",
	} {
		if !strings.Contains(r.Out+r.Err, want) {
			t.Errorf("want %q in\n%s%s", want, r.Out, r.Err)
		}
	}

	r = check("0", `{"wants": {"lapses": true}}`)
	if !strings.Contains(r.Out, "not checked: deliveries and lapses") {
		t.Errorf("want a note about the skipped lapses in\n%s", r.Out)
	}

	r = check("5", `{"wants": {"lapses": true}, "crashes": true}`)
	if !strings.Contains(r.Out, "FAILED: expiry") || strings.Contains(r.Err, "| delivered") {
		t.Errorf("want a failure at the expiry, and no delivery, in\n%s%s", r.Out, r.Err)
	}
}
