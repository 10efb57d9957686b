package dlq

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/wiring/spoolrequest"
)

func TestRefusedAsksTheProxy(t *testing.T) {
	dir := filepath.Join(withSpool(t), "dlq-dead")
	for flag, request := range map[string]spoolrequest.Request{
		"--retry":  spoolrequest.Retry,
		"--delete": spoolrequest.Delete,
	} {
		done := make(chan clitest.Result, 1)
		go func() { done <- clitest.InProcess(t, "dlq", "refused", "--spool", dir, flag) }()
		testkit.Eventually(t, flag, func() bool { return request.Take(dir) })
		if r := <-done; !strings.Contains(r.Out,
			"1 refused dead letter and 1 unreadable dead letter. The proxy is now") {
			t.Errorf("%s: got %+v, want 1 refused, 1 unreadable, and the request taken", flag, r)
		}
	}

	if r := clitest.InProcess(t, "dlq", "refused", "--spool", dir, "--retry",
		"--delete"); !strings.Contains(r.Err, "together") {
		t.Errorf("--retry with --delete: got %+v, want a refusal", r)
	}
}
