package explain

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
	"github.com/ackproxy/ackproxy/internal/kafka/kafkaclient"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

func TestSearchSourceTopic(t *testing.T) {
	const trace = "4bf92f3577b34da6a3ce929d0e0e4736"
	broker := clitest.Cluster(t, kfake.SeedTopics(1, "orders"), kfake.EnableSASL(),
		kfake.Superuser("PLAIN", "me", "secret"))
	options := []kgo.Opt{kgo.SeedBrokers(broker), kgo.SASL(plain.Auth{User: "me", Pass: "secret"}.AsMechanism()),
		kgo.DefaultProduceTopic("orders")}
	client, _ := kgo.NewClient(options...)
	defer client.Close()

	for _, r := range []*kgo.Record{
		{Key: []byte("a"), Timestamp: time.Now().Add(-48 * time.Hour)},
		{
			Key:     []byte("a"),
			Headers: []kgo.RecordHeader{{Key: "tag", Value: []byte("x")}, {Key: "tag", Value: []byte("y=1,2")}},
		},
		{Headers: []kgo.RecordHeader{{Key: "traceparent", Value: []byte("00-" + trace + "-00f067aa0ba902b7-01")}}},
		{Key: []byte("a")},
		{Key: []byte("undelivered")},
	} {
		if err := client.ProduceSync(t.Context(), r).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}

	topic, _ := kafkaclient.Topic(t.Context(), client, "orders")
	p := logtest.Proxy{Name: "pod", Group: "billing", Topic: "orders"}
	log := string(p.Settle(nil, 0, 9, 1, "reject")) // of an earlier topic with the same name
	log += strings.ReplaceAll(string(p.Settle(nil, 0, 3, 1, "accept")), p.TopicID(),
		audittopic.FormatTopicID(topic.TopicID))
	producer := audittopic.Producer{
		Topics:  audittopic.Topics{Name: "audit"},
		Options: options,
		Stream:  p.Stream(),
		OnError: func(err error) { t.Fatal(err) },
	}
	defer producer.Close()

	producer.Send(t.Context(), []byte(log))
	login := fmt.Sprintf("{sasl: {mechanism: PLAIN, username: me, password_file: %s}}", clitest.ConfigFile(t, "secret"))

	for _, where := range []string{
		"--from kafka://" + broker + "/audit -c " +
			clitest.ConfigFile(t, "audit: {sinks: [{type: kafka, topic: audit, cluster: "+login+"}]}"),
		"- --upstream " + broker + " --source " + clitest.ConfigFile(t, login),
	} {
		for args, want := range map[string]string{
			"orders --key a":                           "0 [1 3]",
			"orders --key a --since 7d":                "0 [0 1 3]",
			"orders --key a --max 1":                   "0 [3] 2 records match",
			"orders --key a --header tag=y=1,2":        "0 [1]",
			"orders --trace " + strings.ToUpper(trace): "0 [2]",
			"orders --key=":                            "1 [] no match among the 4 records",
			"orders --key undelivered":                 "1 [4] no delivery of orders/0/4",
			"other --key a":                            "1 [] does not exist",
			"orders --trace 12":                        "2 [] 32 hex digits",
			"orders/0/1 --key a":                       "2 [] only the topic",
		} {
			r, offsets := clitest.RunWithStdin(log, strings.Fields("explain -o json "+args+" "+where)...), []int{}
			for line := range strings.Lines(r.Out) {
				var s struct{ Record struct{ Offset int } }
				json.Unmarshal([]byte(line), &s)
				offsets = append(offsets, s.Record.Offset)
			}
			if said, ok := strings.CutPrefix(want, fmt.Sprint(r.Status, offsets)); !ok ||
				!strings.Contains(r.Err, strings.TrimSpace(said)) {
				t.Errorf("%s %s: %d %v %s, want %s", args, where, r.Status, offsets, r.Err, want)
			}
		}
	}
}
