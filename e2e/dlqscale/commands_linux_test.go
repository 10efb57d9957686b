package dlqscale

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
)

// commands run in this order on the same topics, so those that change the topics come last.
var commands = []struct {
	name, args string
	want       string // in the output
	rounds     int    // more than 1 only if the command changes nothing
}{
	{name: "inspect", args: "inspect", want: " = 100 open + ", rounds: 5},
	{name: "inspect-json", args: "inspect -o json", want: `"open":100,`, rounds: 5},
	{name: "redrive", args: "redrive", want: "Replayed 100 ", rounds: 1},
	{name: "idle-redrive", args: "redrive", want: "Replayed 0 ", rounds: 1},
	{name: "purge", args: "purge --yes", want: "Deleted ", rounds: 1},
}

// BenchmarkCommands needs -benchtime 1x.
func BenchmarkCommands(b *testing.B) {
	program, err := gateway.Program()
	if err != nil {
		b.Fatal(err)
	}

	for _, letters := range []int{100_000, 1_000_000} {
		b.Run(fmt.Sprint("letters=", letters), func(b *testing.B) {
			// Each size has a broker of its own, because a cluster has one history.
			cluster, err := kafka.Boot(b.Context(), kafka.Options{Version: kafka.Versions[0], Nodes: 1, Patience: time.Minute})
			if err != nil {
				b.Fatal(err)
			}
			defer cluster.Close()

			writeDeadLetters(b, cluster, letters, randomValue)
			replayAllButOpen(b, program, cluster, letters)
			measureCommands(b, program, cluster)
		})
	}
}

// measureCommands lets the bare reader and a command take turns, so that both meet the same load on the machine.
func measureCommands(b *testing.B, program string, cluster *kafka.Cluster) {
	for _, command := range commands {
		b.Run(command.name, func(b *testing.B) {
			var bare, own []usage
			for range command.rounds {
				bare = append(bare, measure(b, bareReader(b, cluster), bareReaderDone))
				own = append(own, measure(b, dlqCommand(b, program, cluster, strings.Fields(command.args)...), command.want))
			}

			got, baseline := medianByCPU(own), medianByCPU(bare)
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(got.elapsed.Seconds(), "s")
			b.ReportMetric(got.cpu.Seconds(), "CPU-s")
			b.ReportMetric(got.peakKiB/1024, "peak-MiB")
			b.ReportMetric(got.bytesRead/1e6, "read-MB")
			b.ReportMetric(baseline.cpu.Seconds(), "bare-CPU-s")
			b.ReportMetric(got.cpu.Seconds()/baseline.cpu.Seconds(), "CPU/bare")
		})
	}
}

func dlqCommand(b *testing.B, program string, cluster *kafka.Cluster, args ...string) *exec.Cmd {
	args = append([]string{"dlq"}, args...)
	return exec.CommandContext(b.Context(), program,
		append(args, "--bootstrap-server", cluster.Bootstrap(), "--topic", dlqTopic)...)
}
