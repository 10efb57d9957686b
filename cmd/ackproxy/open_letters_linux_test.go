package main

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
	"github.com/ackproxy/ackproxy/policy/dlq/redrive"
)

// BenchmarkOpenDeadLetters has payloads of 1 KiB. Run it with -benchtime 1x.
func BenchmarkOpenDeadLetters(b *testing.B) {
	for _, size := range []struct{ letters, otherEntries int }{{100_000, 0}, {1_000_000, 0}, {100_000, 2_200_000}} {
		b.Run(fmt.Sprintf("letters=%d/other-history=%d", size.letters, size.otherEntries), func(b *testing.B) {
			address := brokerWithOpenLetters(b, size.letters, size.otherEntries)
			b.Run("inspect", func(b *testing.B) { measureInspect(b, address, size.letters) })
			b.Run("live", func(b *testing.B) { measureLive(b, address, size.letters) })
		})
	}
}

func brokerWithOpenLetters(b *testing.B, letters, otherEntries int) string {
	address := testkit.Broker(b, kfake.SeedTopics(1, "orders", "dlq.orders", redrive.HistoryTopic)).ListenAddrs()[0]
	client, err := kgo.NewClient(kgo.SeedBrokers(address))
	if err != nil {
		b.Fatal(err)
	}
	defer client.Close()

	value := bytes.Repeat([]byte("payload "), 128)
	for i := range letters {
		l := letter.Letter{
			Group: "billing", Topic: "orders", TopicID: codec.UUID{1}, Offset: int64(i), Reason: letter.ClientReject,
			Payload: letter.Full, Time: time.Now(), Source: &policy.Record{Value: value},
		}
		record := &kgo.Record{Topic: "dlq.orders", Value: value}
		for _, h := range l.Headers(letter.KIP1191) {
			record.Headers = append(record.Headers, kgo.RecordHeader(h))
		}
		client.Produce(b.Context(), record, nil)
	}
	for i := range otherEntries {
		key := fmt.Appendf(nil, "v1 returned other %s 0 %d 1 other ", codec.UUID{2}, i)
		client.Produce(b.Context(), &kgo.Record{Topic: redrive.HistoryTopic, Key: key, Value: []byte("1")}, nil)
	}

	if err := client.Flush(b.Context()); err != nil {
		b.Fatal(err)
	}
	return address
}

var peakMemoryLine = regexp.MustCompile(`VmHWM:\s*(\d+)`)

// peakMiB reads /proc, because the peak in a child's rusage begins at the size of its parent.
func peakMiB(cmd *exec.Cmd) float64 {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", cmd.Process.Pid))
	match := peakMemoryLine.FindSubmatch(status)
	if match == nil {
		return 0
	}
	kib, _ := strconv.ParseFloat(string(match[1]), 64)
	return kib / 1024
}

func cpuMillis(cmd *exec.Cmd) float64 {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", cmd.Process.Pid))
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')'):]))
	user, _ := strconv.ParseFloat(fields[12], 64)
	system, _ := strconv.ParseFloat(fields[13], 64)
	return 10 * (user + system)
}

func measureInspect(b *testing.B, address string, letters int) {
	cmd := clitest.Command(b, "dlq", "inspect", "-o", "json", "--bootstrap", address)
	var out bytes.Buffer
	cmd.Stdout = &out
	if err := cmd.Start(); err != nil {
		b.Fatal(err)
	}

	var peak float64
	for now := peakMiB(cmd); now > 0; now = peakMiB(cmd) {
		peak = now
		time.Sleep(10 * time.Millisecond)
	}
	if err := cmd.Wait(); err != nil || !strings.Contains(out.String(), fmt.Sprintf(`"open":%d,`, letters)) {
		b.Fatal(err, out.String())
	}
	b.ReportMetric(peak, "peak-MiB")
	b.ReportMetric(float64((cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Milliseconds()), "cpu-ms")
}

func measureLive(b *testing.B, address string, letters int) {
	admin := testkit.UnusedAddress(b)
	cmd := clitest.Command(b, "live", "--upstream", address, "--admin", admin)
	if err := cmd.Start(); err != nil {
		b.Fatal(err)
	}
	defer func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}()

	want := fmt.Sprintf(`ackproxy_fleet_open_dead_letters{group="billing",topic="orders"} %g`, float64(letters))
	testkit.Within(b, 5*time.Minute, "the count", func() bool {
		time.Sleep(500 * time.Millisecond)
		response, err := http.Get("http://" + admin + "/metrics")
		if err != nil {
			return false
		}
		defer response.Body.Close()
		text, _ := io.ReadAll(response.Body)
		return strings.Contains(string(text), want)
	})

	counted := cpuMillis(cmd)
	time.Sleep(30 * time.Second)
	b.ReportMetric(counted, "cpu-ms")
	b.ReportMetric(cpuMillis(cmd)-counted, "idle-cpu-ms/30s")
	b.ReportMetric(peakMiB(cmd), "peak-MiB")
}
