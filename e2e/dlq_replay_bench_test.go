package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	redriver "github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// fetchCounter counts the Fetch requests of Kafka clients.
type fetchCounter struct{ atomic.Int64 }

func (c *fetchCounter) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	if key == int16(kmsg.Fetch) {
		c.Add(1)
	}
}

// BenchmarkRedriveScattered replays 100,000 random offsets of 2,000,000 records of 100 bytes. It counts the fetches of a
// replay in this process, including the fetches from the history, and measures the memory of a replay by the binary.
func BenchmarkRedriveScattered(b *testing.B) {
	const records, listed = 2_000_000, 100_000
	check := func(err error) {
		b.Helper()
		if err != nil {
			b.Fatal(err)
		}
	}
	program, err := gateway.Program()
	check(err)
	c, err := kafka.Boot(b.Context(), kafka.Options{Version: kafka.Versions[0], Nodes: 1, Patience: 3 * time.Minute})
	check(err)
	defer c.Close()
	id, err := c.CreateTopic(b.Context(), "orders", partitions)
	check(err)

	connection := []kgo.Opt{kgo.SeedBrokers(c.Bootstrap())}
	producer, err := kgo.NewClient(append(connection, kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.DefaultProduceTopic("orders"), kgo.ProducerBatchMaxBytes(64<<10))...)
	check(err)
	defer producer.Close()
	produced := kgo.AbortingFirstErrPromise(producer)
	for i := range records {
		record := randomRecord(100)
		record.Partition = int32(i % partitions)
		producer.Produce(b.Context(), record, produced.Promise())
	}
	check(produced.Err())

	o := redriver.Options{Reread: "orders", BatchRecords: redriver.MaxBatchRecords}
	var list bytes.Buffer
	for _, i := range rand.Perm(records)[:listed] {
		offset := int64(i / partitions)
		line := redriver.Range{
			Topic: "orders", TopicID: codec.UUID(id).String(), Partition: int32(i % partitions), First: offset, Last: offset,
			Group: "billing", Cause: "rejected", Time: time.Now().UTC(), Member: "AAAAAAAAAAAAAAAAAAAAAA", ClientID: "billing-1",
		}
		o.Records = append(o.Records, line)
		check(json.NewEncoder(&list).Encode(line))
	}

	for i := 0; b.Loop(); i++ {
		var fetches fetchCounter
		o.Client = append(connection, kgo.WithHooks(&fetches))
		o.Afresh = fmt.Sprint("fetches-", i)
		result, err := redriver.Run(b.Context(), o)
		check(err)

		cmd := exec.CommandContext(b.Context(), program, "dlq", "redrive", "--bootstrap", c.Bootstrap(), "--records", "-",
			"--reread", "orders", "--batch-records", "1000", "--afresh", fmt.Sprint("memory-", i))
		cmd.Stdin = bytes.NewReader(list.Bytes())
		out, peak, err := runWithPeak(cmd)
		if err != nil || result.Redriven != listed || !strings.Contains(out, fmt.Sprintf("Replayed %d ", listed)) {
			b.Fatalf("got %+v, %v and %.2000s; want %d replayed by each run", result, err, out, listed)
		}
		b.ReportMetric(float64(fetches.Load()), "fetches")
		b.ReportMetric(peak/1024, "peak-MiB")
	}
}
