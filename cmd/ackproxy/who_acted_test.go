package main

import (
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

func TestHistoryNamesWhoActed(t *testing.T) {
	t.Parallel()
	program, err := gateway.Program()
	mustSucceed(t, err)
	cluster := testkit.Broker(t, kfake.SeedTopics(1, "orders", "dlq.orders"))
	broker := cluster.ListenAddrs()[0]
	producer, err := kgo.NewClient(kgo.SeedBrokers(broker))
	mustSucceed(t, err)
	defer producer.Close()

	id := codec.UUID(cluster.TopicInfo("orders").TopicID)
	for offset := range int64(4) {
		l := letter.Letter{Group: "billing", Topic: "orders", TopicID: id, Offset: offset, Payload: letter.Full}
		l.Source = new(policy.Record)
		record := &kgo.Record{Topic: "dlq.orders"}
		for _, header := range l.Headers(letter.KIP1191) {
			record.Headers = append(record.Headers, kgo.RecordHeader(header))
		}
		mustSucceed(t, producer.ProduceSync(t.Context(), record, &kgo.Record{Topic: "orders"}).FirstErr())
	}

	log := new(logtest.Log)
	log.Member("pod-a").Deliver(1, 0, 3, 1).Ack(2, "reject", logtest.Accepted)
	run := func(args string) string {
		cmd := exec.Command(program, strings.Fields(args+" --bootstrap-server "+broker)...)
		cmd.Stdin = strings.NewReader(strings.ReplaceAll(log.String(), logtest.TopicID("orders"), id.String()))
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: got %v, want success:\n%s", args, err, out)
		}
		return strings.Join(strings.Fields(string(out)), " ")
	}

	run(`--kubectl-session={"user":"alice"} dlq discard --topic dlq.orders --filter offset=0`)
	run(`--kubectl-session={"user":"bob"} dlq redrive --topic dlq.orders --filter offset=1`)
	run(`--kubectl-session={} dlq redrive --topic dlq.orders --filter offset=3`)
	mustSucceed(t, producer.ProduceSync(t.Context(), &kgo.Record{
		Topic:   redrive.HistoryTopic,
		Key:     []byte("v1 discarded orders " + id.String() + " 0 2 0  billing"),
		Value:   []byte("1"),
		Headers: []kgo.RecordHeader{{Key: "ackproxy.user", Value: []byte("\x1b\n" + strings.Repeat("x", 999))}},
	}).FirstErr())

	for command, format := range map[string]string{
		"dlq show --filter offset=": " by %s",
		"explain orders/0/":         " by user %q",
	} {
		for offset, want := range []struct{ field, user string }{
			{field: "discarded_by", user: "alice"},
			{field: "replayed_by", user: "bob"},
			{field: "discarded_by", user: strings.Repeat("x", 128)},
		} {
			args := command + strconv.Itoa(offset)
			got := run(args) + run(args+" -o json")
			inText, inJSON := fmt.Sprintf(format, want.user), want.field+`":"`+want.user+`"`
			if !strings.Contains(got, inText) || !strings.Contains(got, inJSON) {
				t.Errorf("%s: got %s, want %+v in text and JSON", args, got, want)
			}
		}
		if got := run(command + "3 -o json"); strings.Contains(got, "replayed_by") {
			t.Errorf("%s3: got %s, want no user, because the plugin has sent none", command, got)
		}
	}
}
