package e2e

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/client"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/internal/inspect/source/kafkalog"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// simulatedFleet has 1,000 proxies with a source partition each. They write through the real producer and index.
type simulatedFleet struct {
	proxies  [1000]logtest.Proxy
	producer audittopic.Producer
	lines    int
	offset   int64
}

// fill adds seconds of traffic until there are so many lines. In each, a proxy has 25 fetches of 100 records.
func (f *simulatedFleet) fill(b *testing.B, lines int) {
	var text []byte
	for ; f.lines < lines; f.lines, f.offset = f.lines+50*len(f.proxies), f.offset+2500 {
		for i := range f.proxies {
			for first := f.offset; first < f.offset+2500; first += 100 {
				text = f.proxies[i].Settle(text, first, first+99, 1, "accept")
			}
			if i%100 == 99 {
				noError(b, f.producer.Send(b.Context(), text))
				text = text[:0]
			}
		}
	}
}

// BenchmarkFleet measures the readers of a topic with 50,000 lines for each simulated second.
func BenchmarkFleet(b *testing.B) {
	c, err := kafka.Boot(b.Context(), kafka.Options{Version: kafka.Versions[0], Nodes: 1, Patience: time.Minute})
	noError(b, err)
	defer c.Close()
	f := &simulatedFleet{producer: audittopic.Producer{Topics: audittopic.Topics{Name: "audit"}, Stream: "pod-0/0a1b2c3d", OnError: func(err error) { b.Log(err) },
		Options: []kgo.Opt{kgo.SeedBrokers(c.Bootstrap()), kgo.ProducerBatchMaxBytes(50 << 10)}}} // a batch is one second of one proxy
	defer f.producer.Close()
	for i := range f.proxies {
		f.proxies[i] = logtest.Proxy{Name: fmt.Sprint("pod-", i), Group: fmt.Sprint("group-", i/50), Topic: fmt.Sprint("orders-", i/50), Partition: int32(i % 50)}
	}
	noError(b, f.producer.Heartbeat(b.Context(), false))
	from := "--from=kafka://" + c.Bootstrap() + "/audit"
	b.Run("page", func(b *testing.B) { benchPage(b, f, from) })
	for _, millions := range []int{1, 10} {
		b.Run(fmt.Sprintf("explain-%dM", millions), func(b *testing.B) {
			f.fill(b, millions*1e6)
			for range 3 { // explain reads the heartbeats of ten seconds
				for i := range f.proxies {
					f.producer.Stream = f.proxies[i].Stream()
					noError(b, f.producer.Heartbeat(b.Context(), false))
				}
			}
			benchExplain(b, f, from)
		})
	}
}

// benchPage lets the page catch up with a million lines, on one core and with a viewer. It is frozen while they are
// written, so that the writer's speed does not count.
func benchPage(b *testing.B, f *simulatedFleet, from string) {
	p, admin, metric := fleetPage(b, from, "GOMAXPROCS=1")
	noError(b, p.Until(b.Context(), "the page", func(context.Context) bool { return metric("ackproxy_fleet_topic_up") == 1 }), p.Signal(syscall.SIGSTOP))
	f.fill(b, 1e6)
	noError(b, p.Signal(syscall.SIGCONT))
	viewer, err := http.Get("http://" + admin + "/live")
	noError(b, err)
	defer viewer.Body.Close()
	go io.Copy(io.Discard, viewer.Body)
	begun := time.Now()
	for p.Running() && metric(`ackproxy_fleet_records_total{result="read"}`) < 1e6 {
		time.Sleep(500 * time.Millisecond)
	}
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.PID()))
	noError(b, err)
	var peak float64
	fmt.Sscan(string(regexp.MustCompile(`VmHWM:(.*)`).FindSubmatch(status)[1]), &peak)
	b.ReportMetric(1e6/metric("process_cpu_seconds_total"), "lines/cpu-s")
	b.ReportMetric(1e6/time.Since(begun).Seconds(), "lines/s")
	b.ReportMetric(peak/1024, "peak-MiB")
}

// benchExplain reports the worst of 20 records from all over the log.
func benchExplain(b *testing.B, f *simulatedFleet, from string) {
	topic, err := kafkalog.Open("audit", f.producer.Options)
	program, err2 := gateway.Program()
	noError(b, err, err2, kafka.Need("time", "time"))
	defer topic.Close()
	var read, peak, cpu float64
	for i := range int64(20) {
		p := &f.proxies[i*51]
		record := source.Record{Topic: p.Topic, Partition: p.Partition, Offset: (f.offset - 1) * i / 19}
		_, err := topic.Find(b.Context(), record)
		// The peak memory of a direct child would include that of this process.
		out, err2 := exec.CommandContext(b.Context(), "time", "-f", "used %M %U %S", program, "explain", record.String(), from, "-o=json").CombinedOutput()
		if noError(b, err, err2); !strings.Contains(string(out), `"state":"accepted"`) || !strings.Contains(string(out), "share.acquire") {
			b.Fatalf("%s", out)
		}
		var kib, user, system float64
		fmt.Sscanf(string(out[strings.LastIndex(string(out), "used "):]), "used %f %f %f", &kib, &user, &system)
		read, peak, cpu = max(read, float64(topic.BytesRead.Swap(0))), max(peak, kib), max(cpu, user+system)
	}
	// A record without a delivery also needs the group's latest lines, and the last heartbeats of proxies that are silent.
	p := &f.proxies[0]
	found, err := topic.Find(b.Context(), source.Record{Topic: p.Topic, Partition: p.Partition, Offset: f.offset + 1})
	noError(b, err)
	noError(b, found.ConfirmSilent(b.Context()), found.Neighbours(b.Context(), []string{p.Group}, func([]byte) {}))
	b.ReportMetric(float64(topic.BytesRead.Load())/1e6, "undelivered-read-MB")
	b.ReportMetric(read/1e6, "read-MB")
	b.ReportMetric(peak/1024, "peak-MiB")
	b.ReportMetric(cpu, "cpu-s")
}

// BenchmarkFleetRequest measures the proxy's CPU time for one fetch with one acknowledgement, which make two lines.
// The variants run at the same time, so that a busy machine affects all alike.
func BenchmarkFleetRequest(b *testing.B) {
	const records = 8000
	ctx := b.Context()
	c, err := kafka.Boot(ctx, kafka.Options{Version: kafka.Versions[0], Nodes: 1, Patience: time.Minute})
	noError(b, err)
	defer c.Close()
	_, err = c.CreateTopic(ctx, "orders", 1)
	noError(b, err, c.Produce(ctx, "orders", 1, records))
	for name, o := range map[string]gateway.Options{
		"file":               {Env: []string{"ACKPROXY_AUDIT_JOURNAL_INTENTS=off", "ACKPROXY_AUDIT_DIGEST_EVERY=0s"}},
		"file+journal":       {},
		"file+journal+kafka": {Args: []string{"--audit", "kafka:audit"}},
	} {
		o.Upstream, o.Brokers, o.Dir = c.Bootstrap(), 1, dir(b)
		g, err := gateway.Start(ctx, o)
		noError(b, err, c.ShareGroup(ctx, filepath.Base(o.Dir), nil))
		m, err := client.Start(ctx, client.Spec{Kind: client.Kgo, Bootstrap: g.Bootstrap(), Topic: "orders", Group: filepath.Base(o.Dir), ID: "kgo",
			Mode: client.ImplicitSync, MaxPoll: 1, RecordLimit: true, Count: records, Log: o.Dir + "/client.log"})
		noError(b, err)
		defer func() {
			noError(b, m.Wait(ctx))
			sums, err := gateway.Sums(ctx, g.Admin)
			noError(b, err, g.Stop())
			b.ReportMetric(sums["process_cpu_seconds_total"]*1e6/(sums["ackproxy_audit_head_seq"]/2), "cpu-µs/"+name)
			b.ReportMetric(sums["process_resident_memory_bytes"]/(1<<20), "MiB/"+name)
		}()
	}
}
