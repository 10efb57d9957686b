package live

import (
	"context"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/command/run"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/view/fleet"
	"github.com/ackproxy/ackproxy/internal/inspect/source/kafkalog"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

func TestMain(m *testing.M) { clitest.Main(m, New, run.New) }

func TestLastDeliveryDiesWithItsProxy(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 4*clitest.Timeout)
	defer cancel()

	cluster := testkit.Broker(t, kfake.SeedTopics(1, "orders"))
	cluster.SetGroupConfigs("billing", map[string]string{"share.auto.offset.reset": "earliest"})
	args := []string{"--upstream", cluster.ListenAddrs()[0], "--audit", "kafka:audit", "--state", t.TempDir()}
	proxy := clitest.Start(t, args...)
	topic, _ := kafkalog.Open("audit", []kgo.Opt{kgo.SeedBrokers(cluster.ListenAddrs()...)})
	defer topic.Close()

	page := fleet.NewPage(topic, func(string) {})
	go page.Run(ctx)
	await := func(path, text string) {
		testkit.Within(t, 4*clitest.Timeout, text+" in "+path, func() bool {
			w := httptest.NewRecorder()
			page.Handler(true).ServeHTTP(w, httptest.NewRequest("GET", path, nil))
			return strings.Contains(w.Body.String(), text)
		})
	}

	member, _ := kgo.NewClient(kgo.WithContext(ctx), kgo.SeedBrokers(proxy.Address), kgo.ConsumeTopics("orders"),
		kgo.ShareGroup("billing"), kgo.FetchMaxWait(50*time.Millisecond))
	defer func() { cancel(); member.Close() }()

	member.ProduceSync(ctx, &kgo.Record{Topic: "orders"})
	for last := false; !last && ctx.Err() == nil; {
		member.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			if last = r.DeliveryCount() == 5; !last {
				r.Ack(kgo.AckRelease)
			}
		})
	}

	const record = "/explain?topic=orders&partition=0&offset=0"
	await(record, `"count":5`)
	await("/metrics", "ackproxy_fleet_orphaned_records 0")
	proxy.Signal(os.Kill)
	proxy.Wait()
	clitest.Start(t, args...)
	await("/metrics", "ackproxy_fleet_orphaned_records 1")
	await(record, `"state":"unknown"`)
}

// The topic appears with the first proxy, so a page that reaches its brokers is ready without it.
func TestReadyOnceBrokersAnswer(t *testing.T) {
	gone := testkit.Broker(t)
	addresses := map[int][]string{200: testkit.Broker(t).ListenAddrs(), 503: gone.ListenAddrs()}
	gone.Close()

	for want, seeds := range addresses {
		topic, _ := kafkalog.Open("audit",
			[]kgo.Opt{kgo.SeedBrokers(seeds...), kgo.RetryBackoffFn(func(int) time.Duration { return 0 })})
		defer topic.Close()
		w := httptest.NewRecorder()
		fleet.NewPage(topic, func(string) {}).Handler(false).ServeHTTP(w, httptest.NewRequest("GET", "/readyz", nil))
		if w.Code != want {
			t.Errorf("%d, want %d: %s", w.Code, want, w.Body)
		}
	}
}
