package audit

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

const stallGroup = "stalls-the-sequencer"

// startStalled returns an auditor whose sequencer stands still, as if it got no processor, until resume is called. It
// stands at a share.dead_letter event of stallGroup.
func startStalled(t testing.TB, cfg Config) (a *Auditor, resume func()) {
	stallID := codec.UUID{0x55}
	stalled, resumed := make(chan struct{}), make(chan struct{})
	once := sync.OnceFunc(func() {
		close(stalled)
		<-resumed
	})

	cfg.TopicName = func(id codec.UUID) (string, bool) {
		if id == stallID {
			once()
		}
		return topicName(id)
	}

	a = start(t, cfg)
	a.DeadLettered(policy.DeadLetterReport{Group: stallGroup, DeadLetter: policy.DeadLetter{TopicID: stallID}})
	<-stalled
	return a, func() { close(resumed) }
}

// TestFullQueue: while the queue stands still, Observe does not wait. Each event is written later, or counted in a gap.
// The metrics have all of them.
func TestFullQueue(t *testing.T) {
	t.Parallel()
	const observers, each = 8, 400
	var v buffer
	var said reports
	reg := prometheus.NewRegistry()

	a, resume := startStalled(t, Config{
		Sinks:      []Sink{{Type: Writer, W: &v}},
		QueueBytes: 50 << 10,
		Registerer: reg,
		OnError:    said.add,
	})

	var wg sync.WaitGroup
	for n := range observers {
		wg.Go(func() {
			for i := range each {
				o := answered(share(t, orders(0, batch(int64(i), int64(i), 1)), orders(1, batch(0, 0, 1)),
					orders(1, batch(0, 0, 2))), row(ordersID, 0, 0))
				o.Request.GroupID = fmt.Appendf(nil, "group-%d", n)
				o.Request.CorrelationID = int32(i)
				if i%10 == 0 {
					o.Kind = policy.Undecodable
				}
				a.Observe(o)
			}
		})
	}

	wg.Wait()
	s := a.Stats()
	if s.QueuedBytes > 50<<10 || s.Dropped == 0 || s.Queued == 0 {
		t.Fatalf("stats after a stall: got %+v, want queued and dropped events, and at most 50 KiB queued", s)
	}

	resume()
	stop(t, a)

	acks, bad, lost, gaps := count(t, v.lines())
	wantAcks, wantBad := uint64(observers*each*9/10*2), uint64(observers*each/10)
	if acks+lost["share.ack"] != wantAcks || bad+lost["share.undecodable"] != wantBad {
		t.Errorf("share.ack: %d written + %d lost, want %d; share.undecodable: %d + %d, want %d",
			acks, lost["share.ack"], wantAcks, bad, lost["share.undecodable"], wantBad)
	}
	if _, records := seriesOf(t, reg, "ackproxy_share_acks_total"); records != float64(wantAcks) {
		t.Errorf("%v records in the metrics, want %d", records, wantAcks)
	}
	if len(said.all) != 1 || !strings.Contains(said.String(), "queue was full") {
		t.Errorf("reports: got %s, want one about the full queue", &said)
	}

	s = a.Stats()
	if s.Queued != 0 || s.QueuedBytes != 0 || s.Dropped != lost["share.ack"]+lost["share.undecodable"] || gaps == 0 {
		t.Errorf("final stats: got %+v and %d gaps, want an empty queue and all dropped events in gaps", s, gaps)
	}
	if got := metric(t, reg, "ackproxy_audit_events_total", "written", "audit"); got != float64(s.Written) ||
		s.Written != uint64(len(v.lines())) {
		t.Errorf("written events: got %v in the metric, %d in Stats and %d lines, want them equal",
			got, s.Written, len(v.lines()))
	}

	if got := metric(t, reg, "ackproxy_audit_events_total", "dropped", "audit"); got != float64(s.Dropped) {
		t.Errorf("%v events dropped in the metric, want %d", got, s.Dropped)
	}
	if got := metric(t, reg, "ackproxy_audit_head_seq", "audit"); got != float64(len(v.lines())) {
		t.Errorf("head sequence: got %v, want %d", got, len(v.lines()))
	}
}

// count adds up the written and lost events by type. It also checks the sequence numbers and the gaps.
func count(t *testing.T, lines []string) (acks, bad uint64, lost map[string]uint64, gaps int) {
	t.Helper()
	lost = make(map[string]uint64)
	for i, l := range lines {
		e, err := event.Parse([]byte(l))
		if err != nil {
			t.Fatal(err)
		}
		if e.Stream.Seq != uint64(i+1) {
			t.Fatalf("line %d has sequence number %d, want them equal", i+1, e.Stream.Seq)
		}

		switch {
		case e.Type == "share.ack":
			acks++
		case e.Type == "share.undecodable":
			bad++
		case e.Control != nil && e.Control.Kind == "gap":
			gaps++
			if e.Control.From.IsZero() || e.Control.To.Before(e.Control.From) || len(e.Control.Groups) == 0 {
				t.Errorf("gap: got %+v, want a time range and groups", e.Control)
			}
			for typ, n := range e.Control.Lost {
				lost[typ] += n
			}
		}
	}

	return acks, bad, lost, gaps
}

// TestGapInPlace: the gap event comes after what was queued before the loss, and before what was observed later. It is
// written as soon as there is room.
func TestGapInPlace(t *testing.T) {
	useNewEntries()
	var v buffer
	a, resume := startStalled(t, Config{Sinks: []Sink{{Type: Writer, W: &v}}, QueueBytes: 4 << 10})
	var seen []*policy.Outcome
	for a.Stats().Dropped < 16 {
		i := len(seen)
		o := accept(t, int64(i))
		o.Request.Received = noon.Add(time.Duration(i) * time.Second)
		o.Reply.Received = o.Request.Received
		o.Request.GroupID = fmt.Appendf(nil, "group-%02d", i)
		seen = append(seen, o)
		a.Observe(o)
	}

	kept := len(seen) - 16
	resume()
	v.wait(t, 2+kept+1) // the gap is written without waiting for another event
	a.Observe(seen[0])
	stop(t, a)

	lines := v.lines()
	if kept == 0 || len(lines) != 2+kept+1+1+1 {
		t.Fatalf("lines: got %d, want 5 more than the %d queued events (at least 1):\n%s",
			len(lines), kept, strings.Join(lines, "\n"))
	}

	e, err := event.Parse([]byte(lines[2+kept]))
	if err != nil {
		t.Fatal(err)
	}

	c := e.Control
	if c == nil || c.Kind != "gap" || c.Reason != "queue_full" || c.Lost["share.ack"] != 16 || len(c.Lost) != 1 {
		t.Fatalf("got %s, want a queue_full gap of 16 share.ack events", lines[2+kept])
	}
	if !c.From.Equal(seen[kept].Request.Received) || !c.To.Equal(seen[len(seen)-1].Request.Received) {
		t.Errorf("gap: got %v to %v, want the times of the first and last dropped request", c.From, c.To)
	}
	if len(c.Groups) != 16 || c.GroupsTruncated || c.Groups[0] != string(seen[kept].Request.GroupID) {
		t.Errorf("gap: got groups %q, truncated %v; want all 16, beginning with the first dropped request's",
			c.Groups, c.GroupsTruncated)
	}
}

// TestLargeOutcome: a request that is larger than the queue is accepted if the queue is nearly empty, because its
// memory is in use anyway. Other connections still have room.
func TestLargeOutcome(t *testing.T) {
	useNewEntries()
	var v buffer
	a, resume := startStalled(t, Config{Sinks: []Sink{{Type: Writer, W: &v}}, QueueBytes: 9000})
	large := share(t, orders(0, randomAlternating(50000)))
	large.Request.Held = held(orders(0, batch(0, 0, 1)))
	a.Observe(large)
	a.Observe(large)

	if s := a.Stats(); s.Dropped != 2 || s.QueuedBytes > 3000 { // a share.ack and a summary
		t.Errorf("stats: got %+v, want 2 dropped and at most 3000 bytes queued", s)
	}

	other := share(t, orders(0, batch(0, 0, 1)))
	other.Request.Conn.ID = "c-18"
	a.Observe(other)

	if s := a.Stats(); s.Dropped != 2 {
		t.Errorf("stats after another connection's request: got %+v, want still 2 dropped", s)
	}

	resume()
	stop(t, a)
}
