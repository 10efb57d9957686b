package main

import (
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/proxy"
)

func TestRejectedRecordIsKeptAndAudited(t *testing.T) {
	t.Chdir(t.TempDir())
	broker := testkit.Broker(t, kfake.SeedTopics(1, "orders"))
	broker.SetGroupConfigs("billing", map[string]string{"share.auto.offset.reset": "earliest"})

	config := proxy.Defaults()
	config.Upstream = broker.ListenAddrs()
	config.Bootstrap = testkit.UnusedAddress(t)
	config.BrokerPortsBase = 0
	ended := make(chan error)
	go func() { ended <- run(config) }()

	consumer, err := kgo.NewClient(kgo.SeedBrokers(config.Bootstrap), kgo.ShareGroup("billing"), kgo.ConsumeTopics("orders"))
	if err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "the proxy listens", func() bool { return consumer.Ping(t.Context()) == nil })
	if err := consumer.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	consumer.PollRecords(t.Context(), 1).EachRecord(func(record *kgo.Record) { record.Ack(kgo.AckReject) })
	consumer.Close()

	if err := syscall.Kill(os.Getpid(), syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if err := <-ended; err != nil {
		t.Fatal(err)
	}

	// On a busy machine, the dead letter may still be in the spool.
	auditLog, err := os.ReadFile("audit.jsonl")
	for _, want := range []string{`"topic":"orders"`, `"topic":"dlq.orders"`} {
		if !strings.Contains(string(auditLog), want) {
			t.Errorf("got this audit log and the error %v, want %s:\n%s", err, want, auditLog)
		}
	}
}
