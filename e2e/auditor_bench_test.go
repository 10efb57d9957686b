package e2e

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// BenchmarkAuditor measures verify and export on the signed log of 1,000 proxies, in a file and in a topic. The digests of
// all proxies are due at the same moments, which needs the most memory.
func BenchmarkAuditor(b *testing.B) {
	c, err := kafka.Boot(b.Context(), kafka.Options{Version: kafka.Versions[0], Nodes: 1, Patience: time.Minute})
	noError(b, err, kafka.Need("time", "time"))
	defer c.Close()
	d := b.TempDir()
	key := signingKeys(b, d)
	producer := audittopic.Producer{Topics: audittopic.Topics{Name: "audit"}, Stream: "pod-0/0a1b2c3d", OnError: func(err error) { b.Log(err) },
		Options: []kgo.Opt{kgo.SeedBrokers(c.Bootstrap()), kgo.ProducerBatchMaxBytes(50 << 10)}} // a batch is one second of one proxy
	defer producer.Close()
	runs := make([]logtest.Run, 1000)
	for i := range runs {
		runs[i] = logtest.Run{Key: key, Proxy: logtest.Proxy{Name: fmt.Sprint("pod-", i), Group: fmt.Sprint("group-", i/50), Topic: fmt.Sprint("orders-", i/50), Partition: int32(i % 50)}}
		runs[i].Start("kafka:audit", nil)
	}
	file, err := os.Create(filepath.Join(d, "audit.jsonl.zst"))
	noError(b, err)
	defer file.Close()

	for _, millions := range []int{1, 10} {
		compressor, err := zstd.NewWriter(file, zstd.WithEncoderLevel(zstd.SpeedFastest))
		noError(b, err)
		var text []byte
		for int(runs[0].Seq())*len(runs) < millions*1e6 {
			for i := range runs {
				runs[i].Work(25)
				text = append(text, runs[i].Lines...)
				runs[i].Lines = runs[i].Lines[:0]
				if i%100 == 99 {
					_, err := compressor.Write(text)
					noError(b, err, producer.Send(b.Context(), text))
					text = text[:0]
				}
			}
		}
		noError(b, compressor.Close())
		lines := int(runs[0].Seq()) * len(runs)
		for _, source := range [][2]string{{"file", file.Name()}, {"topic", "--from=kafka://" + c.Bootstrap() + "/audit"}} {
			b.Run(fmt.Sprintf("verify-%s-%dM", source[0], millions), func(b *testing.B) {
				var out bytes.Buffer
				measureCommand(b, lines, &out, "audit", "verify", source[1], "--key", filepath.Join(d, "audit.pub"))
				if !strings.Contains(out.String(), fmt.Sprintf(" of %d lines are verified", lines)) {
					b.Fatal(out.String())
				}
			})
			b.Run(fmt.Sprintf("export-%s-%dM", source[0], millions), func(b *testing.B) {
				var out lineCounter
				if measureCommand(b, lines, &out, "audit", "export", source[1]); int(out) != lines {
					b.Fatalf("%d of %d lines", out, lines)
				}
			})
		}
	}
}

type lineCounter int

func (c *lineCounter) Write(p []byte) (int, error) {
	*c += lineCounter(bytes.Count(p, []byte("\n")))
	return len(p), nil
}

// measureCommand runs ackproxy once. The peak memory of a direct child would include that of this process.
func measureCommand(b *testing.B, lines int, out io.Writer, args ...string) {
	program, err := gateway.PlainProgram()
	noError(b, err)
	var said strings.Builder
	cmd := exec.CommandContext(b.Context(), "time", append([]string{"-f", "used %M %U %S", program}, args...)...)
	cmd.Stdout = out
	cmd.Stderr = &said
	if err := cmd.Run(); err != nil {
		b.Fatal(err, said.String(), out)
	}
	var kib, user, system float64
	_, err = fmt.Sscanf(said.String()[strings.LastIndex(said.String(), "used "):], "used %f %f %f", &kib, &user, &system)
	noError(b, err)
	b.ReportMetric(user+system, "cpu-s")
	b.ReportMetric((user+system)*1e6/float64(lines), "cpu-µs/line")
	b.ReportMetric(kib/1024, "peak-MiB")
}
