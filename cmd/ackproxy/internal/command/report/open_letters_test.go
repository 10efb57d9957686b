package report

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

func TestOpenDeadLettersOfAnyAge(t *testing.T) {
	address := testkit.Broker(t, kfake.SeedTopics(1, "orders", "dlq.orders", "orders-dlt")).ListenAddrs()[0]
	options := []kgo.Opt{kgo.SeedBrokers(address)}
	client, err := kgo.NewClient(options...)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	isUncertain := false
	put := func(topic, group string, offset int64) {
		l := letter.Letter{
			Group: group, Topic: "orders", TopicID: codec.UUID{1}, Offset: offset, Reason: letter.ClientReject,
			Payload: letter.Omitted, Time: time.Now().Add(-170 * time.Hour),
		}
		if isUncertain {
			l.Reason = letter.ReleaseAtLimit
			l.LimitUnknown = true
			l.DeliveryCount = 2
		}
		record := &kgo.Record{Topic: topic}
		for _, h := range l.Headers(letter.KIP1191) {
			record.Headers = append(record.Headers, kgo.RecordHeader(h))
		}
		if err := client.ProduceSync(t.Context(), record).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	put("dlq.orders", "billing", 0)
	put("dlq.orders", "billing", 0)
	put("dlq.orders", "billing", 1)
	put("dlq.orders", "renamed", 2)
	put("orders-dlt", "billing", 3)

	want := func(flags string, texts ...string) {
		t.Helper()
		args := append([]string{"report", "-", "--upstream", address}, strings.Fields(flags)...)
		r := clitest.RunWithStdin(healthy().String(), args...)
		for _, text := range texts {
			if r.Status != 0 || !strings.Contains(strings.Join(strings.Fields(r.Out), " "), text) {
				t.Errorf("%s: got %+v, want status 0 and %q", flags, r, text)
			}
		}
	}
	want("", `3 dead letters of groups "billing" and "renamed" are open`)
	want("--group renamed", `1 dead letter of group "renamed" is open`)
	want("--group billing", `2 dead letters of group "billing" are open`, "from 7 days ago", "ackproxy dlq inspect", "state=open")
	want("-o json", `"counts":[{"group":"billing","topic":"orders","open":2,`)
	want("--dlq-topic {topic}-dlt", `1 dead letter of group "billing" is open`, "--topic orders-dlt")

	if _, err := redrive.Discard(t.Context(), redrive.DiscardOptions{Client: options, Topic: "dlq.orders"}); err != nil {
		t.Fatal(err)
	}
	want("", "No dead letter is open in the DLQ topics.")
	want("--dlq-topic dlq-{topic}", "were not counted: no topic matches")

	isUncertain = true
	put("dlq.orders", "billing", 4)
	want("", `1 dead letter of group "billing" is unconfirmed`, "state=unconfirmed")
	want("-o json", `"open":0,"unconfirmed":1,`, `"unconfirmed_command":`)
	put("orders-dlt", "billing", 5)
	want("--dlq-topic {topic}-dlt", `1 dead letter of group "billing" is open`, `"billing" is unconfirmed`)
}
