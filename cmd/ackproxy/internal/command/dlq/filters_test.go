package dlq

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// Each row's command selects exactly its dead letters, whatever their groups and messages contain.
func TestRowsByMessage(t *testing.T) {
	testenv.Bulk(t)
	broker := clitest.Cluster(t, kfake.SeedTopics(1, "orders", "dlq.orders"))
	rows := []struct {
		letters        int
		group, message string
	}{
		{300, "billing", "cannot parse payment %d: unknown field vat_id"},
		{70, "billing", "card declined"},
		{9, "b*", "card declined"},
		{8, "[a'; \x1b[2J\xff", "card declined"},
		{7, "billing", "cannot parse payment %d"},
		{6, "billing", "it's $(broken)\x1b[2J at\n[%d]"},
	}

	var records []*kgo.Record
	for _, row := range rows {
		for range row.letters {
			l := letter.Letter{
				Group:   row.group,
				Topic:   "orders",
				TopicID: codec.UUID{1},
				Offset:  int64(len(records)),
				Reason:  letter.ClientReject,
				Message: strings.ReplaceAll(row.message, "%d", fmt.Sprint(len(records))),
				Payload: letter.Full,
				Time:    time.Now(),
				Source:  &policy.Record{},
			}

			r := &kgo.Record{Topic: "dlq.orders", Value: []byte("v")}
			for _, h := range l.Headers(letter.KIP1191) {
				r.Headers = append(r.Headers, kgo.RecordHeader(h))
			}
			records = append(records, r)
		}
	}

	client, _ := kgo.NewClient(kgo.SeedBrokers(broker))
	defer client.Close()

	if err := client.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
		t.Fatal(err)
	}

	reader := clitest.ConfigFile(t,
		fmt.Sprintf("audit: {sinks: [{type: kafka, topic: audit, cluster: {bootstrap: [%q]}}]}", broker))
	r := clitest.InProcess(t, "dlq", "inspect", "-c", reader)
	commands := clitest.Suggested(t, r.Out)
	if len(commands) != len(rows) || !strings.Contains(r.Out, "cannot parse payment <*>: unknown field vat_id\n") ||
		strings.Contains(r.Out, "\x1b") {
		t.Fatalf("inspect: got %+v, want escaped templates and a command for each row", r)
	}

	for i, args := range commands {
		if r := clitest.InProcess(t, args...); r.Status != 0 ||
			!strings.Contains(r.Out, fmt.Sprintf("Would replay %d dead letter", rows[i].letters)) {
			t.Errorf("%q: got %+v, want %d that would be replayed", args, r, rows[i].letters)
		}
	}

	r = clitest.InProcess(t, "dlq", "inspect", "--bootstrap", broker, "--letters")
	if !strings.Contains(r.Out, "\tcannot parse payment 17: unknown field vat_id\n") ||
		strings.Count(r.Out, "\n") != len(records) || strings.Contains(r.Out, "\x1b") {
		t.Errorf("inspect: got %+v, want one escaped line for each dead letter, with its message", r)
	}
}

func TestWarnsOfAQuota(t *testing.T) {
	cluster := testkit.Broker(t, kfake.SeedTopics(1, "dlq.orders"))
	client, _ := kgo.NewClient(kgo.SeedBrokers(cluster.ListenAddrs()...))
	defer client.Close()

	if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: "dlq.orders"}).FirstErr(); err != nil {
		t.Fatal(err)
	}

	cluster.ControlKey(int16(kmsg.Fetch), func(q kmsg.Request) (kmsg.Response, error, bool) {
		answer := q.ResponseKind().(*kmsg.FetchResponse)
		answer.ThrottleMillis = 10
		return answer, nil, true
	})

	if r := clitest.InProcess(t, "dlq", "inspect", "--bootstrap", cluster.ListenAddrs()[0]); r.Status != 0 ||
		!strings.Contains(r.Err, "consumer_byte_rate") {
		t.Errorf("inspect: got %+v, want status 0 and a quota warning", r)
	}
}

func TestCommandsThatCouldDoNothing(t *testing.T) {
	broker := withLetters(t, 3)
	run := func(command, topic, filters string, status int, want string) {
		t.Helper()
		args := []string{"dlq", command, "--bootstrap", broker, "--topic", topic}
		for filter := range strings.FieldsSeq(filters) {
			args = append(args, "--filter", filter)
		}
		if r := clitest.InProcess(t, args...); r.Status != status || !strings.Contains(r.Out+r.Err, want) {
			t.Errorf("%v: got %+v, want status %d and %q", args, r, status, want)
		}
	}

	for filters, want := range map[string]string{
		"key=a key=b":             "key.in=",
		"key=[a key=[b":           "key.in=",
		"offset=1 offset=2":       "offset.in=",
		"template=a* template=ab": "both",
		"group=a group=b*":        "both",
		"key=a* key=b*":           "both",
		"key.in=a,b key=c":        "both",
		"older=2h newer=1h":       "longer time",
		"reason=rejected":         "client_reject",
		"payload.in=full,ful":     "no payload",
		"hops=-1":                 "negative",
		"key.in=":                 "list",
		"key.in=a,":               "empty",
	} {
		run("redrive", "dlq.orders", filters, 2, want)
		run("inspect", "dlq.orders", filters, 2, want)
	}

	for _, filters := range []string{"group=billing group=b*", "group=b* group=*g", "offset=1 offset=01",
		"older=1h newer=9h", `group.in="a,b",bill*`} {
		run("inspect", "dlq.orders", filters, 0, "billing")
	}

	run("redrive", "orders", "", 0, "Replayed 0 dead letters")
	run("redrive", "dlq.orders", "offset.in=0,2", 0, "Replayed 2 ")
	run("redrive", "dlq.orders", "offset.in=0,2", 0, "Replayed 0 ")

	broker = withLetters(t, 0)
	client, _ := kgo.NewClient(kgo.SeedBrokers(broker))
	defer client.Close()

	if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders"}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	run("redrive", "orders", "", 1, "none of the records")
}
