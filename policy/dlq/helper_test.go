package dlq

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
)

// rig is a policy with a fake cluster.
type rig struct {
	report func(policy.DeadLetterReport) // may be nil

	t       testing.TB
	cluster *kfake.Cluster
	policy  *Policy
	state   string
	config  map[string]any
	notices noticeLog
	log     noticeLog // the same messages as JSON
	kept    records
	topic   codec.UUID
	limit   time.Duration // time limit for a decision
	read    []kgo.Opt     // options for reading dead letters, such as a login
	ahead   atomic.Int64  // how far the policy's clock is ahead, in nanoseconds

	probeTimeout   time.Duration // 0: the default
	maxRestoreTime time.Duration // 0: the default
	owedTableSize  int           // 0: the default
	isEphemeral    bool
}

// noticeLog collects the notices of the policy.
type noticeLog struct {
	mu  sync.Mutex
	all []string
}

func (n *noticeLog) add(s string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.all = append(n.all, s)
}

func (n *noticeLog) Write(line []byte) (int, error) {
	n.add(string(line))
	return len(line), nil
}

func (n *noticeLog) has(part string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return strings.Contains(strings.Join(n.all, "\n"), part)
}

// records implements policy.Records, by offset.
type records map[int64]policy.Record

func (r records) Record(_ codec.UUID, _ int32, offset int64) (policy.Record, error) {
	if one, ok := r[offset]; ok {
		return one, nil
	}
	return policy.Record{}, policy.ErrNotKept
}

// patientBudget is for dead letters that must be produced.
const patientBudget = testkit.Patience / 2

// newRig starts a cluster with the topic orders and a dead-letter topic. It does not create the policy yet.
func newRig(t testing.TB, opts ...kfake.Opt) *rig {
	t.Helper()
	opts = append([]kfake.Opt{kfake.SeedTopics(3, "orders", "dlq.orders")}, opts...)
	c := testkit.Broker(t, opts...)
	r := &rig{t: t, cluster: c, state: t.TempDir(), kept: records{}, limit: testkit.Patience}
	r.topic = codec.UUID(c.TopicInfo("orders").TopicID)
	// On a busy machine, a healthy broker must still answer in time. A test of an outage sets a short budget itself.
	r.config = map[string]any{"cluster": r.address(), "budget": patientBudget.String()}
	return r
}

// newImpatientRig is for a test that waits for the end of the budget.
func newImpatientRig(t testing.TB, opts ...kfake.Opt) *rig {
	t.Helper()
	r := newRig(t, opts...)
	r.config["budget"] = "4s"
	return r
}

func (r *rig) address() map[string]any { return map[string]any{"bootstrap": r.cluster.ListenAddrs()} }

// start creates the policy, with additional keys in its configuration.
func (r *rig) start(further map[string]any) {
	r.t.Helper()
	maps.Copy(r.config, further)
	if r.config["create"] == nil { // a missing topic stands for one that does not work
		r.config["create"] = false
	}
	text, err := json.Marshal(r.config)
	if err != nil {
		r.t.Fatal(err)
	}

	r.policy, err = New(r.t.Context(), "dlq", text, Deps{
		StateDir:       r.state,
		Notify:         r.notices.add,
		Log:            new(zerolog.New(&r.log)),
		Now:            r.now,
		Deliveries:     true,
		DeadLettered:   r.report,
		probeTimeout:   r.probeTimeout,
		maxRestoreTime: r.maxRestoreTime,
		owedTableSize:  r.owedTableSize,
		Ephemeral:      r.isEphemeral,

		waitsLongForSettings: true,
	})
	if err != nil {
		r.t.Fatal(err)
	}

	r.t.Cleanup(func() { r.policy.Close() })
}

// now returns the policy's time, which a test can set ahead.
func (r *rig) now() time.Time { return time.Now().Add(time.Duration(r.ahead.Load())) }

// keep makes n records available, as if they had been delivered through the proxy.
func (r *rig) keep(n int64) {
	for o := range n {
		r.kept[o] = policy.Record{
			Offset:    o,
			Timestamp: 1_700_000_000_000 + o,
			Key:       []byte("k"),
			Value:     []byte{byte('a' + o)},
			Headers:   []policy.RecordHeader{{Key: "h", Value: []byte("orig")}},
		}
	}
}

// request returns a request for offsets of partition 1, which were delivered count times.
func (r *rig) request(count int16, ranges ...policy.Range) *policy.Request {
	p := policy.Partition{TopicID: r.topic, Topic: "orders", Index: 1, Ranges: ranges}
	if count > 0 {
		p.Acquired = []policy.Acquisition{
			{First: ranges[0].First, Last: ranges[len(ranges)-1].Last, DeliveryCount: count,
				Acquired: r.now(), LockUntil: r.now().Add(4 * patientBudget)},
		} // a quarter of the lock limits the budget
	}

	return &policy.Request{
		Conn:          &policy.Conn{ID: "c-1"},
		CorrelationID: 7,
		Principal:     policy.Principal{Name: "User:alice"},
		GroupID:       []byte("g1"),
		MemberID:      []byte("m1"),
		ClientID:      []byte("app"),
		Carrier:       policy.ShareAcknowledge,
		Partitions:    []policy.Partition{p},
		Records:       r.kept,
	}
}

// hasProduced reports whether a verdict names so many whole dead letters in their topic, and no others.
func hasProduced(v policy.Verdict, letters int64) bool {
	isOther := func(l policy.DeadLetter) bool { return l.Spooled || l.Payload != "full" }
	return countLetters(v) == letters && !slices.ContainsFunc(v.DeadLetters, isOther) && len(v.Edits) == 0
}

// hasSpooled reports whether a verdict names so many dead letters in the spool, and no others.
func hasSpooled(v policy.Verdict, letters int64) bool {
	return countLetters(v) == letters && !slices.ContainsFunc(v.DeadLetters, func(l policy.DeadLetter) bool {
		return !l.Spooled
	})
}

// results says what a verdict does, from its fields alone. The tests thus do not depend on the wording of its reason.
func results(v policy.Verdict) string {
	var produced, spooled, bare int64
	for _, l := range v.DeadLetters {
		n := l.Last - l.First + 1
		if l.Spooled {
			spooled += n
		} else {
			produced += n
		}
		if l.Payload == "unavailable" {
			bare += n
		}
	}

	var words []string
	for i, n := range []int64{produced, spooled, bare} {
		if n > 0 {
			words = append(words, fmt.Sprint(n, " ", []string{"produced", "spooled", "without payload"}[i]))
		}
	}

	for _, e := range v.Edits {
		if e.Action == policy.Withhold {
			words = append(words, "withheld")
		} else if e.Type == policy.Release {
			words = append(words, fmt.Sprint(e.Last-e.First+1, " released"))
		}
	}

	if v.Cause == policy.CauseNoDeadLetter && len(v.Edits) == 0 {
		words = append(words, "no letter")
	}
	if v.Cause == policy.CauseBreakerOpen && len(v.Edits) == 0 {
		words = append(words, "passed")
	}
	return strings.Join(words, ", ")
}

func countLetters(v policy.Verdict) (letters int64) {
	for _, l := range v.DeadLetters {
		letters += l.Last - l.First + 1
	}
	return letters
}

func reject(first, last int64) policy.Range {
	return policy.Range{First: first, Last: last, Type: policy.Reject}
}

func accept(first, last int64) policy.Range {
	return policy.Range{First: first, Last: last, Type: policy.Accept}
}

func release(first, last int64) policy.Range {
	return policy.Range{First: first, Last: last, Type: policy.Release}
}

// behindAnAccept returns a copy of a request with an Accept in partition 0 before all else. So a test fails if the code
// looks only at the first partition.
func (r *rig) behindAnAccept(q *policy.Request) *policy.Request {
	first := policy.Partition{TopicID: r.topic, Topic: "orders", Ranges: []policy.Range{accept(0, 0)}}
	longer := *q
	longer.Partitions = append([]policy.Partition{first}, q.Partitions...)
	return &longer
}

// inTwoPartitions repeats a request's acknowledgements in partition 2.
func inTwoPartitions(q *policy.Request) *policy.Request {
	q.Partitions = append(q.Partitions, q.Partitions[0])
	q.Partitions[1].Index = 2
	return q
}

func (r *rig) decide(q *policy.Request) policy.Verdict {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.t.Context(), r.limit)
	defer cancel()
	v, err := r.policy.Decide(ctx, r.behindAnAccept(q))
	if err != nil {
		r.t.Fatal(err)
	}
	return v
}

// consume reads a topic from its beginning until enough returns true. It fails the test if that does not happen.
func (r *rig) consume(topic string, enough func([]*kgo.Record) bool) []*kgo.Record {
	r.t.Helper()
	cl, err := kgo.NewClient(append(r.read, kgo.SeedBrokers(r.cluster.ListenAddrs()...), kgo.ConsumeTopics(topic),
		kgo.FetchMaxWait(100*time.Millisecond))...)
	if err != nil {
		r.t.Fatal(err)
	}
	defer cl.Close()

	ctx, cancel := context.WithTimeout(r.t.Context(), time.Minute)
	defer cancel()

	var all []*kgo.Record
	for !enough(all) {
		all = append(all, cl.PollFetches(ctx).Records()...)
		if ctx.Err() != nil {
			r.t.Fatalf("timed out with only %d dead letters in %s", len(all), topic)
		}
	}
	return all
}

// letters reads n dead letters. It fails the test if there are fewer or more.
func (r *rig) letters(topic string, n int) []*kgo.Record {
	r.t.Helper()
	all := r.consume(topic, func(all []*kgo.Record) bool { return len(all) >= n })
	if len(all) > n {
		r.t.Fatalf("%d dead letters in %s instead of %d", len(all), topic, n)
	}
	return all
}

func header(r *kgo.Record, key string) string {
	value := "(none)"
	for _, h := range r.Headers {
		if h.Key == key {
			value = string(h.Value)
		}
	}
	return value
}

var codecZero codec.UUID

// distinct reads until there are n dead letters with different ids. It returns the ids in the order in which they first
// appeared.
func (r *rig) distinct(topic string, n int) []string {
	r.t.Helper()
	var ids []string
	r.consume(topic, func(all []*kgo.Record) bool {
		ids = ids[:0]
		for _, l := range all {
			if id := header(l, "ackproxy.dlq.id"); !slices.Contains(ids, id) {
				ids = append(ids, id)
			}
		}
		return len(ids) >= n
	})
	return ids
}

// incompressible returns n bytes that cannot be compressed.
func incompressible(n int) []byte {
	b := make([]byte, n)
	rand.NewChaCha8([32]byte{}).Read(b)
	return b
}
