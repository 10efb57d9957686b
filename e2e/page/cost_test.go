//go:build pagecost

package page

import (
	"context"
	"flag"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

var baseline = flag.String("baseline", "", "the ackproxy `BINARY` to compare with")

// TestCost is a measurement. It runs "ackproxy live" of the checkout and of a baseline on one audit topic at the same
// time, with 100 groups of 100 partitions, and prints the time to the first view and the CPU with one viewer.
func TestCost(t *testing.T) {
	const groups, partitions = 100, 100
	cluster := testkit.Broker(t, kfake.SeedTopics(partitions, "jobs"))
	proxy, err := gateway.Start(t.Context(), gateway.Options{
		Upstream: cluster.ListenAddrs()[0], Brokers: 1, Dir: t.TempDir(), Args: toAuditTopic,
	})
	must(t, err)
	t.Cleanup(func() { proxy.Kill() })
	checkout, err := gateway.Program()
	must(t, err)

	from := "kafka://" + cluster.ListenAddrs()[0] + "/ackproxy.audit"
	addresses := []string{startLiveWith(t, *baseline, "--from", from), startLiveWith(t, checkout, "--from", from)}
	producer, err := kgo.NewClient(kgo.SeedBrokers(cluster.ListenAddrs()...), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	must(t, err)
	t.Cleanup(producer.Close)
	produce := func(n int) {
		producer.ProduceSync(t.Context(), &kgo.Record{Topic: "jobs", Partition: int32(n % partitions)})
	}
	for n := range partitions {
		produce(n)
	}
	for n := range groups {
		group := fmt.Sprint("group-", n)
		cluster.SetGroupConfigs(group, map[string]string{"share.auto.offset.reset": "earliest"})
		consume(t, proxy.Bootstrap(), group)
	}
	for _, address := range addresses {
		testkit.Within(t, 3*patience, "the events of all partitions", func() bool {
			time.Sleep(time.Second) // a scrape is expensive
			return readMetric(t, address, `ackproxy_fleet_records_total\{result="read"\}`) >= 2*groups*partitions
		})
	}

	go func() {
		for n := 0; t.Context().Err() == nil; n++ {
			produce(n)
			time.Sleep(time.Second)
		}
	}()

	tabs := []context.Context{browser(t, "about:blank"), browser(t, "about:blank")}
	firstViews := make([][]float64, 2)
	for range 9 {
		for i, tab := range tabs {
			do(t, tab, chromedp.Navigate(addresses[i]))
			firstViews[i] = append(firstViews[i], until[float64](t, tab, selectedGroup+` && performance.now()`))
			do(t, tab, chromedp.Navigate("about:blank"))
		}
	}

	var cpu [2]float64
	for i, tab := range tabs {
		do(t, tab, chromedp.Navigate(addresses[i]))
	}
	for i, address := range addresses {
		cpu[i] = -readMetric(t, address, "process_cpu_seconds_total")
	}
	time.Sleep(time.Minute)
	for i, name := range []string{"baseline", "checkout"} {
		cpu[i] += readMetric(t, addresses[i], "process_cpu_seconds_total")
		slices.Sort(firstViews[i])
		t.Logf("%s: first view %.0f ms (median of %.0f), %.2f s of CPU in a minute", name, firstViews[i][4], firstViews[i], cpu[i])
	}
	t.Logf("checkout / baseline: first view %.2f, CPU %.2f", firstViews[1][4]/firstViews[0][4], cpu[1]/cpu[0])
}

// consume rejects the records of every tenth partition, and accepts the others.
func consume(t *testing.T, bootstrap, group string) {
	member, err := kgo.NewClient(kgo.WithContext(t.Context()), kgo.SeedBrokers(bootstrap), kgo.ShareGroup(group),
		kgo.ConsumeTopics("jobs"))
	must(t, err)
	go func() {
		defer member.Close()
		for t.Context().Err() == nil {
			member.PollFetches(t.Context()).EachRecord(func(r *kgo.Record) {
				if r.Partition%10 == 0 {
					r.Ack(kgo.AckReject)
				} else {
					r.Ack(kgo.AckAccept)
				}
			})
		}
	}()
}

func readMetric(t *testing.T, address, pattern string) float64 {
	match := regexp.MustCompile(`(?m)^` + pattern + ` (\S+)`).FindStringSubmatch(fetchText(address + "metrics"))
	if match == nil {
		t.Fatalf("the metrics lack %s", pattern)
	}
	value, err := strconv.ParseFloat(match[1], 64)
	must(t, err)
	return value
}
