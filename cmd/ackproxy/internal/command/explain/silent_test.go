package explain

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// A pod of billing has died, and then seven pods of other groups. Only the first is named, always with one time.
func TestOnlyPodsThatCanConcernTheRecord(t *testing.T) {
	broker := clitest.Cluster(t, kfake.SeedTopics(3, "audit", "audit.index"))
	client, _ := kgo.NewClient(kgo.SeedBrokers(broker), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	defer client.Close()

	start := time.Now().Add(-20 * time.Minute)
	death := start.Add(300 * time.Second)
	var records []*kgo.Record
	put := func(topic string, partition int32, at time.Time, lines string) {
		for line := range strings.Lines(lines) {
			records = append(records, &kgo.Record{
				Topic:     topic,
				Partition: partition,
				Timestamp: at,
				Value:     []byte(line),
			})
		}
	}

	beat := func(at time.Time, pod, group string) {
		put("audit.index",
			1, at, fmt.Sprintf(`{"v":1,"kind":"heartbeat","stream":"%s/0a1b2c3d","groups":[%q]}`, pod, group))
	}

	p := logtest.Proxy{Name: "billing-1", Group: "billing", Topic: "orders", Now: start}
	put("audit", 0, start, string(p.Settle(nil, 1, 1, 1, "release")))
	p.Now = start.Add(100 * time.Second)
	put("audit", 0, p.Now, string(p.Settle(nil, 2, 2, 1, "release")))
	put("audit.index", 0, start, `{"v":1,"kind":"layout","stream":"billing-1/0a1b2c3d"}`)
	put("audit.index", 0, start,
		fmt.Sprintf(`{"v":1,"kind":"span","stream":%q,"span":{"group":"billing","topic":"orders","topic_id":%q,"high":9,"last":99}}`,
			p.Stream(), p.TopicID()))

	for pod := range 7 {
		put("audit.index", 0, start, fmt.Sprintf(`{"v":1,"kind":"layout","stream":"mail-%d/0a1b2c3d"}`, pod))
	}

	for at := start; at.Before(time.Now()); at = at.Add(3 * time.Second) {
		if !at.After(death) {
			beat(at, "billing-1", "billing")
		}
		for pod := range 7 {
			if at.Before(death.Add(time.Duration(pod+1) * time.Minute)) {
				beat(at, fmt.Sprint("mail-", pod), "mail")
			}
		}
		beat(at, "alive", "mail")
	}

	if err := client.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
		t.Fatal(err)
	}

	for _, record := range []string{"orders/0/1", "orders/0/2", "orders/0/3", "orders/0/0"} {
		r := clitest.RunWithStdin("", "explain", record, "--from", "kafka://"+broker+"/audit")
		all := r.Out + r.Err
		named := false
		for line := range strings.Lines(all) {
			named = named || strings.Contains(line, "stopped logging") && strings.Contains(line, "billing-1") &&
				strings.Contains(line, death.Format(time.DateTime))
		}
		if !named || strings.Contains(all, "mail-") {
			t.Errorf("%s: want only billing-1 named, which died at %s; got\n%s",
				record, death.Format(time.DateTime), all)
		}
	}
}
