package brokerwait

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// trickle reads from a broker that sends a byte at each interval, until ctx ends.
func trickle(ctx context.Context, w *Watch, address string, interval time.Duration) {
	client, broker := net.Pipe()
	go func() {
		defer broker.Close()
		for {
			select {
			case <-time.After(interval):
				_, _ = broker.Write([]byte{0})
			case <-ctx.Done():
				return
			}
		}
	}()
	go func() { _, _ = io.Copy(io.Discard, &watchedConn{Conn: client, watch: w, name: address}) }()
}

// redial dials a closed port each second, until ctx ends.
func redial(ctx context.Context, w *Watch, address string) {
	dial := w.watchDialer(func(context.Context, string, string) (net.Conn, error) { return nil, io.EOF }, nil)
	go every(ctx, time.Second, func() { _, _ = dial(ctx, "tcp", address) })
}

func every(ctx context.Context, interval time.Duration, do func()) {
	for ctx.Err() == nil {
		do()
		select {
		case <-time.After(interval):
		case <-ctx.Done():
		}
	}
}

func TestWatch(t *testing.T) {
	const never = 24 * time.Hour
	for name, c := range map[string]struct {
		traffic     func(context.Context, *Watch)
		wantWarning string
		wantGiveUp  bool
	}{
		"a frozen broker": {
			traffic:     func(ctx context.Context, w *Watch) { trickle(ctx, w, "a:1", never) },
			wantWarning: "the broker at a:1 has not responded after 15s",
			wantGiveUp:  true,
		},
		"a dead broker": {
			traffic:     func(ctx context.Context, w *Watch) { redial(ctx, w, "a:1") },
			wantWarning: "the broker at a:1 has not responded after 15s",
			wantGiveUp:  true,
		},
		"a dead broker, and a command with its own limit": {
			traffic: func(ctx context.Context, w *Watch) {
				w.KeepWaiting()
				redial(ctx, w, "a:1")
			},
			wantWarning: "a:1",
		},
		"a dead broker beside one that responds": {
			traffic: func(ctx context.Context, w *Watch) {
				redial(ctx, w, "a:1")
				trickle(ctx, w, "b:1", time.Second)
			},
			wantWarning: "a:1",
		},
		"a write without a leader, while brokers respond": {
			traffic: func(ctx context.Context, w *Watch) {
				hooks{watch: w}.OnProduceRecordBuffered(nil)
				trickle(ctx, w, "b:1", time.Second)
			},
			wantWarning: "a write to the brokers is unconfirmed after 15s",
			wantGiveUp:  true,
		},
		"a slow response": {
			traffic: func(ctx context.Context, w *Watch) { trickle(ctx, w, "a:1", 10*time.Second) },
		},
		"a throttled write": {
			traffic: func(ctx context.Context, w *Watch) {
				hooks{watch: w}.OnProduceRecordBuffered(nil)
				go every(ctx, 5*time.Minute, func() {
					hooks{watch: w}.OnBrokerThrottle(kgo.BrokerMetadata{}, 5*time.Minute, true)
				})
			},
		},
		"a broker that the command no longer needs": {
			traffic: func(ctx context.Context, w *Watch) {
				ctx, cancel := context.WithCancel(ctx)
				time.AfterFunc(5*time.Second, cancel)
				redial(ctx, w, "a:1")
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var warnings []string
				var failure error
				w := New(DefaultLimits, func(text string) { warnings = append(warnings, text) },
					func(err error) { failure = err })
				c.traffic(t.Context(), w)
				time.Sleep(time.Hour)
				w.Stop()

				wantCount := min(len(c.wantWarning), 1)
				if len(warnings) != wantCount || !strings.Contains(strings.Join(warnings, ""), c.wantWarning) {
					t.Errorf("got the warnings %q, want %d with %q", warnings, wantCount, c.wantWarning)
				}
				if errors.Is(failure, ErrNoProgress) != c.wantGiveUp {
					t.Errorf("got the failure %v, want one: %v", failure, c.wantGiveUp)
				}
			})
		})
	}
}

// suspend lets time pass without the checks of a Watch, as in a process that is stopped.
func suspend(w *Watch, length time.Duration) {
	synctest.Wait()
	w.timer.Stop()
	time.Sleep(length)
	w.timer.Reset(0)
	synctest.Wait()
}

func TestOnlyRunningTimeCountsAsWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		warnings := make(chan string, 10)
		failures := make(chan error, 1)
		w := New(DefaultLimits, func(text string) { warnings <- text }, func(err error) { failures <- err })
		defer w.Stop()
		hooks{watch: w}.OnProduceRecordBuffered(nil)
		defer w.Await()()

		suspend(w, DefaultLimits.GiveUp+5*time.Second)
		if len(warnings) > 0 || len(failures) > 0 {
			t.Fatalf("got %d warnings and %d failures after a suspension, want none", len(warnings), len(failures))
		}

		time.Sleep(DefaultLimits.GiveUp * 2 / 3)
		suspend(w, time.Hour)
		if len(failures) > 0 {
			t.Fatalf("got %v before the limit, want no failure", <-failures)
		}

		time.Sleep(DefaultLimits.GiveUp / 3)
		if len(failures) == 0 {
			t.Error("got no failure, want one for a write that has waited in several parts")
		}
	})
}

func TestClientCountsOnlyOnDemand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		warnings := make(chan string, 10)
		failures := make(chan error, 1)
		w := New(DefaultLimits, func(text string) { warnings <- text }, func(err error) { failures <- err })
		defer w.Stop()
		var demand Demand
		dial := w.watchDialer(func(context.Context, string, string) (net.Conn, error) { return nil, io.EOF }, &demand)
		go every(t.Context(), time.Second, func() { _, _ = dial(t.Context(), "tcp", "a:1") })

		demand.Begin()()
		time.Sleep(time.Hour)
		if len(warnings) > 0 || len(failures) > 0 {
			t.Fatalf("got %d warnings and %d failures without demand, want none", len(warnings), len(failures))
		}

		defer demand.Begin()()
		time.Sleep(2 * DefaultLimits.GiveUp)
		if len(failures) == 0 {
			t.Error("got no failure, want one for a dead broker that is needed")
		}
	})
}
