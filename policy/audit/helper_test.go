package audit

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/event"
	"github.com/ackproxy/ackproxy/policy/audit/internal/line"
	"github.com/ackproxy/ackproxy/policy/audit/internal/record"
	"github.com/ackproxy/ackproxy/policy/audit/internal/tally"
)

const maxLine = line.MaxLine

var (
	noon     = time.Date(2026, 1, 15, 9, 21, 7, 114_392_000, time.UTC)
	ordersID = codec.UUID(bytes.Repeat([]byte{0x11}, 16))
	otherID  = codec.UUID(bytes.Repeat([]byte{0x22}, 16))
)

func topicName(id codec.UUID) (string, bool) {
	if id == ordersID {
		return "orders.v1", true
	}
	return "", false
}

// batch returns a batch for the offsets first to last, with one type for all or one for each.
func batch(first, last int64, types ...int8) codec.AckBatch {
	b := codec.AckBatch{FirstOffset: first, LastOffset: last}
	for _, t := range types {
		b.Types = append(b.Types, byte(t))
	}
	return b
}

// part is the entry for one partition.
type part struct {
	topic   codec.UUID
	index   int32
	batches []codec.AckBatch
}

// topics returns the entries as if they had been decoded from a request.
func topics(t testing.TB, parts ...part) codec.Array[codec.AckTopic] {
	t.Helper()
	m := codec.ShareAcknowledgeRequest{}
	var topic codec.AckTopic
	for i, p := range parts {
		e := codec.AckPartition{PartitionIndex: p.index}
		for _, b := range p.batches {
			e.Batches.Append(b)
		}
		topic.TopicID = p.topic
		topic.Partitions.Append(e)
		if i+1 == len(parts) || parts[i+1].topic != p.topic { // clients name a topic once for all its partitions
			m.Topics.Append(topic)
			topic = codec.AckTopic{}
		}
	}

	var read codec.ShareAcknowledgeRequest
	if o, p := read.Decode(m.Append(nil, 2), 0, 2); o != codec.Exact {
		t.Fatalf("the test's own request is %v: %v", o, p)
	}
	return read.Topics
}

func orders(index int32, batches ...codec.AckBatch) part { return part{ordersID, index, batches} }

func testConn() *policy.Conn {
	return &policy.Conn{
		ID:       "c-17",
		Listener: "broker-2",
		BrokerID: 2,
		Client:   "10.4.7.21:51544",
		Upstream: "kafka-2:9092",
		Opened:   noon,
	}
}

// acquired returns a delivery from two seconds before noon.
func acquired(first, last int64, count int16) policy.Acquisition {
	at := noon.Add(-2112278 * time.Microsecond)
	return policy.Acquisition{
		First:         first,
		Last:          last,
		DeliveryCount: count,
		Acquired:      at,
		LockUntil:     at.Add(30 * time.Second),
	}
}

// held returns deliveries for all offsets that parts acknowledge.
func held(parts ...part) (all []policy.Held) {
	for _, p := range parts {
		n := slices.IndexFunc(all, func(h policy.Held) bool { return h.TopicID == p.topic && h.Partition == p.index })
		for _, b := range p.batches {
			if n < 0 {
				n = len(all)
				all = append(all, policy.Held{
					TopicID:   p.topic,
					Partition: p.index,
					Acquired:  []policy.Acquisition{acquired(b.FirstOffset, b.LastOffset, 1)},
				})
			}
			a := &all[n].Acquired[0]
			a.First, a.Last = min(a.First, b.FirstOffset), max(a.Last, b.LastOffset)
		}
	}

	return all
}

// claimed removes the known deliveries from an outcome.
func claimed(o *policy.Outcome) *policy.Outcome {
	o.Request.Held = nil
	return o
}

// share returns an outcome with acknowledgements that was answered without an error.
func share(t testing.TB, parts ...part) *policy.Outcome {
	return &policy.Outcome{
		Request: policy.Request{
			Conn:      testConn(),
			Principal: policy.Principal{Name: "User:orders-svc", Source: "sasl:SCRAM-SHA-512", VerifiedBy: "broker"},
			Software:  "apache-kafka-java/4.4.0",
			APIKey:    79, APIVersion: 2, CorrelationID: 311, ClientID: []byte("orders-1"),
			Carrier: policy.ShareAcknowledge, Frame: []byte("frame"),
			GroupID: []byte("orders"), MemberID: []byte("m1"), SessionEpoch: 57,
			Topics: topics(t, parts...), Held: held(parts...), Received: noon,
		},
		Reply: policy.Reply{Received: noon.Add(6624 * time.Microsecond), LockTimeoutMs: 30000},
	}
}

func answered(o *policy.Outcome, rows ...policy.PartitionResult) *policy.Outcome {
	o.Reply.Partitions = rows
	return o
}

func row(id codec.UUID, partition int32, code int16) policy.PartitionResult {
	return policy.PartitionResult{TopicID: id, Partition: partition, ErrorCode: code}
}

// buffer is a sink in memory.
type buffer struct {
	mu      sync.Mutex
	b       bytes.Buffer
	changed chan struct{} // closed by the next write; nil: nobody waits
}

func (b *buffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.changed != nil {
		close(b.changed)
		b.changed = nil
	}
	return b.b.Write(p)
}

// wait waits until the buffer holds n lines.
func (b *buffer) wait(t testing.TB, n int) {
	t.Helper()
	late := time.After(testkit.Patience)
	for {
		b.mu.Lock()
		have := bytes.Count(b.b.Bytes(), []byte("\n"))
		if b.changed == nil {
			b.changed = make(chan struct{})
		}

		changed := b.changed
		b.mu.Unlock()

		if have >= n {
			return
		}

		select {
		case <-changed:
		case <-late:
			t.Fatalf("timed out with %d lines, want %d", have, n)
		}
	}
}

func (b *buffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.String()
}

// lines returns the complete lines.
func (b *buffer) lines() []string {
	s := b.String()
	if s == "" {
		return nil
	}
	return strings.Split(strings.TrimSuffix(s, "\n"), "\n")
}

// fixed sets the clock and the ids to those in the golden lines.
func fixed() testHooks {
	return testHooks{now: func() time.Time { return noon }, random: func(b []byte) {
		for i := range b {
			b[i] = byte(i + 1)
		}
	}}
}

func start(t testing.TB, cfg Config) *Auditor {
	t.Helper()
	if cfg.TopicName == nil {
		cfg.TopicName = topicName
	}
	if cfg.Instance == "" {
		cfg.Instance = "orders-7d9f"
	}
	cfg.Version = "1.4.0"
	return begin(t, cfg, fixed())
}

func begin(t testing.TB, cfg Config, s testHooks) *Auditor {
	t.Helper()
	a, err := newAuditor(cfg, s)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

func stop(t testing.TB, a *Auditor) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testkit.Patience)
	defer cancel()
	if err := a.Close(ctx); err != nil {
		t.Fatal(err)
	}
}

// settle waits until the queue is empty and all its lines were given to the sinks.
func settle(t testing.TB, a *Auditor) {
	t.Helper()
	for begun := time.Now(); a.Stats().Queued > 0; runtime.Gosched() { // a pause would count in the benchmarks
		if time.Since(begun) > testkit.Patience {
			t.Fatalf("timed out with events still queued: %+v", a.Stats())
		}
	}
}

// audit passes outcomes to a new auditor, and returns the lines between start and stop.
func audit(t testing.TB, outcomes ...*policy.Outcome) (lines []string, events []*event.Event) {
	t.Helper()
	var out buffer
	a := start(t, Config{Sinks: []Sink{{Type: Writer, W: &out}}})
	for _, o := range outcomes {
		a.Observe(o)
	}

	stop(t, a)
	all := out.lines()
	for i, l := range all {
		e, err := event.Parse([]byte(l))
		if err != nil {
			t.Fatalf("cannot parse line %d: %v\n%s", i, err, l)
		}
		if e.Stream.Seq != uint64(i+1) {
			t.Fatalf("sequence number: got %d, want %d", e.Stream.Seq, i+1)
		}
		if len(l) >= maxLine {
			t.Fatalf("line %d has %d bytes, want fewer than %d", i, len(l), maxLine)
		}
		events = append(events, e)
	}

	if n := len(events); n < 2 || events[0].Control == nil || events[0].Control.Kind != "start" ||
		events[n-1].Control == nil || events[n-1].Control.Kind != "stop" {
		t.Fatalf("want a log that begins with start and ends with stop, got:\n%s", out.String())
	}
	return all[1 : len(all)-1], events[1 : len(events)-1]
}

// metric returns the value of a series, or 0 if it does not exist. The labels are in the order of their names.
func metric(t testing.TB, reg *prometheus.Registry, name string, labels ...string) float64 {
	t.Helper()
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}

	for _, f := range families {
		if f.GetName() != name {
			continue
		}

		for _, m := range f.Metric {
			same := len(m.Label) == len(labels)
			for i := 0; same && i < len(labels); i++ {
				same = m.Label[i].GetValue() == labels[i]
			}
			if same && m.Counter != nil {
				return m.Counter.GetValue()
			}
			if same {
				return m.Gauge.GetValue()
			}
		}
	}

	return 0
}

func pid() string { return strconv.Itoa(os.Getpid()) }

// countOf returns how many events would be counted if o were lost.
func countOf(t testing.TB, o *policy.Outcome) [tally.NumTypes]uint64 {
	a := start(t, Config{})
	defer stop(t, a)
	return a.sequencer.TallyEvents(record.AppendResponse(record.AppendRequest(nil, o, nil), o), false).Counts
}

// formatted waits until all records have their lines, whatever the sinks do.
func formatted(t testing.TB, a *Auditor) {
	t.Helper()
	testkit.Eventually(t, "an empty journal", func() bool {
		records, _ := a.journal.Queued()
		return records == 0
	})
}

// reports collects what an auditor reports.
type reports struct {
	mu  sync.Mutex
	all []error
}

func (r *reports) add(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.all = append(r.all, err)
}

func (r *reports) String() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return fmt.Sprint(r.all)
}

func (r *reports) wait(t testing.TB, text string) {
	t.Helper()
	testkit.Eventually(t, "a report with "+text, func() bool { return strings.Contains(r.String(), text) })
}

// account is what the lines of one sink say about acknowledgements.
type account struct {
	events  []*event.Event
	acks    int
	byConn  map[string]int
	offsets map[event.Offset]int // how many lines have each as their first
	lost    int                  // acknowledgements in the gaps that concern the sink
	gaps    []*event.Control
}

func accountOf(t testing.TB, sink string, lines []string) account {
	t.Helper()
	a := account{byConn: map[string]int{}, offsets: map[event.Offset]int{}}
	for _, l := range lines {
		e, err := event.Parse([]byte(l))
		if err != nil {
			t.Fatalf("cannot parse the line: %v\n%s", err, l)
		}

		a.events = append(a.events, e)
		switch c := e.Control; {
		case e.Type == "share.ack":
			a.acks++
			a.byConn[e.Request.Connection]++
			a.offsets[e.Ack.Asked[0].First]++
		case c != nil && c.Kind == "gap" && (c.Sink == "" || c.Sink == sink):
			a.lost += int(c.Lost["share.ack"])
			a.gaps = append(a.gaps, c)
		}
	}

	return a
}

func fileLines(t testing.TB, paths ...string) (lines []string) {
	t.Helper()
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		for l := range strings.Lines(string(text)) {
			lines = append(lines, strings.TrimSuffix(l, "\n"))
		}
	}
	return lines
}

// giveUp closes an auditor without waiting for its sinks.
func giveUp(a *Auditor) error {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	_ = a.Close(ctx)
	<-a.done
	return a.err
}

// useNewEntries empties the pool of the journal's entries, for a test that is not parallel and has a queue of a few
// kilobytes. An entry counts with its capacity, which an earlier use may have enlarged.
func useNewEntries() {
	runtime.GC()
	runtime.GC() // the first run only marks what pools hold
}
