package failover

import (
	"context"
	"errors"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

// A broker answers after a minute. The read waits for that only if the broker shows other signs of life.
func TestWatchedRead(t *testing.T) {
	for _, alive := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			m := NewMonitor(Config{Timeout: timeout, Connect: func(context.Context, string) (net.Conn, error) {
				if alive {
					return nil, syscall.ECONNREFUSED
				}
				return nil, syscall.ETIMEDOUT
			}})
			defer m.Close()

			client, broker := net.Pipe()
			answer := time.AfterFunc(time.Minute, func() { broker.Write([]byte{1}) })
			defer answer.Stop()

			began := time.Now()
			_, err := m.Health("broker").Watch(client).Read(make([]byte, 1))
			gaveUp := errors.Is(err, syscall.ETIMEDOUT) && time.Since(began) == overdueAfter+timeout
			if alive && err != nil || !alive && !gaveUp {
				t.Errorf("Read, broker alive %v: got %v after %v, want success if alive, or else ETIMEDOUT after overdueAfter+timeout",
					alive, err, time.Since(began))
			}
		})
	}
}

// A client could not even replace the connection while its DNS queries are lost.
func TestWatchedReadOutlivesDNS(t *testing.T) {
	t.Parallel()
	lost := &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		return nil, syscall.ETIMEDOUT
	}}
	m := NewMonitor(Config{
		Timeout: time.Millisecond,
		Connect: func(ctx context.Context, address string) (net.Conn, error) {
			return Dial(ctx, &net.Dialer{Timeout: time.Minute, Resolver: lost}, address)
		},
	})
	defer m.Close()

	health := m.Health("broker.test:9092")
	health.probeOnce(health.beginSilencePeriod().probeContext(t.Context()))
	testkit.Eventually(t, "the timeout", func() bool { return health.SuspectedFor() > 10*m.cfg.Timeout })
	if health.IsUnreachable() {
		t.Error("the broker is unreachable while only DNS failed, want it reachable")
	}
	client, _ := net.Pipe()
	w := health.Watch(client).(*watchedConn)
	w.reading = true
	w.checkOverdueRead()

	w.mu.Lock()
	defer w.mu.Unlock()

	w.reading = false
	if w.abandoned {
		t.Error("the connection was abandoned while only DNS failed, want it kept")
	}
}
