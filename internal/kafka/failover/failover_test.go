package failover

import (
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

const timeout = 5 * time.Second

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func TestFirst(t *testing.T) {
	const refuses, silent, distant, near = -1, time.Hour, 3 * time.Second, time.Millisecond
	try := func(ctx context.Context, takes time.Duration) (time.Duration, error) {
		if takes == refuses {
			return 0, syscall.ECONNREFUSED
		}
		return takes, sleep(ctx, takes)
	}

	for _, c := range []struct {
		candidates   []time.Duration
		winner, took time.Duration
	}{
		{[]time.Duration{silent, silent, near}, near, 2*HedgeDelay + near},
		{[]time.Duration{refuses, near}, near, near},
		{[]time.Duration{distant, silent, refuses}, distant, distant},
		{[]time.Duration{refuses, refuses}, 0, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			winner, err := First(t.Context(), c.candidates, HedgeDelay, try, nil)
			if winner != c.winner || time.Since(began) != c.took ||
				errors.Is(err, syscall.ECONNREFUSED) != (c.winner == 0) {
				t.Errorf("First(%v): got %v after %v (%v), want %v after %v",
					c.candidates, winner, time.Since(began), err, c.winner, c.took)
			}
		})
	}
}

func TestLateResultIsDiscarded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var discarded []time.Duration
		winner, err := First(t.Context(), []time.Duration{time.Second, time.Millisecond}, HedgeDelay,
			func(_ context.Context, d time.Duration) (time.Duration, error) {
				time.Sleep(d)
				return d, nil
			}, func(late time.Duration) { discarded = append(discarded, late) })
		if err != nil || winner != time.Millisecond || !slices.Equal(discarded, []time.Duration{time.Second}) {
			t.Errorf("First: got the winner %v, discarded %v, error %v, want 1ms and [1s]", winner, discarded, err)
		}
	})
}

// broker is a peer on the fake clock.
type broker struct {
	*Health
	connectsIn, answersIn time.Duration
	gone, recovered       atomic.Bool
	connections           atomic.Int32
	// probes counts the connections that carry a request. Only those cost a broker a TLS handshake: of two dials that
	// overlap, the slower one is closed unused.
	probes atomic.Int32
}

func (b *broker) connect(ctx context.Context, _ string) (net.Conn, error) {
	b.connections.Add(1)
	if b.gone.Load() {
		return nil, errors.Join(sleep(ctx, timeout), os.ErrDeadlineExceeded)
	}

	answersIn := b.answersIn
	if b.recovered.Load() {
		answersIn = time.Millisecond
	}

	near, far := net.Pipe()
	go func() {
		if _, err := far.Read(make([]byte, 1000)); err != nil {
			return
		}
		b.probes.Add(1)

		far.SetReadDeadline(time.Now().Add(answersIn))
		if _, err := far.Read(make([]byte, 1)); errors.Is(err, os.ErrDeadlineExceeded) { // the probe still waits
			far.Write([]byte{0, 0, 0, 0})
		}
	}()

	time.Sleep(b.connectsIn)
	return near, nil
}

func (b *broker) dial(t *testing.T) (took time.Duration, err error) {
	began := time.Now()
	err = b.Try(t.Context(), func() error {
		c, err := b.connect(t.Context(), "")
		if err == nil {
			c.Close()
		}
		return err
	})
	return time.Since(began), err
}

func onBroker(t *testing.T, b *broker, test func(*testing.T, *broker)) {
	synctest.Test(t, func(t *testing.T) {
		m := NewMonitor(Config{Timeout: timeout, Connect: b.connect})
		defer m.Close()
		b.Health = m.Health("kafka:9092")
		test(t, b)
	})
}

func TestSilentBrokerAndItsReturn(t *testing.T) {
	onBroker(t, &broker{}, func(t *testing.T, b *broker) {
		b.gone.Store(true)
		if took, err := b.dial(t); took != timeout || err == nil {
			t.Fatalf("first dial: got %v after %v, want an error after %v", err, took, timeout)
		}

		for range 30 {
			if took, err := b.dial(t); took != 0 || !errors.Is(err, ErrUnreachable) {
				t.Fatalf("later dial: got %v after %v, want ErrUnreachable at once", err, took)
			}
			time.Sleep(time.Minute)
		}

		b.gone.Store(false)
		time.Sleep(probeInterval)
		if _, err := b.dial(t); err != nil {
			t.Errorf("dial after the broker's return: got %v, want success", err)
		}
	})
}

func TestRemovedBrokerIsForgotten(t *testing.T) {
	onBroker(t, &broker{}, func(t *testing.T, b *broker) {
		b.gone.Store(true)
		b.Suspect()
		time.Sleep(probeIdleTimeout + time.Minute)
		probes := b.connections.Load()
		time.Sleep(time.Hour)
		if probes == 0 || b.connections.Load() != probes || b.IsUnreachable() {
			t.Errorf("got %d probes, %d an hour later, unreachable %v; want some, then no more, and false",
				probes, b.connections.Load(), b.IsUnreachable())
		}
	})
}

func TestDistantAndSlowBroker(t *testing.T) {
	onBroker(t, &broker{connectsIn: 4 * time.Second, answersIn: 20 * time.Second}, func(t *testing.T, b *broker) {
		for range 10 {
			if _, err := b.dial(t); err != nil {
				t.Fatal(err)
			}
		}
		b.Suspect()
		time.Sleep(SlowResponseTimeout)
		if b.IsUnreachable() {
			t.Error("the broker is unreachable, want a late response to a probe to count")
		}
	})
}

func TestFrozenBroker(t *testing.T) {
	onBroker(t, &broker{answersIn: time.Hour}, func(t *testing.T, b *broker) {
		b.Suspect()
		if _, err := b.dial(t); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if !b.IsUnreachable() || !b.IsUnresponsiveFor(timeout) || !b.endpoint.awaitsFirstResponse() {
			t.Error("a frozen broker that accepts connections counts as responsive, want it unreachable")
		}
	})
}

// The client's own attempts time out, as with a certificate that makes a handshake hang. It also leaves without its
// answers.
func TestClientCannotCondemnBroker(t *testing.T) {
	onBroker(t, &broker{}, func(t *testing.T, b *broker) {
		b.Try(t.Context(), func() error {
			for range 60_000 {
				b.Suspect()
				time.Sleep(time.Millisecond)
				if b.IsUnreachable() {
					t.Fatal("a healthy broker counts as unreachable")
				}
			}
			return os.ErrDeadlineExceeded
		})

		if probes := b.connections.Load(); b.IsUnreachable() || probes > 120 {
			t.Errorf("got %d probes in a minute and unreachable %v, want at most 120 and false",
				probes, b.IsUnreachable())
		}
	})
}

// A flood has filled the broker's backlog, so even probes get no connection.
func TestAnswersOutweighProbes(t *testing.T) {
	onBroker(t, &broker{}, func(t *testing.T, b *broker) {
		b.gone.Store(true)
		for range 60 {
			b.Suspect()
			time.Sleep(time.Second)
			if b.IsUnreachable() {
				t.Fatal("a broker that answers others counts as unreachable")
			}
			b.RecordResponse()
		}
	})
}
