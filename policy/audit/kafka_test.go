package audit

import (
	"context"
	"crypto/sha256"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/auditformat/auditdigest"
	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// fakeCluster returns a sink for a broker in this process. While down is set, the broker closes every connection.
func fakeCluster(t *testing.T) (s Sink, down *atomic.Bool) {
	c := testkit.Broker(t)
	down = new(atomic.Bool)
	c.Control(func(kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		return nil, net.ErrClosed, down.Load()
	})

	return Sink{
		Type:         Kafka,
		Topic:        "audit",
		Cluster:      &Cluster{Bootstrap: c.ListenAddrs()},
		Create:       &Create{Partitions: 1},
		Linger:       100 * time.Millisecond,
		FlushTimeout: testkit.Patience,
	}, down
}

// stored returns the lines in the topic, up to the stop of a. Like readers, it ignores repeated lines.
func stored(t *testing.T, s Sink, a *Auditor) (lines []string) {
	t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(s.Cluster.Bootstrap...), kgo.ConsumeTopics(s.Topic))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	ctx, cancel := context.WithTimeout(t.Context(), testkit.Patience)
	defer cancel()

	seen := map[string]bool{}
	for ctx.Err() == nil {
		for r := range client.PollFetches(ctx).RecordsAll() {
			e, err := event.Parse(r.Value)
			if err != nil || e.Control == nil && string(r.Key) != "EREREREREREREREREREREQ/0" {
				t.Fatalf("parse error %v for %s with key %s; want a valid event keyed by topic id and partition",
					err, r.Value, r.Key)
			}
			if !seen[string(r.Value)] {
				lines = append(lines, string(r.Value))
			}

			seen[string(r.Value)] = true
			if e.Control != nil && e.Control.Kind == "stop" && e.Stream.ID == a.streamID {
				return lines
			}
		}
	}

	t.Fatal("the topic has no stop event")
	return nil
}

// Every acknowledgement is in the topic or counted by a gap, however an outage ends.
func TestKafkaOutage(t *testing.T) {
	t.Parallel()
	for _, end := range []string{"cluster returns", "no state.dir", "stop", "crash"} {
		t.Run(end, func(t *testing.T) {
			t.Parallel()
			s, down := fakeCluster(t)
			cfg := Config{
				StateDir: t.TempDir(),
				Sinks:    []Sink{s},
				Journal:  Journal{MaxBytes: 1 << 20},
				Digest:   Digest{Every: time.Minute},
			}

			restarts := end == "stop" || end == "crash"
			if end == "no state.dir" {
				cfg.StateDir = ""
			} else if restarts {
				cfg.Sinks[0].FlushTimeout = time.Millisecond
			}

			down.Store(true)
			a := opened(t, cfg)
			const n = 2000
			for i := range int64(n) {
				a.Observe(bulky(t, i))
				if i%100 == 0 {
					formatted(t, a)
				}
			}

			if settle(t, a); end == "crash" {
				cfg.StateDir = crashed(t, cfg.StateDir)
				segments, _ := filepath.Glob(cfg.StateDir + "/audit/audit/kafka-audit/*.jsonl")
				text, _ := os.ReadFile(segments[len(segments)-1])
				os.WriteFile(segments[len(segments)-1], append(text, text[:300]...), 0o600) // a line is cut off
			}

			if restarts {
				if err := a.Close(t.Context()); !errors.As(err, new(*SinkError)) ||
					!strings.Contains(err.Error(), "for the next start") {
					t.Errorf("Close: got %v, want an error that events wait for the next start", err)
				}
				cfg.Sinks = []Sink{s}
				a = opened(t, cfg)
				settle(t, a)
			}

			down.Store(false)
			stop(t, a)
			if got := accountOf(t, s.String(), stored(t, s, a)); got.acks < 250 || got.acks > 900 ||
				got.acks+got.lost != n {
				t.Errorf("got %d events and %d lost, want 250 to 900 events and %d in all", got.acks, got.lost, n)
			}
		})
	}
}

// While Kafka is down, a connection that floods loses only its own lines, and only in the topic. The lines of others
// can still be verified there.
func TestFloodDuringAnOutage(t *testing.T) {
	testenv.Bulk(t)
	t.Parallel()
	for name, confirm := range map[string]func(*policy.Outcome) *policy.Outcome{
		"without deliveries": claimed,
		"with deliveries":    func(o *policy.Outcome) *policy.Outcome { return o },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, down := fakeCluster(t)
			down.Store(true)
			path := filepath.Join(t.TempDir(), "audit.jsonl")

			a := opened(t, Config{
				StateDir: t.TempDir(),
				Sinks:    []Sink{s, {Type: File, Path: path}},
				Journal:  Journal{MaxBytes: 2 << 20},
				Digest:   Digest{Every: time.Minute},
			})

			const flood, honest = 5000, 20
			for i := range int64(flood) {
				// the broker may have applied it, so no rate limits it
				junk := confirm(answered(bulky(t, 0), row(ordersID, 0, 6)))
				junk.Request.Conn.ID = "flood"
				a.Observe(junk)
				if i%(flood/honest) == 0 {
					a.Observe(accept(t, i))
					settle(t, a)
				}
			}

			formatted(t, a)
			down.Store(false)
			stop(t, a)

			if file := accountOf(t, "file:"+path, fileLines(t, path)); file.acks != flood+honest || len(file.gaps) > 0 {
				t.Errorf("file: got %d events and gaps %+v, want %d and no gap", file.acks, file.gaps, flood+honest)
			}

			lines := stored(t, s, a)
			topic := accountOf(t, s.String(), lines)
			if topic.byConn["c-17"] != honest || topic.lost == 0 || topic.acks+topic.lost != flood+honest ||
				topic.gaps[0].Reason != "sink_error" {
				t.Errorf("topic: got %v, and %d lost in %+v; want all events of c-17, and the flood's loss counted as sink_error",
					topic.byConn, topic.lost, topic.gaps)
			}
			if n := verifiable(t, lines, "c-17"); name == "without deliveries" && n != honest {
				t.Errorf("events of c-17 in a digest without holes: got %d, want %d", n, honest)
			}
		})
	}
}

// verifiable returns how many lines of a connection a digest covers that has all its lines.
func verifiable(t *testing.T, lines []string, conn string) (n int) {
	bySeq := map[uint64]string{}
	for i, e := range accountOf(t, "", lines).events {
		bySeq[e.Stream.Seq] = lines[i]
	}

	for _, l := range lines {
		if !auditdigest.HasDigest([]byte(l)) {
			continue
		}

		d, err := auditdigest.Parse([]byte(l))
		if err != nil {
			t.Fatal(err)
		}

		var hashes []byte
		own := 0
		for seq := d.First; seq <= d.Last; seq++ {
			sum := sha256.Sum256([]byte(bySeq[seq]))
			hashes = append(hashes, sum[:]...)
			own += strings.Count(bySeq[seq], `"connection":"`+conn+`"`)
		}

		if d.Matches(hashes) {
			n += own
		}
	}

	return n
}
