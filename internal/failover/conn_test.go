package failover

import (
	"context"
	"errors"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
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
				t.Errorf("alive: %v: %v after %v", alive, err, time.Since(began))
			}
		})
	}
}
