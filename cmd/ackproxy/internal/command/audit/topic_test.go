package audit

import (
	"encoding/json"
	"hash/crc32"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/auditformat/auditline"
	"github.com/ackproxy/ackproxy/internal/auditformat/audittopic"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

const topicSink = "kafka:audit"

// topic is an audit topic whose records have the times that a test chooses. Control lines are in partition 0, and the
// others in 1 to 3.
type topic struct {
	t      *testing.T
	client *kgo.Client
	from   string
}

func newTopic(t *testing.T) *topic {
	broker := clitest.Cluster(t)
	client := must(
		kgo.NewClient(kgo.SeedBrokers(broker), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0)))
	t.Cleanup(client.Close)
	must(kadm.NewClient(client).
		CreateTopics(t.Context(), 4, 1, map[string]*string{"retention.ms": new("-1")}, "audit", "audit.index"))
	return &topic{t, client, "--from=kafka://" + broker + "/audit"}
}

func (t *topic) produce(records ...*kgo.Record) {
	slices.SortStableFunc(records, func(a, b *kgo.Record) int { return a.Timestamp.Compare(b.Timestamp) })
	must(0, t.client.ProduceSync(t.t.Context(), records...).FirstErr())
}

func storedAt(line string, notBefore time.Time) time.Time {
	at, _ := auditline.IDTime(auditline.Scan([]byte(line)).ID)
	if at.Before(notBefore) {
		return notBefore
	}
	return at.Add(time.Millisecond)
}

// log stores lines when they were written, but not before a time.
func (t *topic) log(lines []string, notBefore time.Time) *topic {
	var records []*kgo.Record
	for _, line := range lines {
		r := &kgo.Record{Topic: "audit", Value: []byte(strings.TrimSpace(line)), Timestamp: storedAt(line, notBefore)}
		if l := auditline.Scan(r.Value); !l.Control {
			r.Partition = 1 + int32(crc32.ChecksumIEEE(l.ID[10:])%3)
		}
		records = append(records, r)
	}
	t.produce(records...)
	return t
}

func entry(partition int32, at time.Time, e audittopic.Entry) *kgo.Record {
	e.V = audittopic.Version
	return &kgo.Record{Topic: "audit.index", Partition: partition, Value: must(json.Marshal(e)), Timestamp: at}
}

// index stores the copies of control lines.
func (t *topic) index(lines []string) *topic {
	var records []*kgo.Record
	for _, line := range lines {
		if audittopic.ConcernsAllRecords([]byte(line)) {
			e := audittopic.Entry{
				Kind:   audittopic.KindControl,
				Stream: auditline.Scan([]byte(line)).StreamID(),
				Line:   []byte(line),
			}
			records = append(records, entry(0, storedAt(line, tuesday), e))
		}
	}

	t.produce(records...)
	return t
}

func (t *topic) heartbeat(at time.Time, runs ...*logtest.Run) *topic {
	for _, r := range runs {
		t.produce(entry(1, at, audittopic.Entry{Kind: audittopic.KindHeartbeat, Stream: r.Stream()}))
	}
	return t
}

func (t *topic) put(lines []string) *topic { return t.log(lines, tuesday).index(lines) }

// expire removes the records of a partition that were stored before a time.
func (t *topic) expire(partition int32, before time.Time) *topic {
	admin := kadm.NewClient(t.client)
	listed, _ := must(admin.ListOffsetsAfterMilli(t.t.Context(), before.UnixMilli(), "audit")).
		Lookup("audit", partition)
	var offsets kadm.Offsets
	offsets.AddOffset("audit", partition, listed.Offset, -1)
	must(0, must(admin.DeleteRecords(t.t.Context(), offsets)).Error())
	return t
}

func stopped(r *logtest.Run) *logtest.Run {
	r.Stop()
	return r
}

func TestPeriodsOfATopic(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	lines := day(f, topicSink)
	idle := workHours(f.start("a", topicSink, hour(0.1), nil), 0, 1)
	workHours(idle, 11, 12)
	cutOff := stopped(workHours(f.start("b", topicSink, hour(0.2), nil), 0, 13))
	k := newTopic(t).put(slices.Concat(lines, linesOf(idle))).log(linesOf(cutOff), hour(20)).index(linesOf(cutOff))
	k.heartbeat(hour(21), idle)
	k.produce(entry(1, hour(21), audittopic.Entry{
		Kind:   audittopic.KindHeartbeat,
		Stream: auditline.Scan([]byte(lines[len(lines)-1])).StreamID(),
	}))

	all := slices.Concat(lines, linesOf(idle, cutOff))
	for from := 0.0; from < 14; from++ {
		want := between(all, from, from+1)
		export := exported(t, k.from, period(from, from+1))
		for _, log := range []string{k.from, save(t, export)} {
			if r := judged(t, "ok", log, f.key, period(from, from+1)); r.Verified != int64(len(want)) {
				t.Errorf("hour %v of %s: %d lines are verified, want %d", from, log, r.Verified, len(want))
			}
		}
		judged(t, "ok", save(t, export), f.key)
		if len(without(want, export)) > 0 || len(without(export, all)) > 0 {
			t.Errorf("hour %v: %d lines were exported for %d", from, len(export), len(want))
		}
	}
}

func TestExpiryInATopic(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	lines := linesOf(stopped(workHours(f.start("a", topicSink, hour(0), nil), 0, 12)))
	k := newTopic(t).put(lines).expire(1, hour(3)).expire(0, hour(1))
	judged(t, "doubt expired", k.from, f.key)
	judged(t, "doubt expired", k.from, f.key, period(1, 9))
	judged(t, "ok", k.from, f.key, period(6, 9))

	// The export has all that is left, and says why it has holes.
	export := exported(t, k.from)
	judged(t, "doubt expired", save(t, export), f.key)
	judged(t, "missing", save(t, without(export, between(lines, 8, 9)[:1])), f.key)
	if added := without(export, lines); len(added) != 1 || !slices.Equal(exported(t, save(t, export)), export) {
		t.Errorf("the export has added %q, want one event, and no change by a second export", added)
	}

	// Expiry is no excuse for lines that are younger than what is left.
	k = newTopic(t).put(without(lines, between(lines, 8, 9)[:1])).expire(1, hour(3))
	judged(t, "missing", k.from, f.key)
	judged(t, "missing", newTopic(t).put(lines[1:]).from, f.key)
}

func TestLossBesideAnEmptyPartition(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	r := workHours(f.start("a", topicSink, hour(0), nil), 0, 2)
	r.Lose(topicSink, 311)
	lines := linesOf(stopped(workHours(r, 3, 5)))
	for _, empty := range []int32{2, 0} { // the gap line is in partition 0, and then only in the index
		got := judged(t, "lost", newTopic(t).put(lines).expire(empty, hour(99)).from)
		if got.Lost != 622 || !strings.Contains(got.Verdict, "lost 622 events") {
			t.Errorf("verify: got %+v, want 622 lost events", got)
		}
	}
}

func TestProxyWhoseLinesAreAllGone(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	kept := linesOf(stopped(workHours(f.start("a", topicSink, hour(0), nil), 0, 12)))

	gone := stopped(workHours(f.start("b", topicSink, hour(4), nil), 4, 6))
	k := newTopic(t).put(kept).index(linesOf(gone))
	if r := judged(t, "missing", k.from); r.Problems[0].Stream != gone.Stream() {
		t.Errorf("problems: got %+v, want the missing run first", r.Problems)
	}

	judged(t, "missing", k.from, period(5, 6))
	judged(t, "missing", save(t, exported(t, k.from, period(5, 6))))
	judged(t, "ok", k.from, period(0, 3))
	judged(t, "ok", k.from, period(7, 9))

	for p := range int32(4) {
		k.expire(p, hour(2))
	}

	judged(t, "missing", k.from, period(5, 6))
	for p := range int32(4) {
		k.expire(p, hour(7))
	}

	judged(t, "doubt expired", k.from, period(5, 9))
	if export := exported(t, k.from, period(5, 9)); !strings.Contains(strings.Join(export, ""), gone.Stream()) {
		t.Error("the export does not name the run that has expired")
	}

	// Only heartbeats name a proxy that is older than the index.
	judged(t, "missing", newTopic(t).put(kept).heartbeat(hour(5.5), gone).from, period(5, 6))

	// The index also shows a removed end.
	judged(t, "missing", newTopic(t).log(kept[:8], tuesday).index(kept).from)

	must(kadm.NewClient(k.client).DeleteTopic(t.Context(), "audit.index"))
	if r := judged(t, "ok", k.from, period(10, 11)); r.Index || !strings.Contains(r.Verdict, "the index was not read") {
		t.Errorf("verdict: got %q, want it to say that the index was not read", r.Verdict)
	}
}

func TestNewestLinesOfATopic(t *testing.T) {
	t.Parallel()
	f := newFleet(t)
	r := workHours(f.start("a", topicSink, hour(0), nil), 0, 3)
	r.Now = hour(3.5)
	r.Work(2)
	lines := linesOf(r)
	k := newTopic(t).put(without(lines, lines[len(lines)-2:len(lines)-1])).heartbeat(hour(3.4), r)
	judged(t, "doubt unsent", k.from, f.key)
	judged(t, "doubt unsent", save(t, exported(t, k.from)), f.key)
	judged(t, "doubt silent", k.from, f.key)
	judged(t, "ok", k.from, f.key, period(0, 3))
	judged(t, "missing", k.heartbeat(hour(3.6), r).from, f.key)
}
