package run

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"syscall"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

func TestReadersWithoutPersonalData(t *testing.T) {
	testenv.Bulk(t)
	inBothForms(t, func(t *testing.T, as form) {
		own, further := filepath.Join(t.TempDir(), "own.jsonl"), filepath.Join(t.TempDir(), "copy.jsonl")
		file := clitest.ConfigFile(t,
			fmt.Sprintf("audit: {client_addresses: false}\npolicies: [{name: copy, %s, config: {sinks: [{type: file, path: %q}]}}, "+
				"{name: letters, %s, config: {budget: 10s, create: {}, payload: omitted}}]",
				as("audit"), further, as("dlq")))

		broker := orders(t)
		p := clitest.Start(t, "-c", file, "--upstream", broker, "--state", t.TempDir(), "--audit", "file:"+own)
		p.AwaitPlugins()
		rejectOne(t, p.Address, 1)
		awaitMetric(p, `ackproxy_dlq_letters_total{payload="omitted".* 1`)
		awaitMetric(p, `ackproxy_dlq_letters_total{payload="unavailable".* 0`)
		p.Signal(syscall.SIGTERM)
		p.Wait()

		for _, log := range []string{own, further} {
			content, _ := os.ReadFile(log)
			if text := string(content); strings.Contains(text, `"address":"`) ||
				!strings.Contains(text, `"address":null`) {
				t.Errorf("%s: want only null addresses, got\n%s", log, text)
			}
		}

		redrive := "dlq redrive --dry-run --topic dlq.orders --bootstrap " + broker
		for _, c := range []struct{ command, want string }{
			{"audit verify " + own, "ok"},
			{"explain orders/0/0 " + own, "(address not logged)"},
			{"explain orders/0/0 " + own, "without its payload (omitted)"},
			{"report " + own, "no client addresses"},
			{"dlq inspect --filter payload=omitted --bootstrap " + broker, "client_reject 1 1 0"},
			{"dlq inspect --bootstrap " + broker, "topic omitted"},
			{"dlq inspect --bootstrap " + broker, "--reread orders --dry-run"},
			{redrive, "1 skipped: the dead letter lacks the record. --reread"},
			{redrive + " --afresh billing", "--filter group=billing"},
		} {
			out, err := clitest.Command(t, strings.Fields(c.command)...).CombinedOutput()
			if refused := strings.HasSuffix(c.command, " billing"); c.command != redrive && refused != (err != nil) {
				t.Errorf("%s: got error %v, want an error: %t", c.command, err, refused)
			}
			if text := strings.Join(strings.Fields(string(out)), " "); !strings.Contains(text, c.want) ||
				strings.Contains(text, "no payload") {
				t.Errorf("%s, want %q:\n%s", c.command, c.want, out)
			}
		}
	})
}

func TestStartLineNamesPoliciesWithoutTheirSettings(t *testing.T) {
	t.Parallel()
	plugin, sum := clitest.PluginFile(t)
	log := filepath.Join(t.TempDir(), "audit.jsonl")
	file := clitest.ConfigFile(t, "policies:\n"+clitest.PolicyLine("mine", plugin, sum, "")+
		"  - {name: letters, builtin: dlq, on_failure: close, config: {topic: dlq.secret}}\n")
	p := clitest.Start(t, "-c", file, "--upstream", orders(t), "--state", t.TempDir(), "--audit", "file:"+log)
	p.AwaitPlugins()
	p.Signal(syscall.SIGTERM)
	p.Wait()
	text, _ := os.ReadFile(log)
	line, _, _ := strings.Cut(string(text), "\n")
	start, err := event.Parse([]byte(line))
	settings := fmt.Sprintf("%x", sha256.Sum256([]byte(`{"topic":"dlq.secret"}`)))

	want := []event.Policy{
		{Name: "mine", SHA256: sum, OnFailure: "forward"},
		{Name: "letters", Builtin: "dlq", Config: settings, OnFailure: "close", DeadLetters: true},
	}
	if err != nil || !reflect.DeepEqual(start.Control.Policies, want) || strings.Contains(line, "secret") {
		t.Errorf("start event: got %s (error %v), want %+v and no settings", line, err, want)
	}
}
