package validate

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

func TestRetriesInWords(t *testing.T) {
	for config, wants := range map[string][]string{
		"retry: {to: source}": {
			"policy dlq, retry, for all jobs:\n  A job is retried after: a Release of its last delivery attempt.\n",
			"not retried after: a Reject; a crash",
			"25 rounds in its own topic: the first after 15s, and the last after about 4 days",
			"delivery limit of 5, it runs at most 130 times",
		},
		"group: {delivery_limit: 2}, retry: {to: source, rounds: 1, backoff: 1m, after: [reject, crash], scheduler: false}": {
			"is retried after: a Reject; a crash",
			"not retried after: a Release",
			"1 round in",
			"delivery limit of 2, it runs at most 4 times",
			`"ackproxy dlq scheduler" must run`,
		},
		"on: [reject], retry: {to: source}": {"not retried after: a Release", "after: release has no effect"},
		"retry: {to: source}, rules: [{match: {group: mail}, retry: {to: 'again.{topic}', rounds: 8}}]": {
			`rules[0].retry, for the jobs of group "mail"`,
			"8 rounds in again.{topic}: the first after 15s, and the last after about 64 minutes",
			"for the jobs that no earlier rule matches",
		},
	} {
		r := clitest.InProcess(t, "validate", "-c",
			clitest.ConfigFile(t, "policies: [{name: dlq, builtin: dlq, config: {"+config+"}}]"))
		for _, want := range wants {
			if r.Status != 0 || !strings.Contains(r.Out, want) {
				t.Errorf("%s: got %+v, want %q", config, r, want)
			}
		}
	}

	r := clitest.InProcess(t, "validate", "-o", "json", "-c", clitest.ConfigFile(t, "policies: [{name: dlq, builtin: dlq}]"))
	if strings.Contains(r.Out, `"retries"`) {
		t.Errorf("without retry: got %s, want no word of it", r.Out)
	}
}

func TestOnlineChecksRetries(t *testing.T) {
	broker := testkit.Broker(t, kfake.SeedTopics(1, "orders", "dlq.orders", "retry.billing.orders"))
	for create, want := range map[bool]struct {
		status int
		text   string
	}{
		false: {1, "config.retry: ackproxy-scheduled.dlq.orders: there is no such topic"},
		true:  {0, "check again when the consumers run"},
	} {
		r := clitest.InProcess(t, "validate", "--online", "-c", clitest.ConfigFile(t, fmt.Sprintf(`
upstream: {bootstrap: [%q]}
state: {dir: %q}
policies: [{name: dlq, builtin: dlq, config: {create: %t, retry: {to: "retry.{group}.{topic}"}}}]`,
			broker.ListenAddrs()[0], t.TempDir(), create)))
		if r.Status != want.status || !strings.Contains(r.Out, want.text) || strings.Contains(r.Out, "dlq.retry.") {
			t.Errorf("create: %t: got %+v, want %+v, and no DLQ topic for a retry topic", create, r, want)
		}
	}
}
