package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
)

func TestEachCommandRefusesInvalidYAML(t *testing.T) {
	broker := clitest.Cluster(t, kfake.SeedTopics(1, "orders", "dlq.orders"))
	dir := t.TempDir()
	files := strings.NewReplacer("CONFIG", filepath.Join(dir, "config.yaml"), "SOURCE",
		filepath.Join(dir, "source.yaml"), "BROKER", broker,
		"LOG", filepath.Join(dir, "audit.jsonl"))

	for name, text := range map[string]string{
		"CONFIG": "upstream: {bootstrap: [BROKER]}\naudit: {instance: pod:}\nstate: {dir: ''}\n",
		"SOURCE": "# the cluster\nbootstrap:\n[BROKER]\n",
		"LOG":    clitest.TroubleLog(t),
	} {
		if err := os.WriteFile(files.Replace(name), []byte(files.Replace(text)), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	for command, place := range map[string]string{
		"validate -c CONFIG":                            "CONFIG:2:",
		"plugins list -c CONFIG":                        "CONFIG:2:",
		"dlq inspect -c CONFIG":                         "CONFIG:2:",
		"explain orders --key a -c CONFIG LOG":          "CONFIG:2:",
		"dlq inspect --upstream BROKER --source SOURCE": "SOURCE:4:",
	} {
		r := clitest.InProcess(t, strings.Fields(files.Replace(command))...)
		if r.Status == 0 || !strings.Contains(r.Err+r.Out, "not valid YAML") ||
			!strings.Contains(r.Err+r.Out, files.Replace(place)) {
			t.Errorf("%s: got status %d and\n%s\nwant an error about the YAML at %s",
				command, r.Status, r.Err, files.Replace(place))
		}
	}
}
