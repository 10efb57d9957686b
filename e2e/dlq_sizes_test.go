package e2e

import (
	"bytes"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/e2e/deadletter"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
)

// TestDeadLetterSizes has records and batches as producers may choose them, on a broker that takes requests up to 10 MiB.
func TestDeadLetterSizes(t *testing.T) {
	shape := oneBroker
	shape.Properties = "socket.request.max.bytes=10485760\ngroup.share.max.record.lock.duration.ms=300000"
	c := sharedCluster(t, shape)
	const large, roomy = 12_000_000, "max.message.bytes=50000000"
	// A letter that is under way when its time ends is also spooled, and so arrives twice. That time is at most a quarter of
	// the lock. On a busy machine, these letters take many seconds with the race detector.
	const budget, longLock = 150 * time.Second, "share.record.lock.duration.ms=300000"
	dlqCases(t, c, map[string]func(*dlqFixture){
		"above-the-request-limit": func(f *dlqFixture) {
			f.budget = budget
			f.start("", roomy)
			// The first fits with gzip, the second only with zstd, and the third as it is.
			values := [][]byte{make([]byte, large), testkit.RepeatedNoise(large, 40_000), make([]byte, 2<<20), []byte("small")}
			codecs := []kgo.CompressionCodecType{kgo.CodecGzip, kgo.CodecZstd, kgo.CodecNone, kgo.CodecNone}
			producer := f.producer(kgo.ProducerBatchCompression(kgo.ZstdCompression()))
			for _, value := range values {
				f.must(producer.ProduceSync(f.ctx, &kgo.Record{Value: value}).FirstErr())
			}
			f.settle(f.join("g", longLock), 4, policy.Reject)
			letters := f.read(f.dlq, 4)
			f.redrive("", 0)
			for _, r := range append(letters, f.read(f.topic, 8)[4:]...) {
				i := slices.IndexFunc(values, func(value []byte) bool { return bytes.Equal(value, r.Value) })
				if i < 0 || r.Attrs.CompressionType() != uint8(codecs[i]) {
					f.Errorf("%s: record %d has %d bytes and the codec %d", r.Topic, i, len(r.Value), r.Attrs.CompressionType())
				}
			}
		},
		"above-max-letters": func(f *dlqFixture) {
			const n = 12_000
			f.budget = budget
			f.start("")
			producer := f.producer(kgo.ManualFlushing())
			for range n {
				producer.Produce(f.ctx, kgo.StringRecord("v"), nil)
			}
			f.must(producer.Flush(f.ctx))
			f.settle(f.join("g", longLock), n, policy.Reject)
			for i, l := range f.read(f.dlq, n) {
				if offset, _ := deadletter.Header(l, "__dlq.errors.offset"); offset != strconv.Itoa(i) {
					f.Fatalf("dead letter %d is for offset %s", i, offset)
				}
			}
		},
	})
}
