package run

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// The proxy has an empty state.dir, and its plugin starts only after a Reject.
func TestRejectWaitsForAPluginThatHasNeverRun(t *testing.T) {
	t.Parallel()
	program, _ := clitest.PluginFile(t)
	path, repaired := program+".sh", program+".repaired"
	script := fmt.Appendf(nil, "#!/bin/sh\n[ -e '%s' ] && exec '%s' \"$@\"\n", repaired, program)
	testkit.WriteProgram(t, path, script)
	file := clitest.ConfigFile(t, "policies:\n"+clitest.PolicyLine("mine", path, fmt.Sprintf("%x", sha256.Sum256(script)),
		", config: {host: 127.0.0.1, writesDeadLetters: true}"))

	broker, state := orders(t), t.TempDir()
	p := clitest.Start(t, "-c", file, "--upstream", broker, "--state", state, "--audit", "file:own.jsonl")
	rejectOne(t, p.Address, 1)
	awaitMetric(p, `ackproxy_paused_groups 1`)
	p.AwaitHTTPStatus("/readyz", http.StatusOK)

	member, err := kgo.NewClient(kgo.SeedBrokers(broker), kgo.ConsumeTopics("orders"), kgo.ShareGroup("billing"))
	if err != nil {
		t.Fatal(err)
	}
	defer member.Close()
	ctx, cancel := context.WithTimeout(t.Context(), clitest.Timeout)
	defer cancel()
	if got := member.PollFetches(ctx).NumRecords(); got != 1 {
		t.Errorf("the broker has %d records for the group, want the rejected one", got)
	}

	if err := os.WriteFile(repaired, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	awaitMetric(p, `ackproxy_paused_groups 0`)
	testkit.Eventually(t, "the declaration in state.dir", func() bool {
		_, err := os.Stat(filepath.Join(state, "plugins-v1", "mine.json"))
		return err == nil
	})
}
