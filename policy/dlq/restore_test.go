package dlq

import (
	"bytes"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

func TestSpooledDeadLettersGetTheirPayloadBack(t *testing.T) {
	t.Parallel()
	for _, sourceReturns := range []bool{true, false} {
		r := newRig(t)
		source := r.fill(5, kgo.NoCompression())
		r.kept[2] = policy.Record{Offset: 2, Key: source[2].Key, Value: source[2].Value}
		fetchFault := r.cluster.Fault(kfake.Fault{
			Keys:  []kmsg.Key{kmsg.Fetch},
			Topic: "orders",
			Err:   kerr.KafkaStorageError,
			Count: -1,
		})

		produceFault := r.cluster.Fault(kfake.Fault{
			Keys:  []kmsg.Key{kmsg.Produce},
			Err:   kerr.TopicAuthorizationFailed,
			Count: -1,
		})

		r.start(map[string]any{"source": r.address()})
		if got := results(
			r.decide(r.request(policy.DefaultDeliveryLimit, reject(1, 4)))); got != "4 spooled, 3 without payload" {
			t.Fatalf("got %q during the outage, want 4 spooled, 3 without payload", got)
		}

		r.policy.settleTimeout = testkit.Patience
		r.policy.Close() // so that no attempt spans the end of the outage
		produceFault.Remove()
		wantComplete := int64(1)
		if sourceReturns {
			fetchFault.Remove()
			if err := r.cluster.DeleteRecords("orders", 1, 2); err != nil { // that must cost the others nothing
				t.Fatal(err)
			}
			wantComplete = 3
		}

		var reported, reportedComplete atomic.Int64
		r.report = func(report policy.DeadLetterReport) {
			if report.Payload == string(letter.Full) {
				reportedComplete.Add(report.Last - report.First + 1)
			}
			reported.Add(report.Last - report.First + 1)
		}

		if !sourceReturns {
			r.maxRestoreTime = time.Millisecond
		}
		r.start(nil)

		testkit.Eventually(t, "a report of each dead letter", func() bool { return reported.Load() == 4 })
		var complete int64
		for i, deadLetter := range r.letters("dlq.orders", 4) {
			if bytes.Equal(deadLetter.Key, source[i+1].Key) && bytes.Equal(deadLetter.Value, source[i+1].Value) {
				complete++
			}
		}

		if complete != wantComplete || reportedComplete.Load() != wantComplete {
			t.Errorf("got %d complete dead letters in order, and %d reported, want %d",
				complete, reportedComplete.Load(), wantComplete)
		}
	}
}

// A topic that the routing does not choose may have other readers.
func TestPayloadIsRestoredOnlyForItsDestination(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.fill(1, kgo.NoCompression())
	r.start(map[string]any{"source": r.address()})
	client, err := kgo.NewClient(kgo.SeedBrokers(r.cluster.ListenAddrs()...))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	restorer := payloadRestorer{policy: r.policy, client: client}
	spooled := letter.Letter{Group: "g1", Topic: "orders", TopicID: r.topic, Partition: 1, Time: r.now()}

	type destination struct{ cluster, topic string }
	for to, want := range map[destination]bool{
		{"", "dlq.orders"}:     true,
		{"", "dlq.public"}:     false,
		{"east", "dlq.orders"}: false,
	} {
		record := letter.Record{Cluster: to.cluster, Topic: to.topic, Headers: spooled.Headers(letter.KIP1191)}
		restored, err := restorer.Restore(t.Context(), &record)
		if err != nil || (restored != nil) != want {
			t.Errorf("%+v: got %+v, %v; want a restored dead letter: %v", to, restored, err, want)
		}
	}
}
