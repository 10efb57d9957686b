package validate

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// The pod of the live page has a sink and these variables, but no upstream.
func TestInThePodOfThePage(t *testing.T) {
	broker := clitest.Cluster(t, kfake.SeedTopics(1, "ackproxy.audit", "dlq.orders", "orders"))
	gone := testkit.UnusedAddress(t)
	for _, test := range []struct {
		brokers, topic, prefix string
		status                 int
		want                   string
	}{
		{broker, "ackproxy.audit", "dlq.", 0, "at " + broker +
			": ok\naudit topic ackproxy.audit: ok\ndead-letter topic dlq.orders: ok\nproxies:\n  note: their credentials"},
		{broker, "ackproxy.audit", "dead.", 0, "sees no topic that begins with dead."},
		{broker, "missing", "", 1, "audit topic missing:\n  problem: it does not exist"},
		{gone, "ackproxy.audit", "", 1, "brokers:\n  problem: " + gone},
		{gone, "ackproxy.audit", "", 1, "\nnot ok: the configuration is valid, but"},
	} {
		cmd := clitest.Command(t, "validate", "--online")
		cmd.Env = append(cmd.Env, "ACKPROXY_VALIDATE_FROM=kafka:"+test.topic,
			"ACKPROXY_VALIDATE_DLQ_PREFIX="+test.prefix,
			`ACKPROXY_AUDIT_EXTRA_SINK={type: kafka, topic: `+test.topic+`, cluster: {bootstrap: ["`+
				test.brokers+`"]}}`)
		text, err := cmd.CombinedOutput()
		out := string(text)
		if cmd.ProcessState.ExitCode() != test.status || !strings.Contains(out, test.want) ||
			strings.Contains(out, "localhost:9092") || strings.Contains(out, "warning") {
			t.Errorf("%v, want %q in\n%s", err, test.want, out)
		}
	}
}

func TestFlagsOfAReaderAreNotIgnored(t *testing.T) {
	for _, args := range []string{"--from kafka:a", "--online --dlq-prefix dlq.", "--online --source a.yaml"} {
		r := clitest.InProcess(t, append([]string{"validate"}, strings.Fields(args)...)...)
		if r.Status != 2 || !strings.Contains(r.Err, "write --online --from") {
			t.Errorf("%s: got %+v, want status 2 and a hint at --online --from", args, r)
		}
	}
}
