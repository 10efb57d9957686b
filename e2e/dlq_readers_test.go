package e2e

import (
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/deadletter"
	"github.com/ackproxy/ackproxy/e2e/gateway"
	"github.com/ackproxy/ackproxy/e2e/kafka"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

// plainReaders installs KafkaJS and kafka-python without further codecs, and returns their commands.
func plainReaders(t *testing.T) map[string][]string {
	t.Helper()
	const kafkaJS = "kafkajs@2.2.4"
	modules, err := kafka.Cached(kafkaJS, func(dir string) error {
		return kafka.Run(t.Context(), "npm", "install", "--silent", "--no-audit", "--no-fund", "--ignore-scripts", "--prefix", dir, kafkaJS)
	})
	requirements, pathErr := filepath.Abs("testdata/readers/requirements.txt")
	venv, venvErr := kafka.Venv(t.Context(), requirements)
	if err := errors.Join(err, pathErr, venvErr); err != nil {
		t.Fatal(err)
	}
	return map[string][]string{
		"KafkaJS":      {"env", "NODE_PATH=" + filepath.Join(modules, "node_modules"), "node", "testdata/readers/reader.test.cjs"},
		"kafka-python": {filepath.Join(venv, "bin", "python"), "testdata/readers/test_reader.py"},
	}
}

// TestPlainReaders: clients without snappy and zstd read the dead letters, and the source topic after a redrive.
func TestPlainReaders(t *testing.T) {
	c := sharedCluster(t, oneBroker)
	readers := plainReaders(t)
	ctx := within(t, 3*time.Minute)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	source, letters, control := t.Name(), "dlq."+t.Name(), t.Name()+"-control"
	for _, name := range []string{source, letters, control} {
		must(deadletter.Topic(ctx, c.Client(), name, 1, map[string]string{"max.message.bytes": "200000"}))
	}
	produce := func(topic string, size int, codec kgo.CompressionCodec) {
		producer, err := c.NewClient(kgo.ProducerBatchCompression(codec))
		must(err)
		defer producer.Close()
		must(producer.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: testkit.RepeatedNoise(size, 20)}).FirstErr())
	}
	produce(source, 300, kgo.NoCompression())
	produce(source, 100_000, kgo.NoCompression())
	produce(source, 199_920, kgo.NoCompression()) // it fits only without our headers
	produce(source, 500_000, kgo.GzipCompression())
	produce(control, 300, kgo.SnappyCompression())
	sizes := []string{"300", "100000", "199920", "500000"}

	through := proxy(t, c, gateway.Options{Args: deadLetters(t, c, "", map[string]any{"budget": "20s"})})
	_, err := deadletter.Consumer{Bootstrap: through.Bootstrap(), Group: group(t, c, "g", nil), Topic: source}.Settle(ctx, len(sizes))
	must(err)
	command, _ := redrive(t, c, letters)
	must(command.Wait(ctx))
	produce(source, 1, kgo.NoCompression()) // readers must get past the copies

	for name, reader := range readers {
		read := func(topic string, count int) (sizes []string, complaints string) {
			var stderr strings.Builder
			cmd := exec.CommandContext(ctx, reader[0], append(reader[1:], c.Bootstrap(), topic, strconv.Itoa(count))...)
			cmd.Stderr = &stderr
			out, err := cmd.Output()
			return slices.Sorted(strings.FieldsSeq(string(out))), fmt.Sprint(err, stderr.String())
		}
		for topic, want := range map[string][]string{letters: sizes, source: slices.Concat(sizes, sizes, []string{"1"})} {
			slices.Sort(want)
			if got, complaints := read(topic, len(want)); !slices.Equal(got, want) {
				t.Errorf("%s read %v from %s, want %v: %s", name, got, topic, want, complaints)
			}
		}
		if got, complaints := read(control, 1); len(got) > 0 || !strings.Contains(strings.ToLower(complaints), "snappy") {
			t.Errorf("%s does not fail at snappy, so the test shows nothing: %v, %s", name, got, complaints)
		}
	}
}
