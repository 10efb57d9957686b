package report

import (
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// A group starts each second, just after a record has arrived. All restart, and then get the records that are newer than
// they are. Only the last group skips one of those.
func TestEachOfManyGroupsIsCheckedAfterARestart(t *testing.T) {
	const groups = 30
	cluster := testkit.Broker(t, kfake.SeedTopics(1, "orders"))
	client, err := kgo.NewClient(kgo.SeedBrokers(cluster.ListenAddrs()...))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	for offset := range groups + 2 {
		record := &kgo.Record{Topic: "orders", Timestamp: logtest.Time(float64(offset) + 0.5)}
		if err := client.ProduceSync(t.Context(), record).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}

	l := new(logtest.Log)
	l.Control("pod-a", 0, `"kind":"start"`)
	for i := range groups {
		m := l.Member("pod-a")
		m.Group = fmt.Sprintf("group-%02d", i)
		settleAll := &kmsg.AlterShareGroupOffsetsRequest{GroupID: m.Group}
		settleAll.Topics = []kmsg.AlterShareGroupOffsetsRequestTopic{{
			Topic:      m.Topic,
			Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{StartOffset: groups + 2}},
		}}
		if _, err := client.Request(t.Context(), settleAll); err != nil {
			t.Fatal(err)
		}

		first := int64(i + 1)
		if i == groups-1 {
			first++
		}
		m.Requests(float64(i+1), float64(i+1), 1, logtest.EmptyFetches)
		m.Close(35, logtest.Accepted)
		m.Deliver(40, first, groups+1, 1).Ack(41, "accept")
	}

	id := cluster.TopicInfo("orders").TopicID
	log := strings.ReplaceAll(l.String(), logtest.TopicID("orders"), base64.RawURLEncoding.EncodeToString(id[:]))
	d, _ := parse(t, clitest.RunWithStdin(log, "report", "-", "-o", "json", "--upstream", cluster.ListenAddrs()[0]))
	if len(d.Topics) != groups {
		t.Fatalf("got %d topics, want %d", len(d.Topics), groups)
	}
	for i, row := range d.Topics {
		skips := i == groups-1
		if (row.Checks[findings.Accounted] == findings.OK) == skips || (row.SkippedInPause > 0) != skips {
			t.Errorf("%s: got %d skipped records and %q, want ok, or a skip in the last group", row.Group,
				row.SkippedInPause, row.Reasons[findings.Accounted])
		}
	}
}
