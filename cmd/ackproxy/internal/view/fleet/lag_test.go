package fleet

import (
	"context"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

func metricsOf(p *Page) string {
	w := httptest.NewRecorder()
	p.Handler(false).ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	return w.Body.String()
}

// The lag of a group without members is known, and no lag is known of a cluster that is gone.
func TestLagMetrics(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	cluster := testkit.Broker(t, kfake.SeedTopics(1, "orders"))
	cluster.SetGroupConfigs("billing", map[string]string{"share.auto.offset.reset": "earliest"})
	connect := func(options ...kgo.Opt) *kgo.Client {
		client, err := kgo.NewClient(append(options, kgo.SeedBrokers(cluster.ListenAddrs()...))...)
		if err != nil {
			t.Fatal(err)
		}
		return client
	}

	source := connect(kgo.RequestRetries(1))
	defer source.Close()

	produce := func(n int) {
		for range n {
			if err := source.ProduceSync(ctx, &kgo.Record{Topic: "orders"}).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
	}

	produce(1)
	member := connect(kgo.ShareGroup("billing"), kgo.ConsumeTopics("orders"), kgo.FetchMaxWait(50*time.Millisecond))
	member.PollFetches(ctx).EachRecord(func(r *kgo.Record) { r.Ack(kgo.AckAccept) })

	if err := member.FlushAcks(ctx); err != nil {
		t.Fatal(err)
	}

	member.Close()
	produce(7)

	p := NewPage(nil, nil)
	_, err := p.lag.refreshSnapshot(ctx, source, nil)
	for _, want := range []string{
		`ackproxy_fleet_share_lag_records{group="billing",partition="0",topic="orders"} 7`,
		`ackproxy_fleet_share_start_offset{group="billing",partition="0",topic="orders"} 1`,
	} {
		if text := metricsOf(p); err != nil || !strings.Contains(text, want+"\n") {
			t.Errorf("%v, and no %s in\n%s", err, want, text)
		}
	}

	if _, err := p.lag.refreshSnapshot(ctx, source, []string{"elsewhere"}); err == nil ||
		!strings.Contains(err.Error(), "elsewhere") {
		t.Errorf("group of another cluster: got error %v, want one that names it", err)
	}

	cluster.Close()
	_, err = p.lag.refreshSnapshot(ctx, source, nil)
	if text := metricsOf(p); err == nil || strings.Contains(text, "ackproxy_fleet_share_") {
		t.Errorf("without the cluster: %v\n%s", err, text)
	}
}

func TestGroupsOfOtherTeamsTakeTurns(t *testing.T) {
	const others = 200
	cluster := testkit.Broker(t, kfake.SeedTopics(1, "orders"))
	groups := []string{"ours"}
	for i := range others {
		groups = append(groups, fmt.Sprint("other-", i))
	}

	testkit.JoinShareGroups(t, cluster, "orders", groups...)
	asked := testkit.CountLagRequests(cluster)
	source, err := kgo.NewClient(kgo.SeedBrokers(cluster.ListenAddrs()...))
	if err != nil {
		t.Fatal(err)
	}
	defer source.Close()

	p := NewPage(nil, nil)
	p.lag.rotates = true
	served := []string{"ours"}
	for round := range others/rotatingGroupsPerRound + 1 {
		if _, err := p.lag.refreshSnapshot(t.Context(), source, served); err != nil {
			t.Fatal(err)
		}
		served = nil // our group has stopped
		survey, want := p.lag.Latest(), round*rotatingGroupsPerRound
		if asked("other-") != want || len(survey.Groups) != 1+want || survey.Groups["ours"] == nil ||
			survey.ForGroup("ours") != survey {
			t.Fatalf("round %d: %d others asked for, %d groups known, want %d others, and ours fresh",
				round, asked("other-"), len(survey.Groups), want)
		}
		p.lag.snapshots.refreshOldest(t.Context(), source, p.lag.rotatingGroups, &p.lag.Markers)
	}
}
