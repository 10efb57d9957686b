package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// BenchmarkRedrive measures the program as it returns dead letters with distinct keys and values of 100 bytes.
func BenchmarkRedrive(b *testing.B) {
	program, err := gateway.Program()
	if err != nil {
		b.Fatal(err)
	}
	c, err := kafka.Boot(b.Context(), kafka.Options{Version: kafka.Versions[0], Nodes: 1, Patience: time.Minute})
	if err != nil {
		b.Fatal(err)
	}
	defer c.Close()
	for _, one := range []struct {
		letters int
		cleanup string
		batch   int
	}{{100_000, "delete", 1}, {100_000, "delete", 10}, {100_000, "delete", 1000}, {1_000_000, "delete", 1000}, {1_000_000, "compact", 1000}} {
		name := fmt.Sprint(one.cleanup, "-", one.letters, "-batch-", one.batch)
		b.Run(name, func(b *testing.B) {
			for i := 0; b.Loop(); i++ {
				b.StopTimer()
				topic := fmt.Sprint(name, "-", i)
				writeLetters(b, c, topic, one.cleanup, one.letters)
				b.StartTimer()
				cmd := exec.CommandContext(b.Context(), program, "dlq", "redrive", "--bootstrap", c.Bootstrap(), "--topic", "dlq."+topic, "--batch-records", fmt.Sprint(one.batch))
				out, peak, err := runWithPeak(cmd)
				if err != nil || !strings.Contains(out, fmt.Sprintf("Replayed %d ", one.letters)) {
					b.Fatalf("%v\n%.2000s", err, out)
				}
				b.ReportMetric(peak/1024, "peak-MiB")
				b.ReportMetric((cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds(), "CPU-s")
			}
		})
	}
}

// runWithPeak returns the output of a command, and its highest resident memory in KiB. That of getrusage would include
// the memory of this process.
func runWithPeak(cmd *exec.Cmd) (output string, peak float64, err error) {
	var out strings.Builder
	if cmd.Stdout, cmd.Stderr = &out, &out; cmd.Start() != nil {
		return "", 0, fmt.Errorf("cannot start %s", cmd.Path)
	}
	for range time.Tick(10 * time.Millisecond) {
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", cmd.Process.Pid))
		_, rest, _ := strings.Cut(string(status), "VmHWM:")
		if _, err := fmt.Sscan(rest, &peak); err != nil { // it has ended
			break
		}
	}
	err = cmd.Wait()
	return out.String(), peak, err
}

// writeLetters writes n records to a new topic, and a dead letter for each.
func writeLetters(b *testing.B, c *kafka.Cluster, topic, cleanup string, n int) {
	source, err := c.Admin().CreateTopic(b.Context(), partitions, 1, map[string]*string{"cleanup.policy": &cleanup}, topic)
	if err == nil {
		_, err = c.CreateTopic(b.Context(), "dlq."+topic, partitions)
	}
	if err != nil {
		b.Fatal(err)
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(c.Bootstrap()), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		b.Fatal(err)
	}
	defer client.Close()
	var batch []*kgo.Record
	for i := range n {
		r := randomRecord(100)
		r.Topic, r.Partition, r.Key = topic, int32(i%partitions), fmt.Append(nil, "order-", i)
		l := letter.Letter{Group: "billing", Topic: topic, TopicID: [16]byte(source.ID), Partition: r.Partition, Offset: int64(i / partitions), DeliveryCount: 1,
			Member: "AAAAAAAAAAAAAAAAAAAAAA", ClientID: "billing-1", Reason: letter.ClientReject, Message: letter.MessageRejected, API: "ShareFetch",
			Time: time.Now(), Payload: letter.Full, Source: &policy.Record{Timestamp: time.Now().UnixMilli()}}
		dead := &kgo.Record{Topic: "dlq." + topic, Partition: r.Partition, Key: r.Key, Value: r.Value}
		for _, h := range l.Headers(letter.KIP1191) {
			dead.Headers = append(dead.Headers, kgo.RecordHeader(h))
		}
		if batch = append(batch, r, dead); len(batch) >= 5000 || i == n-1 {
			if err := client.ProduceSync(b.Context(), batch...).FirstErr(); err != nil {
				b.Fatal(err)
			}
			batch = nil
		}
	}
}
