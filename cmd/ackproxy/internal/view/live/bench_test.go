package live

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/policy/audit"
)

// crowd returns the log of 25 groups with 200 members each, which process 400 partitions. Each partition has two
// batches in flight.
func crowd(now time.Time, round int) []byte {
	var b strings.Builder
	line := func(typ, when, member, rest string, group, partition int) {
		fmt.Fprintf(&b,
			`{"v":1,"type":%q,"stream":{"id":"proxy/1"},"time":{%q:%q,"reply":%[3]q},"actor":{"member_id":%[4]q,"claimed":{"client_id":%[4]q}},"target":{"group":"group-%d","topic":"topic-%d","topic_id":"t%[6]d","partition":%d},%s}`+"\n",
			typ, when, stamp(now), member, group, partition/32, partition%32, rest)
	}

	for group := range 25 {
		for p := range 400 {
			first := 1000 + round*60
			for i := range 2 {
				member := fmt.Sprintf("group-%d-%d", group, (p*3+i*41+round)%200)
				line("share.acquire", "event", member,
					fmt.Sprintf(`"lease":{"connection":"c","ranges":[{"first":%d,"last":%d,"count":1}],"records":30,"lock_timeout_ms":30000}`,
						first+i*30, first+i*30+29), group, p)
				if i == 0 || p%7 > 0 {
					line("share.ack", "request", member,
						fmt.Sprintf(`"request":{"carrier":"share_fetch"},"ack":{"asked":[{"first":%d,"last":%d,"type":"accept"},{"first":%d,"last":%[3]d,"type":"release"}],"forwarded":"same",`+
							`"delivery":[{"first":%[1]d,"last":%[3]d,"count":1,"acquired":%[4]q,"held_ms":1,"lock_ms":30000}],"records":30},"verdict":{"state":"accepted"}`,
							first+i*30, first+i*30+9+p%15, first+i*30+10+p%15, stamp(now)), group, p)
				}
			}
		}
	}

	return []byte(b.String())
}

func crowded(tb testing.TB, now time.Time) *feed {
	f := &feed{model: newModel()}
	for round := range 3 {
		f.applyBatch(source.Batch{}, new(Live).parseEvents(crowd(now, round)), false)
	}
	if n, members := f.model.windows.Len(), f.model.members.Len(); n != 10_000 || members != 5000 {
		tb.Fatalf("got %d windows and %d members, want 10000 and 5000", n, members)
	}
	return f
}

// BenchmarkViewer measures the cost of one second for one viewer, with 10,000 partitions and 5,000 members, and the
// size of the data.
func BenchmarkViewer(b *testing.B) {
	now := time.Now()
	f := crowded(b, now)
	v := &viewer{feed: f, sent: map[string]json.RawMessage{}, query: query{size: 25, open: "group-1/topic-1/3"}}
	bytes := 0
	for b.Loop() {
		now = now.Add(time.Second)
		event, err := v.nextUpdate(now, &Config{About: func() About { return About{} }})
		if err != nil {
			b.Fatal(err)
		}
		bytes += len(event)
	}

	b.ReportMetric(float64(bytes)/float64(b.N), "bytes/s")
}

// BenchmarkLines measures the cost of each audit line while somebody watches.
func BenchmarkLines(b *testing.B) {
	now := time.Now()
	lines := crowd(now, 0)
	n := strings.Count(string(lines), "\n")
	b.SetBytes(int64(len(lines)))
	for b.Loop() {
		f := &feed{model: newModel()} // repeated lines would cost less
		f.applyBatch(source.Batch{}, new(Live).parseEvents(lines), false)
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*n), "ns/line")
}

// BenchmarkFirstFrame measures how long a new viewer waits while an audit log is offered 100,000 events a second.
func BenchmarkFirstFrame(b *testing.B) {
	a, err := audit.New(audit.Config{Sinks: []audit.Sink{{Type: audit.Writer, W: io.Discard}}})
	if err != nil {
		b.Fatal(err)
	}
	defer a.Close(b.Context())

	began := time.Now()
	go func(ctx context.Context) {
		for offset := int64(0); ctx.Err() == nil; time.Sleep(time.Millisecond) {
			for due := time.Since(began).Milliseconds() * 100; offset < due; offset++ {
				a.Delivered(delivered(offset, offset))
			}
		}
	}(b.Context())

	time.Sleep(time.Second) // fills the backlog
	var longest time.Duration
	for b.Loop() {
		server, asked := httptest.NewServer(New(Config{Open: opener(a), About: func() About { return About{} }})),
			time.Now()
		answer, err := http.Get(server.URL)
		if err == nil {
			_, err = bufio.NewReader(answer.Body).ReadString('\n')
		}
		if err != nil {
			b.Fatal(err)
		}

		longest = max(longest, time.Since(asked))
		answer.Body.Close()
		server.Close()
	}

	b.ReportMetric(longest.Seconds(), "s-longest")
	b.ReportMetric(float64(a.Stats().Written)/time.Since(began).Seconds(), "events/s")
}
