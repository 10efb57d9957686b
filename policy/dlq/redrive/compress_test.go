package redrive

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

func TestCompressesOnlyWhatWouldNotFit(t *testing.T) {
	t.Parallel()
	const limit = 120_000
	values := [][]byte{make([]byte, 300), make([]byte, 400_000), make([]byte, 100_000),
		testkit.RepeatedNoise(400_000, 40_000),
		testkit.RepeatedNoise(400_000, 400_000), make([]byte, limit-100), make([]byte, 300)}
	want := []kgo.CompressionCodecType{kgo.CodecNone, kgo.CodecGzip, kgo.CodecNone, kgo.CodecZstd, kgo.CodecGzip,
		kgo.CodecNone}

	for _, limitKnown := range []bool{true, false} {
		cluster, opts, cl := broker(t, "dlq.orders")
		if err := cluster.CreateTopic("orders", 1,
			map[string]string{"max.message.bytes": strconv.Itoa(limit)}); err != nil {
			t.Fatal(err)
		}

		if !limitKnown {
			cluster.Fault(kfake.Fault{
				Keys:  []kmsg.Key{kmsg.DescribeConfigs},
				Err:   kerr.TopicAuthorizationFailed,
				Count: -1,
			})
		}

		for i, value := range values {
			put(t, cl, dead(3*i, func(l *letter.Letter) { l.Source.Value = value }))
		}

		r, err := Run(t.Context(), Options{Client: opts, Topic: "dlq.orders", BatchRecords: 10})
		if err != nil || r.Skipped.Refused != 1 || !strings.Contains(fmt.Sprint(r.Warnings), "only with zstd") {
			t.Fatalf("limit known %v: got %+v, %v; want 1 refused and a warning about zstd", limitKnown, r, err)
		}

		var got []kgo.CompressionCodecType
		for i, record := range all(t, opts, "orders") {
			got = append(got, kgo.CompressionCodecType(record.Attrs.CompressionType()))
			if limitKnown && i == 0 && record.Offset != 0 {
				t.Error("the first record is not at offset 0, so a transaction was aborted")
			}
		}

		if !slices.Equal(got, want) {
			t.Errorf("limit known %v: codecs %v, want %v", limitKnown, got, want)
		}
	}
}
