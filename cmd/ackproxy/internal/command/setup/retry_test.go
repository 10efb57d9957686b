package setup

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/app"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/config"
)

const retryTemplate = "retry.{group}.{topic}"

// topicsWith returns the topics on which a role has an operation, sorted.
func topicsWith(operation, role string, retryTargets ...string) string {
	names := scope{
		topics:       []string{"orders"},
		groups:       []string{"billing"},
		dlqTopics:    []string{"dlq.orders"},
		auditTopic:   "audit",
		retryTargets: retryTargets,
	}

	var topics []string
	for _, g := range names.grantsForRole(role) {
		if g.resourceType == "topic" && slices.Contains(strings.Fields(g.operations), operation) {
			topics = append(topics, g.names...)
		}
	}
	slices.Sort(topics)
	return strings.Join(topics, " ")
}

func TestRetryKeepsTheRolesApart(t *testing.T) {
	const scheduled, retryTopic = "ackproxy-scheduled.dlq.orders", "retry.billing.orders"
	for _, c := range []struct{ role, to, operation, want string }{
		{roleProxy, "source", "Write", scheduled + " audit audit.index dlq.orders"},
		{roleProxy, retryTemplate, "Write", scheduled + " audit audit.index dlq.orders"},
		{roleProxy, retryTemplate, "Read", scheduled + " dlq.orders orders " + retryTopic},
		{roleProxy, retryTemplate, "Delete", ""},
		{roleReader, retryTemplate, "Read", historyTopic + " audit audit.index"},
		{roleReader, retryTemplate, "Describe", "__share_group_state orders " + retryTopic},
		{roleOperator, retryTemplate, "Write", historyTopic + " orders " + retryTopic},
		{roleOperator, "source", "Read", historyTopic + " " + scheduled + " audit audit.index dlq.orders orders"},
		{roleOperator, "source", "Delete", ""},
		{roleScheduler, "source", "Write", historyTopic + " orders"},
		{roleScheduler, "source", "Create", historyTopic},
		{roleScheduler, "source", "Delete", scheduled},
		{roleScheduler, retryTemplate, "Write", historyTopic + " " + retryTopic},
		{roleScheduler, retryTemplate, "Read", historyTopic + " " + scheduled + " dlq.orders " + retryTopic},
	} {
		if got := topicsWith(c.operation, c.role, c.to); got != c.want {
			t.Errorf("%s with --retry %s: got %s on %q, want %q", c.role, c.to, c.operation, got, c.want)
		}
	}

	if got, want := topicsWith("Write", roleProxy), "audit audit.index dlq.orders"; got != want {
		t.Errorf("without --retry: got Write on %q, want %q", got, want)
	}
}

func TestACLsForRetryTopics(t *testing.T) {
	base := strings.Fields("acls --denies-by-default --role=scheduler --principal=a")
	for _, c := range []struct {
		topic, group, to string
		status           int
		want             string
	}{
		{"t", "a b/c", retryTemplate, 0, "--topic retry.a_b_c.t\n"},
		{"t", "g", retryTemplate, 0, "own user needs Read on retry.g.t,"},
		{"t", "shop-*", retryTemplate, 0, "--topic retry.shop- --resource-pattern-type prefixed"},
		{"eu.*", "g", retryTemplate, 0, "--topic retry.g.eu. --resource-pattern-type prefixed"},
		{"t", "g", "{topic}.retry", 0, "--topic t.retry\n"},
		{"eu.*", "g", "{topic}.retry", 2, "would also cover other topics"},
		{"t", "*", "{group}.{topic}", 2, "would also cover other topics"},
		{"t", "g", "retry.{grop}", 2, "does not make the name of a topic"},
		{"t", "g", "", 2, "--retry is missing"},
	} {
		wantResult(t, c.status, c.want, append(base, "--topic="+c.topic, "--group="+c.group, "--retry="+c.to)...)
	}
}

// Whoever can write a scheduled topic can have records written to its target.
func TestScheduledTopicOfAProtectedTopic(t *testing.T) {
	cluster := openBroker(t, &kmsg.EndTxnResponse{})
	protectTopics(cluster)
	args := append(strings.Fields("acls --principal=shop --group=g --role=proxy --retry="+retryTemplate),
		"--user-config", propertiesFor(t, cluster))

	script := wantResult(t, 0, `write jobs in the retry topic "retry.g.pay"`, append(args, "--topic=pay,news")...)
	if !strings.Contains(script, "--topic dlq.pay --topic ackproxy-scheduled.dlq.pay\n") || strings.Contains(script, "news") {
		t.Errorf("got %s, want a grant for the scheduled topic of pay, and none for that of news", script)
	}
}

func TestInitWithRetry(t *testing.T) {
	for to, want := range map[string]string{
		"source":      "--role scheduler --principal User:shop --topic orders --group GROUP --retry source",
		retryTemplate: "\n  retry.GROUP.orders\n",
	} {
		t.Chdir(t.TempDir())
		writeFile(t, "client", "bootstrap.servers=a:1\nsecurity.protocol=SASL_SSL\n"+
			"sasl.mechanisms=PLAIN\nsasl.username=shop\nsasl.password=SECRET")
		wantResult(t, 0, want, "init", "--command-config=client", "--topic=orders", "--retry="+to)

		c, report := config.Load(config.Sources{File: configFile, Builtins: app.Builtins()})
		if len(report.Problems)+len(report.Warnings) > 0 {
			t.Fatalf("%s: got %+v, want no problem", to, report)
		}
		if got := c.Policies[0].Settings().DLQ.Retry; got == nil || got.To != to {
			t.Errorf("got the setting retry %+v, want to: %s", got, to)
		}
	}

	t.Chdir(t.TempDir())
	wantResult(t, 2, "needs {topic}", "init", "--bootstrap-server=a:1", "--retry=again")
	wantResult(t, 2, "takes one value", "init", "--bootstrap-server=a:1", "--retry=")
	if files, _ := os.ReadDir("."); len(files) > 0 {
		t.Errorf("got the files %v after an error, want none", files)
	}
}
