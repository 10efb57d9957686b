package run

import (
	"io"
	"net/http"
	"strings"
	"syscall"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
)

func TestOnlyLocalUsersLearnThePath(t *testing.T) {
	t.Parallel()
	config := clitest.ConfigFile(t, "admin: {readable_from: anywhere}")
	p := clitest.Start(t, "-c", config, "--upstream", clitest.Cluster(t), "--audit", "file:audit.jsonl")
	if _, body := p.Get("/sinks"); !strings.Contains(body, `/audit.jsonl"]}`) {
		t.Errorf("no absolute path: %s", body)
	}

	for _, path := range []string{"/sinks", "/rule-files", "/dlq-clusters"} {
		request, _ := http.NewRequest(http.MethodGet, "http://"+p.Admin+path, nil)
		request.Host = "other.example"
		answer, err := http.DefaultClient.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		answer.Body.Close()
		if answer.StatusCode != http.StatusForbidden {
			t.Errorf("%s answers %s, want 403", path, answer.Status)
		}
	}
}

func TestUnsentLinesGoToStandardOutput(t *testing.T) {
	t.Parallel()
	config := clitest.ConfigFile(t,
		`audit: {stdout: unsent, extra_sink: "{type: kafka, topic: audit, flush_timeout: 100ms}"}`)
	p := clitest.Start(t, "-c", config, "--upstream", clitest.DisconnectingBroker(t))
	p.Signal(syscall.SIGTERM)
	out, _ := io.ReadAll(p.Out)
	if strings.Count(string(out), `"sinks":["kafka:audit"]`) != 1 || strings.Count(string(out), `"kind":"stop"`) != 1 {
		t.Errorf("standard output: got %s, want the Kafka sink named once, and one stop event", out)
	}
	p.AwaitLogLine("error", "copied to standard output")
}

func TestReadersFindTheLogOfAPolicy(t *testing.T) {
	t.Parallel()
	config := clitest.ConfigFile(t,
		"audit: {sinks: []}\npolicies: [{name: copy, builtin: audit, config: {sinks: [{type: file, path: copy.jsonl}]}}]")
	p := clitest.Start(t, "-c", config, "--upstream", clitest.Cluster(t))
	if _, body := p.Get("/sinks"); !strings.Contains(body, `/copy.jsonl"]}`) {
		t.Errorf("got %s, want the policy's file", body)
	}
}
