package failover

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

// onSlowBroker runs a test after a broker has responded late.
func onSlowBroker(t *testing.T, test func(*testing.T, *broker)) {
	onBroker(t, &broker{answersIn: 15 * time.Second}, func(t *testing.T, b *broker) {
		b.Suspect()
		time.Sleep(b.answersIn + time.Second)
		if !b.RespondsLate() {
			t.Fatal("the broker is not slow after a late response, want it to be")
		}
		test(t, b)
	})
}

func TestMonitorsShareProbes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		defer sharedEndpoints.Clear()
		shared, other := &broker{answersIn: time.Hour}, &broker{answersIn: time.Hour}
		suspect := func(b *broker, transport string) {
			m := NewMonitor(Config{Timeout: timeout, Connect: b.connect, Transport: transport})
			t.Cleanup(m.Close)
			m.Health("kafka:9092").Suspect()
			time.Sleep(time.Millisecond)
		}

		for range 4 {
			suspect(shared, "one CA")
		}

		suspect(other, "another CA")

		time.Sleep(time.Minute)
		shared.connections.Store(0)
		other.connections.Store(0)
		time.Sleep(time.Minute)

		for _, b := range []*broker{shared, other} {
			if probes := b.connections.Load(); probes < 2 || probes > 4 {
				t.Errorf("got %d probes in the second minute, want 2 to 4 for each transport", probes)
			}
		}
	})
}

func TestSlowBrokerStaysReachableUntilItDies(t *testing.T) {
	onSlowBroker(t, func(t *testing.T, b *broker) {
		synctest.Wait()
		b.connections.Store(0)
		b.probes.Store(0)
		for second := range 600 {
			b.Suspect()
			time.Sleep(time.Second)
			if !b.RespondsLate() {
				t.Fatalf("the broker no longer counts as slow after %d s, want it to", second)
			}
		}

		const maxProbes = 38 // one in 16 s, which is the shortest gap that the jitter allows
		synctest.Wait()
		probes := b.probes.Load()
		if probes > maxProbes {
			t.Errorf("got %d probes in ten minutes, want at most %d", probes, maxProbes)
		}
		// The suspicion and probeWhileSlow can both dial before either has its connection.
		if dials := b.connections.Load(); dials > 2*probes {
			t.Errorf("got %d dials for %d probes, want at most two for each", dials, probes)
		}

		b.gone.Store(true)
		time.Sleep(b.answersIn + time.Second)
		b.Suspect()
		time.Sleep(SlowResponseTimeout)

		if !b.IsUnreachable() || b.RespondsLate() {
			t.Error("the dead broker counts as slow, want unreachable")
		}
	})
}

func TestRecoveredBrokerFailsOverQuickly(t *testing.T) {
	onSlowBroker(t, func(t *testing.T, b *broker) {
		b.recovered.Store(true)
		time.Sleep(40 * time.Second)
		b.gone.Store(true)
		b.Suspect()
		time.Sleep(timeout)
		if !b.IsUnreachable() {
			t.Errorf("the broker is reachable %v after its death, want unreachable", timeout)
		}
	})
}

func TestBackoffCondemnsNoHealthyBroker(t *testing.T) {
	onBroker(t, &broker{answersIn: time.Hour}, func(t *testing.T, b *broker) {
		b.Suspect()
		time.Sleep(20 * time.Second)
		b.recovered.Store(true)
		b.RecordResponse()
		b.Suspect()
		time.Sleep(timeout)
		if b.IsUnreachable() {
			t.Error("the recovered broker is unreachable, want a probe before the verdict")
		}
	})
}

// lateHandshakes has the broker's side of each connection.
type lateHandshakes struct{ peers []net.Conn }

func (l *lateHandshakes) connector(identity string) Connector {
	return Connector{
		Identity: identity,
		Dial: func(context.Context, string) (net.Conn, error) {
			conn, peer := net.Pipe()
			l.peers = append(l.peers, peer)
			return conn, nil
		},
		Handshake: func(ctx context.Context, socket net.Conn) (net.Conn, error) {
			return socket, sleep(ctx, 7*time.Second)
		},
	}
}

func TestRetryAdoptsOnlyItsOwnHandshake(t *testing.T) {
	for identity, wantDials := range map[string]int{"alice": 1, "bob": 2} {
		onBroker(t, &broker{answersIn: 7 * time.Second}, func(t *testing.T, b *broker) {
			var handshakes lateHandshakes
			startedAt := time.Now()
			_, err := b.Connect(t.Context(), handshakes.connector("alice"))
			if !IsNoResponse(err) || time.Since(startedAt) != timeout {
				t.Fatalf("got %v after %v, want a timeout after %v", err, time.Since(startedAt), timeout)
			}

			time.Sleep(3 * time.Second)
			_, err = b.Connect(t.Context(), handshakes.connector(identity))
			if err != nil || len(handshakes.peers) != wantDials {
				t.Errorf("%s got error %v after %d dials, want a connection after %d",
					identity, err, len(handshakes.peers), wantDials)
			}

			handshakes.peers[0].SetReadDeadline(time.Now().Add(time.Hour))
			_, err = handshakes.peers[0].Read(make([]byte, 1))
			if closed, wantClosed := err == io.EOF, identity != "alice"; closed != wantClosed {
				t.Errorf("after the retry of %s, the first connection is closed: %v, want %v",
					identity, closed, wantClosed)
			}
		})
	}
}

func TestBackgroundWorkYieldsToClients(t *testing.T) {
	for urgent, want := range map[bool]time.Duration{false: 7*time.Second + clientHeadStart, true: 0} {
		onSlowBroker(t, func(t *testing.T, b *broker) {
			go b.Connect(t.Context(), new(lateHandshakes).connector("client"))
			synctest.Wait()
			startedAt := time.Now()
			err := b.YieldToClients(t.Context(), func() bool { return urgent })
			if waited := time.Since(startedAt); err != nil || waited != want {
				t.Errorf("urgent: %v: waited %v with error %v, want %v", urgent, waited, err, want)
			}
		})
	}
}

func TestSlowResponseOutlastsTimeoutButNotInterruption(t *testing.T) {
	onSlowBroker(t, func(t *testing.T, b *broker) {
		client, peer := net.Pipe()
		conn := b.Watch(client)
		time.AfterFunc(15*time.Second, func() { peer.Write([]byte{1}) })
		conn.SetReadDeadline(time.Now().Add(10 * time.Second))
		if _, err := conn.Read(make([]byte, 1)); err != nil {
			t.Errorf("got %v, want the late response", err)
		}

		startedAt := time.Now()
		conn.SetReadDeadline(startedAt.Add(10 * time.Second))
		time.AfterFunc(time.Second, func() { conn.SetDeadline(time.Now()) })
		_, err := conn.Read(make([]byte, 1))
		if !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(startedAt) != time.Second {
			t.Errorf("got %v after %v, want an interruption after 1s", err, time.Since(startedAt))
		}
	})
}

func TestAttemptTimeoutGrowsWithLatency(t *testing.T) {
	const base = 15 * time.Second
	for latency, want := range map[time.Duration]time.Duration{
		100 * time.Millisecond: base,
		time.Second:            base + roundTripsPerAttempt*time.Second,
		14 * time.Second:       maxAttempt,
	} {
		onBroker(t, &broker{}, func(t *testing.T, b *broker) {
			startedAt := time.Now()
			attemptCtx, cancel := b.monitor.WithAttemptTimeout(t.Context(), base)
			defer cancel()
			ctx, cancelChild := context.WithCancel(attemptCtx)
			defer cancelChild()
			for sleep(ctx, latency) == nil {
				b.monitor.recordWait(time.Now().Add(-latency))
			}
			if took := time.Since(startedAt); took != want || ctx.Err() != context.DeadlineExceeded {
				t.Errorf("latency %v: got %v after %v, want a timeout after %v", latency, ctx.Err(), took, want)
			}
		})
	}
}
