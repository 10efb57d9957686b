package dlqscale

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/exec"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

const (
	// bareReaderVariable has the brokers. It makes the test binary the bare reader, whose CPU time is then its own.
	bareReaderVariable = "E2E_BARE_READER"
	bareReaderDone     = "read to the end"
)

func TestMain(m *testing.M) {
	brokers := os.Getenv(bareReaderVariable)
	if brokers == "" {
		os.Exit(m.Run())
	}
	if err := readToEnd(context.Background(), brokers, dlqTopic, redrive.HistoryTopic); err != nil {
		log.Fatal(err)
	}
	fmt.Println(bareReaderDone)
}

func bareReader(b *testing.B, cluster *kafka.Cluster) *exec.Cmd {
	cmd := exec.CommandContext(b.Context(), os.Args[0])
	cmd.Env = append(os.Environ(), bareReaderVariable+"="+cluster.Bootstrap())
	return cmd
}

// readToEnd polls with franz-go's defaults, and does nothing with the records.
func readToEnd(ctx context.Context, brokers string, topics ...string) error {
	// A partition may end with a transaction marker.
	client, err := kgo.NewClient(kgo.SeedBrokers(brokers), kgo.ConsumeTopics(topics...), kgo.KeepControlRecords())
	if err != nil {
		return err
	}
	defer client.Close()

	ends, err := kadm.NewClient(client).ListEndOffsets(ctx, topics...)
	if err != nil {
		return err
	}

	unfinished := 0
	ends.Each(func(end kadm.ListedOffset) {
		if end.Offset > 0 {
			unfinished++
		}
	})
	for unfinished > 0 {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		fetches.EachPartition(func(p kgo.FetchTopicPartition) {
			if n := len(p.Records); n > 0 && p.Records[n-1].Offset+1 == ends[p.Topic][p.Partition].Offset {
				unfinished--
			}
		})
	}
	return nil
}
