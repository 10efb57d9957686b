package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

func TestRetryTopicCountsAsItsSourceTopic(t *testing.T) {
	const retryTopic = "retry.billing.orders"
	broker := clitest.Cluster(t, kfake.SeedTopics(1, "orders", retryTopic))
	log := filepath.Join(t.TempDir(), "audit.jsonl")
	p := clitest.Start(t, "-c", clitest.ConfigFile(t, fmt.Sprintf(`upstream: {bootstrap: [%q]}
state: {dir: %q}
audit: {sinks: [{type: file, path: %q}]}
policies:
  - {name: rules, builtin: rules, config: {rules: [{name: once, match: {topic: orders, type: release}, do: {change: reject}}]}}
  - {name: dlq, builtin: dlq, config: {retry: {to: "retry.{group}.{topic}", after: [policy], scheduler: false}}}`,
		broker, t.TempDir(), log)))

	client, err := kgo.NewClient(kgo.SeedBrokers(p.Address), kgo.ShareGroup("billing"), kgo.ConsumeTopics(retryTopic),
		kgo.FetchMaxWait(50*time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	// A new group skips the records from before its start.
	go func() {
		for t.Context().Err() == nil {
			client.ProduceSync(t.Context(), &kgo.Record{Topic: retryTopic})
			time.Sleep(50 * time.Millisecond)
		}
	}()
	var records []*kgo.Record
	for len(records) == 0 {
		records = client.PollRecords(t.Context(), 1).Records()
	}
	records[0].Ack(kgo.AckRelease)
	if err := client.FlushAcks(t.Context()); err != nil {
		t.Fatal(err)
	}

	var metrics string
	testkit.Eventually(t, "the metrics count the Release under the source topic", func() bool {
		_, metrics = p.Get("/metrics")
		return strings.Contains(metrics, `group="billing",topic="orders",type="re`) &&
			strings.Contains(metrics, `ackproxy_rule_records_total{policy="rules",result="changed",rule="once"} 1`)
	})
	if strings.Contains(metrics, retryTopic) {
		t.Errorf("got the retry topic in the metrics:\n%s", metrics)
	}

	client.Close()
	p.Signal(syscall.SIGTERM)
	p.Wait()
	events, err := os.ReadFile(log)
	if err != nil || !strings.Contains(string(events), `"source_topic":"orders","partition":0`) {
		t.Errorf("got %v and the log %s, want the field source_topic", err, events)
	}
	record := fmt.Sprintf("%s/0/%d", retryTopic, records[0].Offset)
	if r := clitest.InProcess(t, "explain", record, log); r.Status != 0 || !strings.Contains(r.Out, "dead-lettered") {
		t.Errorf("explain %s: got %+v, want a dead letter", record, r)
	}
	if r := clitest.InProcess(t, "explain", fmt.Sprint("orders/0/", records[0].Offset), log); r.Status != 1 {
		t.Errorf("the same offset in the source topic: got %+v, want no delivery", r)
	}
}
