package audit

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// lateName is an auditor that does not know the name of otherID yet. Its clock stands still.
type lateName struct {
	*Auditor
	out            buffer
	metrics        *prometheus.Registry
	known, refused atomic.Bool
	elapsed        atomic.Int64
}

func startLateName(t *testing.T) *lateName {
	l := &lateName{metrics: prometheus.NewRegistry()}
	clock := fixed()
	clock.now = func() time.Time { return noon.Add(time.Duration(l.elapsed.Load())) }
	l.Auditor = begin(t, Config{
		Sinks: []Sink{{Type: Writer, W: &l.out}}, StateDir: t.TempDir(), Registerer: l.metrics,
		TopicName: func(id codec.UUID) (string, bool) {
			if id == otherID {
				return "refunds", l.known.Load()
			}
			return topicName(id)
		},
		ExpectsTopicName: func(codec.UUID) bool { return !l.refused.Load() },
	}, clock)

	t.Cleanup(func() { stop(t, l.Auditor) })
	return l
}

// ack passes an acknowledgement from a connection, with the broker's error code. Only an accepted one had a delivery.
func (l *lateName) ack(t *testing.T, connection string, topic codec.UUID, code int16) {
	o := answered(share(t, part{topic, 0, []codec.AckBatch{batch(1, 1, 1)}}), row(topic, 0, code))
	o.Request.Conn.ID = connection
	o.Request.ClientID = []byte(connection)
	if code != 0 {
		claimed(o)
	}
	if err := l.Intend(o); err != nil {
		t.Fatal(err)
	}
	l.Observe(o)
}

// want waits for the lines after the start line, and compares their types, clients and topics.
func (l *lateName) want(t *testing.T, want ...string) {
	t.Helper()
	l.out.wait(t, 1+len(want))
	var got []string
	for _, text := range l.out.lines()[1:] {
		e, err := event.Parse([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		if e.Control == nil {
			got = append(got,
				strings.TrimSpace(fmt.Sprint(e.Type, " ", *e.Actor.Claimed.ClientID, " ", e.Target.Topic)))
		}
	}

	if !slices.Equal(got, want) {
		t.Fatalf("events: got %q, want %q", got, want)
	}
}

// A connection's lines keep their order, and other connections do not wait.
func TestLinesWaitForTheName(t *testing.T) {
	t.Parallel()
	l := startLateName(t)
	l.Delivered(&policy.Delivery{
		Client:   &policy.Client{Conn: testConn(), ClientID: "c-17"},
		Group:    "orders",
		Member:   "m1",
		TopicID:  otherID,
		Acquired: []policy.Acquisition{acquired(1, 1, 1)},
	})

	l.ack(t, "c-17", otherID, 0)
	l.ack(t, "c-17", ordersID, 0)
	l.ack(t, "c-18", ordersID, 0)
	l.want(t, "share.ack c-18 orders.v1")

	if queued := l.Stats().Queued; queued < 3 {
		t.Errorf("queued events: got %d, want at least 3", queued)
	}

	l.known.Store(true)
	l.want(t, "share.ack c-18 orders.v1", "share.acquire c-17 refunds", "share.ack c-17 refunds",
		"share.ack c-17 orders.v1")
	settle(t, l.Auditor)

	families, err := l.metrics.Gather()
	if text := fmt.Sprint(families); err != nil || strings.Contains(text, "_unknown") ||
		!strings.Contains(text, "refunds") {
		t.Errorf("want metrics for topic refunds and none for _unknown, got error %v and\n%s", err, text)
	}
}

// An acknowledgement in a session that a restart has ended gets its name from the next session. It delays no other
// line.
func TestRefusedLinesWaitAlone(t *testing.T) {
	t.Parallel()
	l := startLateName(t)
	l.ack(t, "c-17", otherID, kerr.ShareSessionNotFound.Code)
	l.ack(t, "c-17", otherID, kerr.TopicAuthorizationFailed.Code)
	l.ack(t, "c-17", ordersID, 0)
	l.want(t, "share.ack c-17", "share.ack c-17 orders.v1")
	l.known.Store(true)
	l.want(t, "share.ack c-17", "share.ack c-17 orders.v1", "share.ack c-17 refunds")
}

func TestWaitForANameEnds(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*testing.T, *lateName){
		"time":    func(_ *testing.T, l *lateName) { l.elapsed.Store(int64(5 * time.Second)) },
		"refusal": func(_ *testing.T, l *lateName) { l.refused.Store(true) },
		"stop":    func(t *testing.T, l *lateName) { stop(t, l.Auditor) },
	} {
		t.Run(name, func(t *testing.T) {
			l := startLateName(t)
			l.ack(t, "c-17", otherID, 0)
			l.ack(t, "c-18", ordersID, 0)
			l.want(t, "share.ack c-18 orders.v1")
			end(t, l)
			l.want(t, "share.ack c-18 orders.v1", "share.ack c-17")
		})
	}
}

// A flood of invented ids loses no line, takes little memory, and does not end the wait of another connection.
func TestInventedIDsDelayNobodyElse(t *testing.T) {
	t.Parallel()
	const flood = 5000
	l := startLateName(t)
	l.ack(t, "c-17", otherID, 0)

	for i := range flood {
		// no rate limits what may have been applied
		l.ack(t, "c-66", codec.UUID{9, byte(i), byte(i >> 8)}, kerr.NotLeaderForPartition.Code)
	}

	l.out.wait(t, flood/2)
	l.known.Store(true)
	l.refused.Store(true)
	l.out.wait(t, 1+1+flood)

	if !strings.Contains(l.out.String(), `"topic":"refunds"`) || l.Stats().Dropped > 0 {
		t.Errorf("the other connection's line has no name, or lines were lost: %+v", l.Stats())
	}
}

func TestLinesWaitForTheNameOfALaterTopic(t *testing.T) {
	t.Parallel()
	l := startLateName(t)
	o := share(t, orders(0, batch(1, 1, 1)), part{otherID, 0, []codec.AckBatch{batch(1, 1, 1)}})
	l.Observe(answered(o, row(ordersID, 0, 0), row(otherID, 0, 0)))
	l.ack(t, "c-18", ordersID, 0)
	l.want(t, "share.ack c-18 orders.v1")

	l.known.Store(true)
	l.want(t, "share.ack c-18 orders.v1", "share.ack orders-1 orders.v1", "share.ack orders-1 refunds")
}
