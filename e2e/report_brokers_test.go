package e2e

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// TestBrokersAlone: without a log, the brokers tell that nobody fetches, and that records were deleted unread.
func TestBrokersAlone(t *testing.T) {
	c := sharedCluster(t, oneBroker)
	ctx := within(t, 5*time.Minute)
	const name = "brokers-alone"
	_, err := c.CreateTopic(ctx, name, 1)
	noError(t, err, c.ShareGroup(ctx, name, map[string]string{sharelag.DeliveryLimit: "3", sharelag.Window: "300"}))
	produce := func(n int) {
		var records []*kgo.Record
		for range n {
			records = append(records, &kgo.Record{Topic: name, Timestamp: time.Now().Add(-time.Hour)})
		}
		noError(t, c.Client().ProduceSync(ctx, records...).FirstErr())
	}
	produce(1)
	member, err := kgo.NewClient(kgo.SeedBrokers(c.Bootstrap()), kgo.ShareGroup(name), kgo.ConsumeTopics(name))
	noError(t, err)
	var records []*kgo.Record
	for len(records) == 0 && ctx.Err() == nil {
		records = member.PollFetches(ctx).Records()
	}
	noError(t, ctx.Err())
	records[0].Ack(kgo.AckAccept)
	noError(t, member.FlushAcks(ctx))
	member.Close()
	produce(500)

	var survey *sharelag.Snapshot
	await := func(lag int64, text string) {
		t.Helper()
		var r *findings.Report
		defer func() { t.Logf("the last report: %+v", r) }()
		testkit.Within(t, time.Minute, text, func() bool {
			survey = sharelag.TakeSnapshot(ctx, c.Client(), name)
			r = findings.New(ledger.Options{}).Snapshot(ledger.ExternalFacts{Brokers: survey})
			return len(r.Findings) == 1 && strings.Contains(r.Findings[0].Text, text) && r.Topics[0].Lag != nil && *r.Topics[0].Lag == lag
		})
	}
	await(500, "Nobody fetches")
	config := survey.Groups[name].Config
	if config.Number(sharelag.DeliveryLimit) != 3 || config.Number(sharelag.Window) != 300 || survey.Topics[name][sharelag.CleanupPolicy] != "delete" {
		t.Errorf("settings: %v, %v", config, survey.Topics)
	}

	var end kadm.Offsets
	end.AddOffset(name, 0, 501, -1)
	deleted, err := c.Admin().DeleteRecords(ctx, end)
	noError(t, err, deleted.Error())
	await(0, "were deleted")
}
