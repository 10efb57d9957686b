package run

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/app/embedded"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/testkit"
)

var tenAttempts = kfake.BrokerConfigs(map[string]string{
	"group.share.delivery.count.limit":    "10",
	"group.share.record.lock.duration.ms": "15000",
})

func (r *defaultsRig) denyDLQTopic() (allow func()) {
	return r.broker.Fault(kfake.Fault{
		Keys: []kmsg.Key{kmsg.Produce}, Topic: "dlq.orders", Err: kerr.TopicAuthorizationFailed, Count: -1,
	}).Remove
}

func (r *defaultsRig) runDLQ(args ...string) string {
	r.t.Helper()
	args = append([]string{"dlq"}, args...)
	out, _ := clitest.Command(r.t, append(args, "--bootstrap-server", r.broker.ListenAddrs()[0], "--topic", "dlq.orders")...).
		CombinedOutput()
	return string(out)
}

// readValueSizes returns the sorted sizes of all records in orders.
func (r *defaultsRig) readValueSizes() (sizes []int) {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.t.Context(), clitest.Timeout)
	defer cancel()

	reader := r.client(kgo.ConsumeTopics("orders"), kgo.KeepControlRecords())
	for next := int64(0); next < r.broker.PartitionInfo("orders", 0).HighWatermark && ctx.Err() == nil; {
		for _, record := range reader.PollFetches(ctx).Records() {
			next = record.Offset + 1
			if !record.Attrs.IsControl() {
				sizes = append(sizes, len(record.Value))
			}
		}
	}
	slices.Sort(sizes)
	return sizes
}

func TestDeployAfterADeniedTopicLosesNoReject(t *testing.T) {
	inBothForms(t, func(t *testing.T, as form) {
		r := newDefaultsRig(t, kfake.SeedTopics(1, "dlq.orders"), tenAttempts)
		allow := r.denyDLQTopic()
		r.start(as, "", "state: {ephemeral: true}")
		reject := func(record *kgo.Record) { record.Ack(kgo.AckReject) }
		r.consume("billing", reject)
		r.produce(3)
		awaitMetric(r.Instance, `ackproxy_paused_groups 1`)
		awaitMetric(r.Instance, `ackproxy_dlq_offsets_total{policy="dlq",result="spooled"} 0`)

		r.stop(syscall.SIGKILL)
		allow()
		r.state = t.TempDir()
		r.start(as, "", "state: {ephemeral: true}")
		r.consume("billing", reject)
		testkit.Eventually(t, "all dead letters", func() bool { return r.countLetters() >= 3 })
	})
}

func TestDurableSpoolTakesTheRejectsOfADeniedTopic(t *testing.T) {
	inBothForms(t, func(t *testing.T, as form) {
		r := newDefaultsRig(t, kfake.SeedTopics(1, "dlq.orders"))
		r.denyDLQTopic()
		r.start(as, "", "")
		r.consume("billing", func(record *kgo.Record) { record.Ack(kgo.AckReject) })
		r.produce(3)
		awaitMetric(r.Instance, `ackproxy_dlq_offsets_total{policy="dlq",result="spooled"} 3`)
		awaitMetric(r.Instance, `ackproxy_paused_groups 0`)
	})
}

func TestPauseOutlastsTheLetterThatStillFitsTheSpool(t *testing.T) {
	inBothForms(t, func(t *testing.T, as form) {
		// The plain fake broker would answer a paused fetch with records.
		broker, err := embedded.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "orders", "dlq.orders"), tenAttempts)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(broker.Close)
		broker.SetGroupConfigs("billing", map[string]string{"share.auto.offset.reset": "earliest"})
		r := &defaultsRig{t: t, broker: broker, state: t.TempDir()}
		allow := r.denyDLQTopic()
		r.start(as, "spool: {max_bytes: 1MiB}", "")
		var mostAttempts atomic.Int32
		r.consume("billing", func(record *kgo.Record) {
			mostAttempts.Store(max(mostAttempts.Load(), record.DeliveryCount()))
			record.Ack(kgo.AckReject)
		})

		producer := r.client(kgo.DefaultProduceTopic("orders"), kgo.ManualFlushing())
		for batch := 1; batch <= 2; batch++ {
			for range 8 {
				producer.Produce(t.Context(), kgo.SliceRecord(make([]byte, 100<<10)), nil)
			}
			if err := producer.Flush(t.Context()); err != nil {
				t.Fatal(err)
			}
			awaitMetric(r.Instance, `ackproxy_dlq_offsets_total{policy="dlq",result="spooled"} `+strconv.Itoa(7+batch))
		}
		awaitMetric(r.Instance, `ackproxy_dlq_unplaced{policy="dlq"} 0`)
		awaitMetric(r.Instance, `ackproxy_paused_groups 1`)

		time.Sleep(12 * time.Second) // long enough for several probes of the spool
		if got := mostAttempts.Load(); got > 2 {
			t.Errorf("a record has used %d attempts, want at most one more than the first", got)
		}

		allow()
		awaitMetric(r.Instance, `ackproxy_paused_groups 0`)
		testkit.Eventually(t, "all dead letters", func() bool { return r.countLetters() >= 16 })
	})
}

func TestPayloadFollowsItsLetterAndIsReplayedOnce(t *testing.T) {
	inBothForms(t, func(t *testing.T, as form) {
		r := newDefaultsRig(t, kfake.SeedTopics(1, "dlq.orders"))
		r.start(as, "max_record: 64KiB", "")
		rejectOne(t, r.Address, 100<<10)
		rejectOne(t, r.Address, 1)
		awaitMetric(r.Instance, `ackproxy_dlq_spool_spares{policy="dlq"} 1`)
		if got := r.countLetters(); got != 2 {
			t.Errorf("got %d dead letters, want the small one beside the one without payload", got)
		}

		r.stop(syscall.SIGTERM)
		r.start(as, "", "")
		testkit.Eventually(t, "the whole dead letter", func() bool { return r.countLetters() == 3 })
		awaitMetric(r.Instance, `ackproxy_dlq_spool_spares{policy="dlq"} 0`)
		if out := r.runDLQ("inspect", "-o", "json"); strings.Contains(out, "unavailable") {
			t.Errorf("got a row without payload, want the whole dead letter in its place:\n%s", out)
		}

		out := r.runDLQ("redrive") + r.runDLQ("redrive")
		if sizes := r.readValueSizes(); !slices.Equal(sizes, []int{1, 1, 100 << 10, 100 << 10}) {
			t.Errorf("got records of %v bytes, want each original, and one copy of each:\n%s", sizes, out)
		}
	})
}
