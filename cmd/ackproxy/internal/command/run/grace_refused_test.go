package run

import (
	"io"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

func failProduce(k *kfake.Cluster, topic string, err *kerr.Error) (end func()) {
	return k.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Topic: topic, Err: err, Count: -1}).Remove
}

// withRefusedLetter starts a sidecar that has a refused dead letter. raise makes the topic take it.
func withRefusedLetter(t *testing.T, as form, k *kfake.Cluster) (p *clitest.Instance, raise func()) {
	t.Helper()
	up := failProduce(k, "dlq.orders", kerr.TopicAuthorizationFailed)
	cluster := "cluster: {bootstrap: [" + k.ListenAddrs()[0] + "]}"
	file := clitest.ConfigFile(t, "drain: {grace_period: 10m}\nstate: {ephemeral: true}\n"+
		"audit: {sinks: [{type: kafka, topic: audit, create: {partitions: 1}, "+cluster+"}]}\n"+
		"policies: [{name: letters, "+as("dlq")+", timeout: 30s, config: {budget: 100ms, "+cluster+"}}]")
	p = clitest.Start(t, "-c", file, "--upstream", orders(t), "--state", t.TempDir())
	go io.Copy(io.Discard, p.Out)
	rejectOne(t, p.Address, 1)
	raise = failProduce(k, "dlq.orders", kerr.MessageTooLarge)
	up()
	testkit.Eventually(t, "a refused dead letter", func() bool {
		_, metrics := p.Get("/metrics")
		return strings.Contains(metrics, `ackproxy_dlq_spool_refused{policy="letters"} 1`)
	})
	return p, raise
}

// The topic takes the letter only from a moment at which the stop still waits for the audit topic.
func TestStopSendsRefusedLettersLast(t *testing.T) {
	inBothForms(t, func(t *testing.T, as form) {
		k := testkit.Broker(t, kfake.SeedTopics(1, "dlq.orders", "audit"))
		auditUp := failProduce(k, "audit", kerr.NotEnoughReplicas)
		p, raise := withRefusedLetter(t, as, k)
		p.Signal(syscall.SIGTERM)
		p.AwaitLogLine("message", "still sending audit events or dead letters")
		raise()
		auditUp()
		p.AwaitLogLine("message", "has now taken 1 of the dead letters that it had refused")

		if status := p.Wait(); status != 0 {
			t.Errorf("exit status: got %d, want 0", status)
		}

		awaitRecords(t, k, map[[2]string]bool{
			{"dlq.orders", ""}:               true,
			{"audit", `"share.dead_letter"`}: true,
			{"audit", `"kind":"stop"`}:       true,
		})
	})
}

// A topic that still refuses the letter does not keep the pod for its whole grace period.
func TestStopGivesUpRefusedLetters(t *testing.T) {
	inBothForms(t, func(t *testing.T, as form) {
		p, _ := withRefusedLetter(t, as, testkit.Broker(t, kfake.SeedTopics(1, "dlq.orders")))
		p.Signal(syscall.SIGTERM)
		p.AwaitLogLine("message", "dead letters remain in the spool: they are lost with the pod")
	})
}
