package audit

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// fakeCluster returns a sink for a broker in this process. While down is set, the broker closes every connection.
func fakeCluster(t *testing.T) (s Sink, down *atomic.Bool) {
	c, err := kfake.NewCluster(kfake.NumBrokers(1))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	down = new(atomic.Bool)
	c.Control(func(kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		return nil, net.ErrClosed, down.Load()
	})
	return Sink{Type: Kafka, Topic: "audit", Cluster: &Cluster{Bootstrap: c.ListenAddrs()}, Create: &Create{Partitions: 1}, FlushTimeout: 25 * time.Second}, down
}

// stored returns the acknowledgements in the topic and those that gaps count, up to the stop of a.
func stored(t *testing.T, s Sink, a *Auditor) (acks, lost uint64) {
	t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(s.Cluster.Bootstrap...), kgo.ConsumeTopics(s.Topic))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	for ctx.Err() == nil {
		for r := range client.PollFetches(ctx).RecordsAll() {
			switch e, err := ParseLine(r.Value); {
			case err != nil:
				t.Fatal(err)
			case e.Control == nil && string(r.Key) == "EREREREREREREREREREREQ/0":
				acks++
			case e.Control.Kind == "stop" && e.Stream.ID == a.stream:
				return acks, lost
			default:
				lost += e.Control.Lost["share.ack"]
			}
		}
	}
	t.Fatal("the topic has no stop")
	return 0, 0
}

// Every acknowledgement is in the topic or counted by a gap, however an outage ends.
func TestKafkaOutage(t *testing.T) {
	for _, end := range []string{"cluster returns", "no state.dir", "stop", "crash"} {
		t.Run(end, func(t *testing.T) {
			t.Parallel()
			s, down := fakeCluster(t)
			cfg := Config{StateDir: t.TempDir(), Sinks: []Sink{s}, Journal: Journal{MaxBytes: 1 << 20}, Digest: Digest{Every: time.Minute}}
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
				a.Observe(accept(t, i))
			}
			if settle(t, a); end == "crash" {
				cfg.StateDir = crashed(t, cfg.StateDir)
				segments, _ := filepath.Glob(cfg.StateDir + "/audit/audit/kafka-audit/*.jsonl")
				text, _ := os.ReadFile(segments[len(segments)-1])
				os.WriteFile(segments[len(segments)-1], append(text, text[:300]...), 0o600) // a line is cut off
			}
			if restarts {
				if err := a.Close(t.Context()); !errors.As(err, new(*SinkError)) || !strings.Contains(err.Error(), "for the next start") {
					t.Errorf("Close: %v", err)
				}
				cfg.Sinks = []Sink{s}
				a = opened(t, cfg)
				settle(t, a)
			}
			down.Store(false)
			stop(t, a)
			if acks, lost := stored(t, s, a); acks < 400 || acks > 700 || acks+lost != n {
				t.Errorf("%d lines and %d lost, of %d", acks, lost, n)
			}
		})
	}
}

func TestClaimsCannotFillTheBacklog(t *testing.T) {
	t.Parallel()
	s, down := fakeCluster(t)
	down.Store(true)
	a := opened(t, Config{Sinks: []Sink{s}, Journal: Journal{MaxBytes: 1 << 20}})
	const claims, real = 2000, 200
	for range claims {
		a.Observe(claimed(answered(share(t, orders(0, batch(0, 0, 1))), row(ordersID, 0, 29))))
	}
	settle(t, a)
	dropped := a.Stats().Dropped
	for i := range int64(real) {
		a.Observe(accept(t, i))
	}
	settle(t, a)
	down.Store(false)
	stop(t, a)
	if acks, lost := stored(t, s, a); lost != dropped || acks+lost != claims+real {
		t.Errorf("%d lines and %d lost, of which %d are claims", acks, lost, dropped)
	}
}
