package e2e

import (
	"bytes"
	"context"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/unix"

	"github.com/ackproxy/ackproxy/e2e/attack"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// BenchmarkStockPlugins compares the CPU time of audit, endpoints and dlq as stock plugins with the CPU time of the built-in
// policies. It counts all processes of a proxy. Both proxies run side by side, on one topic.
//
//	go test ./e2e -run '^$' -bench StockPlugins -benchtime 30x
func BenchmarkStockPlugins(b *testing.B) {
	c, err := kafka.Boot(b.Context(), oneBroker)
	noError(b, err)
	defer c.Close()

	b.Run("500-rejects", func(b *testing.B) { startFormsBench(b, c).measureRejects(500) })
	b.Run("idle-second", func(b *testing.B) { startFormsBench(b, c).measureSeconds(0) })
	b.Run("second-with-200-records", func(b *testing.B) { startFormsBench(b, c).measureSeconds(200) })
}

type formsBench struct {
	*testing.B
	topic    string
	topicID  [16]byte
	producer *kgo.Client
	proxies  map[string]*gateway.Gateway // by form
	cpu      map[string]time.Duration    // by form
}

func startFormsBench(b *testing.B, c *kafka.Cluster) *formsBench {
	f := &formsBench{B: b, topic: filepath.Base(b.Name()), proxies: map[string]*gateway.Gateway{}, cpu: map[string]time.Duration{}}
	var err error
	f.topicID, err = c.CreateTopic(b.Context(), f.topic, 1)
	noError(b, err)
	f.producer, err = kgo.NewClient(kgo.SeedBrokers(c.Bootstrap()), kgo.DefaultProduceTopic(f.topic), kgo.ProducerLinger(0))
	noError(b, err)
	b.Cleanup(f.producer.Close)

	for form := range policyForms {
		_, err := c.CreateTopic(b.Context(), "dlq."+f.groupOf(form), 1)
		noError(b, err, c.ShareGroup(b.Context(), f.groupOf(form), nil))
		args, _ := writeFormConfig(b, form, false)
		g, err := gateway.Start(b.Context(), gateway.Options{Upstream: c.Bootstrap(), Brokers: 1, Dir: b.TempDir(), Args: args})
		noError(b, err)
		b.Cleanup(func() { noError(b, g.Stop()) })
		f.proxies[form] = g
	}
	return f
}

func (f *formsBench) groupOf(form string) string { return f.topic + "-" + form }

func (f *formsBench) produce(count int) {
	records := make([]*kgo.Record, count)
	for i := range records {
		records[i] = kgo.SliceRecord(bytes.Repeat([]byte{byte(i)}, 200))
	}
	noError(f, f.producer.ProduceSync(f.Context(), records...).FirstErr())
}

func (f *formsBench) cpuTimeOf(form string) (sum time.Duration) {
	proxyPID := f.proxies[form].PID()
	for _, pid := range append(descendants(proxyPID), proxyPID) {
		var used unix.Timespec
		noError(f, unix.ClockGettime(int32(^pid<<3|2), &used)) // as in clock_getcpuclockid(3)
		sum += time.Duration(used.Nano())
	}
	return sum
}

// measure reports the CPU time for each call of round.
func (f *formsBench) measure(round func()) {
	for form := range f.proxies {
		f.cpu[form] = -f.cpuTimeOf(form)
	}
	for f.Loop() {
		round()
	}

	for form := range f.proxies {
		f.cpu[form] += f.cpuTimeOf(form)
		f.ReportMetric(f.cpu[form].Seconds()*1000/float64(f.N), form+"-cpu-ms")
	}
	f.ReportMetric(float64(f.cpu["stock"])/float64(f.cpu["builtin"]), "stock/builtin")
}

func (f *formsBench) measureRejects(count int) {
	conns := map[*attack.Member]*attack.Conn{}
	for form, g := range f.proxies {
		conn, err := attack.Dial(g.Bootstrap(), "")
		noError(f, err)
		defer conn.Close()
		member := &attack.Member{Group: f.groupOf(form), ID: "AAAAAAAAAAAAAAAAAAAAAg"}
		noError(f, conn.Join(*member, f.topic))
		conns[member] = conn
	}

	round := func() {
		f.produce(count)
		for member, conn := range conns {
			first, err := conn.Acquire(member, f.topicID, int32(count))
			noError(f, err)
			ack := attack.Ack{Topic: f.topicID, First: first, Last: first + int64(count) - 1, Types: attack.Rejects}
			_, err = conn.Ask(member.Acknowledge(ack))
			noError(f, err)
			member.Epoch++
		}
	}
	round() // opens the connections of dlq
	f.measure(round)

	for form, g := range f.proxies {
		sums, err := gateway.Sums(f.Context(), g.Admin)
		noError(f, err)
		if got, want := int(sums[`ackproxy_dlq_letters_total{payload="full"}`]), (f.N+1)*count; got != want {
			f.Errorf("%s: got %d dead letters, want %d", form, got, want)
		}
	}
}

// measureSeconds has a consumer behind each proxy, which rejects 1% of the records.
func (f *formsBench) measureSeconds(recordsPerSecond int) {
	var consumed atomic.Int64
	for form, g := range f.proxies {
		consumer, err := kgo.NewClient(kgo.SeedBrokers(g.Bootstrap()), kgo.ConsumeTopics(f.topic),
			kgo.ShareGroup(f.groupOf(form)), kgo.FetchMaxWait(500*time.Millisecond)) // Java's default
		noError(f, err)
		f.Cleanup(consumer.Close)
		go consumeWithRareRejects(f.Context(), consumer, &consumed)
	}

	produced := 1
	awaitConsumers := func() {
		testkit.Eventually(f, "all records", func() bool { return consumed.Load() == int64(produced*len(f.proxies)) })
	}
	f.produce(1)
	awaitConsumers()
	time.Sleep(3 * time.Second) // the work on that record ends

	startedAt := time.Now()
	f.measure(func() {
		if recordsPerSecond == 0 {
			time.Sleep(time.Second)
		}
		for range recordsPerSecond {
			time.Sleep(time.Until(startedAt.Add(time.Duration(produced) * time.Second / time.Duration(recordsPerSecond))))
			f.producer.Produce(f.Context(), kgo.SliceRecord(make([]byte, 200)), nil)
			produced++
		}
	})
	awaitConsumers()
}

func consumeWithRareRejects(ctx context.Context, consumer *kgo.Client, consumed *atomic.Int64) {
	for ctx.Err() == nil {
		for record := range consumer.PollFetches(ctx).RecordsAll() {
			if record.Offset%100 == 0 {
				record.Ack(kgo.AckReject)
			}
			consumed.Add(1)
		}
	}
}
