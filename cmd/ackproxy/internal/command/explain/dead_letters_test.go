package explain

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// expiredJobs is a topic with four records, of which the first two have expired. The log has a Reject of the offsets 1
// and 2, and an Accept of 3. The offsets 0 to 2 have dead letters.
type expiredJobs struct {
	t      *testing.T
	broker *kfake.Cluster
	dlqID  [16]byte
	log    string
}

func newExpiredJobs(t *testing.T) *expiredJobs {
	c := &expiredJobs{t: t, broker: testkit.Broker(t, kfake.SeedTopics(1, "orders", "dlq.orders"))}
	client, err := kgo.NewClient(kgo.SeedBrokers(c.broker.ListenAddrs()...))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	produce := func(r *kgo.Record) {
		if err := client.ProduceSync(t.Context(), r).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	orders, _ := kafkaclient.Topic(t.Context(), client, "orders")
	dlq, _ := kafkaclient.Topic(t.Context(), client, "dlq.orders")
	c.dlqID = dlq.TopicID

	log := new(logtest.Log)
	member := log.Member("pod-a")
	failed := member.Deliver(1, 1, 2, 1)
	failed.Ack(2, "reject", logtest.Accepted, failed.Letters())
	member.Deliver(3, 3, 3, 1).Ack(4, "accept")
	c.log = strings.ReplaceAll(log.String(), logtest.TopicID("orders"), codec.UUID(orders.TopicID).String())

	writtenAt := logtest.Start.Add(-time.Hour)
	failedAt := logtest.Start.Add(2 * time.Second)
	writeDeadLetter := func(key string, l letter.Letter) {
		l.Group = "billing"
		l.Reason = letter.ClientReject
		l.Payload = letter.Full
		l.Time = failedAt
		l.Source = &policy.Record{Key: []byte(key), Headers: []policy.RecordHeader{{Key: "tenant", Value: []byte("acme")}}}
		r := &kgo.Record{Topic: "dlq.orders", Key: l.Source.Key, Timestamp: writtenAt} // as with "timestamp: original"
		for _, h := range l.Headers(letter.KIP1191) {
			r.Headers = append(r.Headers, kgo.RecordHeader(h))
		}
		produce(r)
	}

	for offset := range int64(4) {
		key := fmt.Sprint("order-", offset)
		produce(&kgo.Record{Topic: "orders", Key: []byte(key), Timestamp: writtenAt})
		if offset < 3 {
			message := fmt.Sprintf("card %d declined\x1b[2J", offset)
			writeDeadLetter(key, letter.Letter{Topic: "orders", TopicID: orders.TopicID, Offset: offset, Message: message})
		}
	}
	writeDeadLetter("order-2", letter.Letter{Topic: "orders", TopicID: codec.UUID{9}, Offset: 2, Message: "earlier topic"})
	writeDeadLetter("invoice", letter.Letter{Topic: "invoices", TopicID: codec.UUID{8}})
	writeDeadLetter("retried", letter.Letter{Topic: "retry.orders", TopicID: codec.UUID{7}, Offset: 5, Message: "last round",
		Retry: &letter.Retry{Rounds: 2, Job: "orders/0/1", SourceTopic: "orders"}})

	var expired kadm.Offsets
	expired.AddOffset("orders", 0, 2, -1)
	if _, err := kadm.NewClient(client).DeleteRecords(t.Context(), expired); err != nil {
		t.Fatal(err)
	}
	return c
}

func (c *expiredJobs) wantOutput(args string, status int, parts ...string) clitest.Result {
	c.t.Helper()
	command := "explain orders - --bootstrap-server " + c.broker.ListenAddrs()[0] + " " + args
	r := clitest.RunWithStdin(c.log, strings.Fields(command)...)
	for _, part := range parts {
		if r.Status != status || !strings.Contains(r.Out+r.Err, part) {
			c.t.Errorf("%s: got %+v; want the exit code %d and %q", args, r, status, part)
		}
	}
	return r
}

// denyDeadLetters refuses each fetch from the dead-letter topic, and calls onFetch for it.
func (c *expiredJobs) denyDeadLetters(onFetch func()) {
	c.broker.ControlKey(kmsg.Fetch.Int16(), func(request kmsg.Request) (kmsg.Response, error, bool) {
		c.broker.KeepControl()
		fetch := request.(*kmsg.FetchRequest)
		topic := fetch.Topics[0]
		if topic.Topic != "dlq.orders" && topic.TopicID != c.dlqID {
			return nil, nil, false
		}

		onFetch()
		denied := []kmsg.FetchResponseTopicPartition{{ErrorCode: kerr.TopicAuthorizationFailed.Code}}
		response := fetch.ResponseKind().(*kmsg.FetchResponse)
		response.Topics = []kmsg.FetchResponseTopic{{Topic: topic.Topic, TopicID: topic.TopicID, Partitions: denied}}
		return response, nil, true
	})
}

const sinceTheLog = " --since 2020-01-01T00:00"

func TestSearchFindsAJobByItsDeadLetter(t *testing.T) {
	t.Parallel()
	c := newExpiredJobs(t)

	t.Log(c.wantOutput("--key order-1", 0, "Found orders/0/1 by its dead letter dlq.orders/0/1, ",
		`The dead letter of group "billing" gives this reason: "card 1 declined\x1b[2J"`, "dead-lettered").Out)
	c.wantOutput("--key order-1 -o json", 0,
		`"key":"order-1"`, `"found_by_dead_letter":"dlq.orders/0/1","dead_letter_message":"card 1 declined`)
	c.wantOutput("--key order-1 --header tenant=acme", 0, "Found orders/0/1 ")
	c.wantOutput("--key retried", 0, "Found orders/0/1 by its dead letter dlq.orders/0/5, ", "last round")
	c.wantOutput("--header tenant=acme --max 1", 0, "--max shows more")

	// The log no longer has this one either.
	t.Log(c.wantOutput("--key order-0", 1, "Found orders/0/0 by its dead letter", "card 0 declined"))
	c.wantOutput("--key order-0 -o json", 1, `"dead_letter_message":"card 0 declined`)

	for _, args := range []string{"--key invoice", "--key order-1 --group other", "--key order-1 --since 1s",
		"--contains declined"} {
		c.wantOutput(args, 1, "no match among")
	}
}

func TestSearchPrintsTheReasonOfARecordInItsTopic(t *testing.T) {
	t.Parallel()
	c := newExpiredJobs(t)
	c.wantOutput("--key order-2"+sinceTheLog, 0, "Found orders/0/2, written at", "card 2 declined")
}

func TestSearchWithoutAccessToDeadLetters(t *testing.T) {
	t.Parallel()
	c := newExpiredJobs(t)
	c.denyDeadLetters(func() {})

	for _, r := range []clitest.Result{
		c.wantOutput("--key order-1"+sinceTheLog, 1, "no match among the 2 records"),
		c.wantOutput("--key order-2"+sinceTheLog, 0, "dead-lettered"),
	} {
		if strings.Contains(r.Out, "reason") || strings.Contains(r.Err, "dlq.orders") {
			t.Errorf("got %+v; want neither a reason nor a warning", r)
		}
	}
}

func TestSearchReadsNoDeadLettersOfAnotherTopic(t *testing.T) {
	t.Parallel()
	c := newExpiredJobs(t)
	if err := c.broker.CreateTopic("mails", 1, nil); err != nil {
		t.Fatal(err)
	}
	c.denyDeadLetters(func() { t.Error("dlq.orders was fetched; want no such request") })
	r := clitest.RunWithStdin(c.log, "explain", "mails", "-", "--bootstrap-server", c.broker.ListenAddrs()[0], "--key", "order-1")
	if r.Status != 1 {
		t.Errorf("got %+v; want no match", r)
	}
}

func TestSearchForAnAcceptedRecordReadsNoDeadLetters(t *testing.T) {
	t.Parallel()
	c := newExpiredJobs(t)
	c.denyDeadLetters(func() { t.Error("the dead letters were fetched; want no such request") })
	c.wantOutput("--key order-3"+sinceTheLog, 0, "accepted")
}
