package policytest

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
)

// OpenDeadLetters creates a dead-letter policy from a JSON configuration. state is its state directory; empty means
// none.
type OpenDeadLetters func(t *testing.T, config, state string) (policy.Policy, io.Closer, error)

// DeadLetters tests the dead-letter policy.
func DeadLetters(t *testing.T, open OpenDeadLetters) {
	t.Run("letters", func(t *testing.T) { testDeadLettersArrive(t, open) })
	t.Run("failure", func(t *testing.T) { testOnFailure(t, open) })
	t.Run("spool", func(t *testing.T) { testSpoolSurvivesRestart(t, open) })
	t.Run("mistakes", func(t *testing.T) { testDLQConfigErrors(t, open) })
}

// dlqFixture is a fake cluster with the topic orders and a topic for its dead letters.
type dlqFixture struct {
	t       *testing.T
	cluster *kfake.Cluster
	records recordsByOffset
}

// recordsByOffset holds records of partition 1 of orders, by offset.
type recordsByOffset map[int64]policy.Record

// Record returns a record of partition 1. The other partitions have none.
func (o recordsByOffset) Record(_ codec.UUID, partition int32, offset int64) (policy.Record, error) {
	if r, ok := o[offset]; ok && partition == 1 {
		return r, nil
	}
	return policy.Record{}, policy.ErrNotKept
}

func newDLQFixture(t *testing.T) *dlqFixture {
	t.Helper()
	c := testkit.Broker(t, kfake.SeedTopics(3, "orders", "dlq.orders"))
	large := strings.Repeat("0123456789abcdef", 3<<16) // larger than one chunk of the plugin protocol
	return &dlqFixture{
		t:       t,
		cluster: c,
		records: recordsByOffset{
			0: {
				Offset:    0,
				Timestamp: 1_700_000_000_000,
				Key:       []byte("k\xff"),
				Value:     []byte("v"),
				Headers:   []policy.RecordHeader{{Key: "h", Value: []byte{0}}, {Key: "n"}},
			},
			1: {Offset: 1, Timestamp: 1_700_000_000_001, Value: []byte{}},
			2: {Offset: 2, Timestamp: 7, Key: []byte{}},
			3: {Offset: 3, Timestamp: 8, Value: []byte(large)},
		},
	}
}

// failProduceRequests makes the cluster refuse dead letters until up is called.
func (f *dlqFixture) failProduceRequests() (up func()) {
	return f.cluster.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Err: kerr.NotEnoughReplicas, Count: -1}).Remove
}

// configJSON returns a JSON configuration with additional keys.
func (f *dlqFixture) configJSON(more string) string {
	at, err := json.Marshal(f.cluster.ListenAddrs())
	if err != nil {
		f.t.Fatal(err)
	}
	return fmt.Sprintf(`{"cluster": {"bootstrap": %s}, "timestamp": "original"%s}`, at, more)
}

// rejectOffsets calls p with a Reject of offsets 0 to last in partition 1. count is their delivery count.
func (f *dlqFixture) rejectOffsets(p policy.Policy, last int64, count int16) (policy.Verdict, error) {
	now := time.Now()
	r := &policy.Request{
		Conn:          &policy.Conn{ID: "c-1", Opened: now},
		CorrelationID: 7,
		Principal:     policy.Principal{Name: "User:alice"},
		GroupID:       []byte("billing"),
		MemberID:      []byte("m1"),
		ClientID:      []byte("app"),
		Carrier:       policy.ShareAcknowledge,
		SessionEpoch:  3,
		Records:       f.records,
		Received:      now,
	}

	r.Partitions = []policy.Partition{{TopicID: f.cluster.TopicInfo("orders").TopicID, Topic: "orders", Index: 1,
		Ranges: []policy.Range{{First: 0, Last: last, Type: policy.Reject}},
		Acquired: []policy.Acquisition{
			{First: 0, Last: last, DeliveryCount: count, Acquired: now, LockUntil: now.Add(4 * testkit.Patience)},
		}}}
	return p.Decide(timeoutContext(f.t), r)
}

// readDeadLetters returns n dead letters. A dead letter may be in the topic twice with the same id, if it was produced
// late and from the spool as well. It counts once.
func (f *dlqFixture) readDeadLetters(n int) (all []*kgo.Record) {
	f.t.Helper()
	cl, err := kgo.NewClient(kgo.SeedBrokers(f.cluster.ListenAddrs()...), kgo.ConsumeTopics("dlq.orders"),
		kgo.FetchMaxWait(100*time.Millisecond))
	if err != nil {
		f.t.Fatal(err)
	}
	defer cl.Close()

	ctx := timeoutContext(f.t)
	for len(all) < n {
		for _, r := range cl.PollFetches(ctx).Records() {
			if !slices.ContainsFunc(all, func(l *kgo.Record) bool { return deadLetterID(l) == deadLetterID(r) }) {
				all = append(all, r)
			}
		}
		if ctx.Err() != nil {
			f.t.Fatalf("got %d dead letters, want %d", len(all), n)
		}
	}

	return all
}

func deadLetterID(r *kgo.Record) string {
	for _, h := range r.Headers {
		if h.Key == "ackproxy.dlq.id" {
			return string(h.Value)
		}
	}
	return ""
}

// checkDeadLetters compares the dead letters with the original records, in order. The large record takes another path
// and may arrive at any time, so it is sorted to the end.
func (f *dlqFixture) checkDeadLetters(all []*kgo.Record) {
	f.t.Helper()
	slices.SortStableFunc(all, func(a, b *kgo.Record) int { return len(a.Value)>>20 - len(b.Value)>>20 })
	for i, l := range all {
		want := f.records[int64(i)]
		if l.Partition != 1 || !equalNullableBytes(l.Key, want.Key) || !equalNullableBytes(l.Value, want.Value) ||
			l.Timestamp.UnixMilli() != want.Timestamp {
			f.t.Errorf("dead letter %d: got partition %d, key %q, %d bytes of value, time %v; want the original record",
				i, l.Partition, l.Key, len(l.Value), l.Timestamp)
		}

		for j, h := range want.Headers {
			if len(l.Headers) <= j || l.Headers[j].Key != h.Key || !equalNullableBytes(l.Headers[j].Value, h.Value) {
				f.t.Errorf("dead letter %d: got headers %v, want the original headers first", i, l.Headers)
			}
		}

		for _, want := range []kgo.RecordHeader{
			{Key: "ackproxy.payload", Value: []byte("full")}, {
				Key:   "ackproxy.dlq.reason",
				Value: []byte("client_reject"),
			},
			{Key: "ackproxy.principal", Value: []byte("User:alice")}, {
				Key:   "ackproxy.audit.ref",
				Value: []byte("c-1/7"),
			},
			{Key: "__dlq.errors.offset", Value: fmt.Append(nil, i)}, {
				Key:   "__dlq.errors.group",
				Value: []byte("billing"),
			},
		} {
			if !slices.ContainsFunc(l.Headers, func(h kgo.RecordHeader) bool {
				return h.Key == want.Key && equalNullableBytes(h.Value, want.Value)
			}) {
				f.t.Errorf("letter %d has no %s of %s: %v", i, want.Key, want.Value, l.Headers)
			}
		}
	}
}

// equalNullableBytes compares two values, and distinguishes null from empty.
func equalNullableBytes(a, b []byte) bool { return string(a) == string(b) && (a == nil) == (b == nil) }

// countDeadLetters counts the dead letters of a verdict that are in the spool, or those that are not.
func countDeadLetters(v *policy.Verdict, spooled bool) (letters int64) {
	for _, l := range v.DeadLetters {
		if l.Spooled == spooled {
			letters += l.Last - l.First + 1
		}
	}
	return letters
}

func testDeadLettersArrive(t *testing.T, open OpenDeadLetters) {
	f := newDLQFixture(t)
	p, _, err := open(t, f.configJSON(`, "max_record": "8MiB", "budget": "30s"`), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	v, err := f.rejectOffsets(p, 3, 1)
	if err != nil || len(v.Edits) != 0 || countDeadLetters(&v, false) != 4 {
		t.Fatalf("got %+v, %v, want four letters in their topic, and no edit", v, err)
	}
	f.checkDeadLetters(f.readDeadLetters(4))
}

// testOnFailure tests each choice that can come first in on_failure, while no dead letter can be written.
func testOnFailure(t *testing.T, open OpenDeadLetters) {
	f := newDLQFixture(t)
	f.failProduceRequests()
	topic := codec.UUID(f.cluster.TopicInfo("orders").TopicID)
	for _, c := range []struct {
		name, choices string
		count         int16
		want          policy.Verdict
	}{
		{"release", `["release", "withhold"]`, 1, policy.Verdict{
			Edits: []policy.Edit{{TopicID: topic, Partition: 1, Last: 2, Action: policy.Change, Type: policy.Release}},
		}},
		{"release of a last delivery", `["release", "withhold"]`, 5, policy.Verdict{
			Edits: []policy.Edit{{TopicID: topic, Partition: 1, Last: 2, Action: policy.Withhold, ErrorCode: 56}},
		}},
		{"forward", `["forward"]`, 1, policy.Verdict{}},
		{"close", `["close"]`, 1, policy.Verdict{Close: policy.CloseBefore}},
	} {
		t.Run(c.name, func(t *testing.T) {
			p, closer, err := open(t, f.configJSON(`, "budget": "100ms", "on_failure": `+c.choices), "")
			if err != nil {
				t.Fatal(err)
			}

			got, err := f.rejectOffsets(p, 2, c.count)
			for i := range got.Edits {
				got.Edits[i].Reason = ""
			}

			for i := range c.want.Edits {
				c.want.Edits[i].Cause = policy.CauseNoDeadLetter
			}

			if err != nil || !slices.Equal(got.Edits, c.want.Edits) || got.Close != c.want.Close ||
				got.Cause != policy.CauseNoDeadLetter {
				t.Errorf("%+v, %v, want %+v", got, err, c.want)
			}
			if err := closer.Close(); err != nil {
				t.Error(err)
			}
		})
	}
}

// testSpoolSurvivesRestart tests that the next process with the same spool delivers the dead letters that are in it.
func testSpoolSurvivesRestart(t *testing.T, open OpenDeadLetters) {
	f := newDLQFixture(t)
	state := t.TempDir()
	up := f.failProduceRequests()

	p, closer, err := open(t, f.configJSON(`, "budget": "100ms"`), state)
	if err != nil {
		t.Fatal(err)
	}

	v, err := f.rejectOffsets(p, 2, 5)
	if err != nil || len(v.Edits) != 0 || countDeadLetters(&v, true) != 3 {
		t.Fatalf("got %+v, %v, want three letters in the spool, and no edit", v, err)
	}
	if err := closer.Close(); err != nil {
		t.Error(err)
	}

	up()
	if _, _, err = open(t, f.configJSON(""), state); err != nil {
		t.Fatal(err)
	}
	f.checkDeadLetters(f.readDeadLetters(3))
}

func testDLQConfigErrors(t *testing.T, open OpenDeadLetters) {
	const cluster = `"cluster": {"bootstrap": ["kafka:9092"]}`
	for config, want := range map[string][]string{
		``: {"cluster.bootstrap: is missing"},
		`{` + cluster + `, "topic": "{topic}", "budgte": "2s"}`: {"budgte: ",
			"topic: dead letters would go to the topic that the records come from"},
		`{` + cluster + `}`: {"on_failure: the spool needs a state directory"},
		`{` + cluster +
			`, "on_failure": ["close"], "source": {"bootstrap": ["kafka:9092"], "tls": {"ca": "/nowhere/at/all"}}}`: {"source.tls.ca: ",
			"no such file"},
	} {
		_, c, err := open(t, config, "")
		if err == nil {
			t.Errorf("the configuration %s was accepted, want an error", config)
			c.Close()
			continue
		}
		for _, w := range want {
			if !strings.Contains(errorOnOneLine(err), w) {
				t.Errorf("configuration %s: got %v\nwant it to contain %s", config, err, w)
			}
		}
	}
}
