package run

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// A log whose process was killed with an outcome on its way must not end as if it were whole.
func TestStockLogSaysWhatItMissed(t *testing.T) {
	t.Parallel()
	log := filepath.Join(t.TempDir(), "copy.jsonl")
	file := clitest.ConfigFile(t,
		fmt.Sprintf("drain: {grace_period: 10m}\npolicies: [{name: copy, plugin: {stock: audit}, config: {sinks: [{type: file, path: %q}]}}]", log))
	p := clitest.Start(t, "-c", file, "--upstream", orders(t), "--state", t.TempDir(), "--audit", "file:own.jsonl")
	p.AwaitPlugins()

	plugin := p.PluginPIDs(1)[0]
	if err := syscall.Kill(plugin, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}

	rejectOne(t, p.Address, 1)
	awaitMetric(p, `ackproxy_plugin_queued_outcomes.* 0`)
	_ = syscall.Kill(plugin, syscall.SIGKILL) // on a busy machine, the proxy may have done so
	p.AwaitLogLine("message", "plugin is down")
	p.Signal(syscall.SIGTERM)
	p.Wait()

	if text, _ := os.ReadFile(log); !strings.Contains(string(text), `"kind":"missed"`) {
		t.Errorf("audit log: got %s, want an event of the kind missed", text)
	}
}

// While the stock dlq hangs, requests that need no dead letter pass.
func TestStockDLQDelaysOnlyItsOwnRequests(t *testing.T) {
	t.Parallel()
	file := clitest.ConfigFile(t, "policies: [{name: letters, plugin: {stock: dlq}}]")
	p := clitest.Start(t, "-c", file, "--upstream", orders(t), "--state", t.TempDir(), "--audit", "file:own.jsonl")
	p.AwaitPlugins()

	plugin := p.PluginPIDs(1)[0]
	if err := syscall.Kill(plugin, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}

	crash := deliver(t, p.Address, 2, 1)
	defer crash()

	var text []byte
	testkit.Eventually(t, "the line about the Release", func() bool {
		text, _ = os.ReadFile(filepath.Join(p.Cmd.Dir, "own.jsonl"))
		return strings.Contains(string(text), `"release"`)
	})

	if strings.Contains(string(text), "not_sent") {
		t.Errorf("audit log: got %s, want no withheld acknowledgement", text)
	}
}

func TestKilledAuditPluginIsNoKilledProxy(t *testing.T) {
	t.Parallel()
	log := filepath.Join(t.TempDir(), "copy.jsonl")
	awaitInLog := func(want string) {
		testkit.Eventually(t, want, func() bool {
			text, _ := os.ReadFile(log)
			return strings.Contains(string(text), want)
		})
	}

	file := clitest.ConfigFile(t, fmt.Sprintf(
		"policies: [{name: copy, plugin: {stock: audit}, config: {deliveries: true, sinks: [{type: file, path: %q}]}}]", log))
	p := clitest.Start(t, "-c", file, "--upstream", orders(t), "--state", t.TempDir(), "--audit", "file:own.jsonl")
	crash := deliver(t, p.Address, 1, 0)
	awaitInLog(`"share.acquire"`)
	if err := syscall.Kill(p.PluginPIDs(1)[0], syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}

	awaitInLog(`"cut_off"`)
	crash()
	awaitInLog(`"share.lease_lapsed"`)
	p.Signal(syscall.SIGTERM)
	p.Wait()

	out, _ := clitest.Command(t, "report", "-o", "json", log).Output()
	var got findings.Report
	if err := json.Unmarshal(out, &got); err != nil {
		t.Fatal(err)
	}
	if got.Topics[0].Delivered != 1 || slices.Contains(slices.Collect(maps.Values(got.Checks)), findings.OK) {
		t.Errorf("got %d deliveries and the checks %v, want 1 and none that is ok", got.Topics[0].Delivered, got.Checks)
	}
	if want := "its audit plugin was killed"; !strings.Contains(string(out), want) {
		t.Errorf("want %q in %s", want, out)
	}
}
