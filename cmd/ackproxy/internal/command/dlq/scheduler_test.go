package dlq

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

func TestSchedulerSendsTheJobsOfASidecar(t *testing.T) {
	t.Parallel()
	broker := testkit.Broker(t, kfake.SeedTopics(1, "orders"),
		kfake.BrokerConfigs(map[string]string{"group.share.delivery.count.limit": "2"}))
	broker.SetGroupConfigs("billing", map[string]string{"share.auto.offset.reset": "earliest"})
	file := clitest.ConfigFile(t, fmt.Sprintf(`upstream: {bootstrap: [%q]}
policies: [{name: dlq, builtin: dlq, config: {budget: 10s, retry: {to: source, backoff: 1s, scheduler: false}}}]`,
		broker.ListenAddrs()[0]))
	sidecar := clitest.Start(t, "-c", file, "--audit", "none")

	var log strings.Builder
	scheduler := clitest.Command(t, "dlq", "scheduler", "-c", file)
	scheduler.Env = append(scheduler.Env, "ACKPROXY_ADMIN_LISTEN="+sidecar.Admin)
	scheduler.Stderr = &log
	if err := scheduler.Start(); err != nil {
		t.Fatal(err)
	}
	defer scheduler.Process.Kill()

	member, err := kgo.NewClient(kgo.SeedBrokers(sidecar.Address), kgo.ConsumeTopics("orders"), kgo.ShareGroup("billing"),
		kgo.FetchMaxWait(50*time.Millisecond))
	if err == nil {
		defer member.Close()
		err = member.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("job")}).FirstErr()
	}
	if err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "a copy of the failed job", func() (hasCopy bool) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		for _, r := range member.PollFetches(ctx).Records() {
			r.Ack(kgo.AckRelease)
			hasCopy = hasCopy || (r.Offset > 0 && string(r.Value) == "job")
		}
		return hasCopy
	})

	if err := scheduler.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if err := scheduler.Wait(); err != nil || !strings.Contains(log.String(), "this scheduler sends the retries") {
		t.Errorf("got %v and the log %s, want an elected scheduler that ends with exit code 0", err, &log)
	}
}

func TestSchedulerNeedsOnePolicyWithRetry(t *testing.T) {
	const retry = "builtin: dlq, config: {retry: {to: source}}"
	for policies, want := range map[string]string{
		"":                          "no dlq policy has the setting retry",
		"{name: dlq, builtin: dlq}": "no dlq policy has the setting retry",
		"{name: a, " + retry + "}, {name: b, " + retry + "}": "add --policy with one of a, b",
	} {
		r := clitest.InProcess(t, "dlq", "scheduler", "-c", clitest.ConfigFile(t, "policies: ["+policies+"]"))
		if r.Status != 2 || !strings.Contains(r.Err, want) {
			t.Errorf("[%s]: got %+v, want the exit code 2 and %q", policies, r, want)
		}
	}
}

// The policy has the credentials of the proxies, which have no ACL of the scheduler.
func TestSchedulerUsesItsOwnCredentials(t *testing.T) {
	ownTopics := kfake.ACL{
		Resource: kmsg.ACLResourceTypeTopic, Name: "dlq.", Pattern: kmsg.ACLResourcePatternTypePrefixed,
		Operation: kmsg.ACLOperationWrite, Allow: true,
	}
	broker := testkit.Broker(t, kfake.EnableSASL(), kfake.EnableACLs(), kfake.Superuser("PLAIN", "scheduler", "p"),
		kfake.User("PLAIN", "proxy", "p", ownTopics)).ListenAddrs()[0]

	dir := t.TempDir()
	password, properties := filepath.Join(dir, "password"), filepath.Join(dir, "scheduler.properties")
	for path, text := range map[string]string{
		password: "p",
		properties: "bootstrap.servers=" + broker +
			"\nsecurity.protocol=SASL_PLAINTEXT\nsasl.mechanisms=PLAIN\nsasl.username=scheduler\nsasl.password=p",
	} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	file := clitest.ConfigFile(t, fmt.Sprintf(`upstream: {bootstrap: [%q]}
policies:
  - name: dlq
    builtin: dlq
    config:
      retry: {to: source, scheduler: false}
      cluster: {sasl: {mechanism: PLAIN, username: proxy, password_file: %q}}`, broker, password))

	r := clitest.InProcess(t, "dlq", "scheduler", "--check", "-c", file)
	if r.Status != 1 || !strings.Contains(r.Out, "lacks Describe on all groups") {
		t.Errorf("as the proxy: got %+v, want the exit code 1 and the missing ACLs", r)
	}

	if err := os.Remove(password); err != nil {
		t.Fatal(err)
	}
	if r = clitest.InProcess(t, "dlq", "scheduler", "--check", "-c", file, "--command-config", properties); r.Status != 0 {
		t.Errorf("with --command-config: got %+v, want the exit code 0", r)
	}
}
