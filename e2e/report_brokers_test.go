package e2e

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/deadletter"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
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
	await(500, "No member is fetching")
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

// TestMarkerCheckNeedsRead: a broker refuses the fetch of a user who may only describe the topic.
func TestMarkerCheckNeedsRead(t *testing.T) {
	testenv.BeforeRelease(t, "a cluster with ACLs")
	c := sharedCluster(t, secured)
	ctx := within(t, 5*time.Minute)
	const name = "marker-check"
	_, err := c.CreateTopic(ctx, name, 1)
	noError(t, err, c.ShareGroup(ctx, name, nil), c.Produce(ctx, name, 1, 1))
	allow := func(user string, operation kadm.ACLOperation) *kadm.ACLBuilder {
		return kadm.NewACLs().Allow("User:" + user).AllowHosts().ResourcePatternType(kadm.ACLPatternLiteral).
			Topics(name).Groups(name).Operations(operation)
	}
	noError(t, c.Allow(ctx, allow(alice, kadm.OpRead), allow(bob, kadm.OpDescribe)))

	consumer := deadletter.Consumer{Bootstrap: c.Bootstrap(), Group: name, Topic: name, Opts: []kgo.Opt{as(alice)},
		Carrier: deadletter.OnShareAcknowledge}
	_, err = consumer.Settle(ctx, 1)
	noError(t, err, c.Produce(ctx, name, 1, 1))

	for user, want := range map[string]sharelag.LastOffset{alice: sharelag.LastRecord, bob: sharelag.LastDenied} {
		reader, err := kgo.NewClient(kgo.SeedBrokers(c.Bootstrap()), as(user))
		noError(t, err)
		defer reader.Close()
		testkit.Within(t, time.Minute, "the last offset as "+user, func() bool {
			s := sharelag.TakeSnapshot(ctx, reader, name)
			new(sharelag.MarkerCheck).Check(ctx, reader, s)
			all := s.Groups[name].Partitions
			return len(all) == 1 && all[0].HasLag() && all[0].Log.Last == want
		})
	}
}
