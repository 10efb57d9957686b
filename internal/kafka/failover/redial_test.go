package failover

import (
	"context"
	"errors"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

func TestRedialEndsAtTheReadDeadline(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dials := 0
		hangUpThenHang := func(ctx context.Context) (net.Conn, error) {
			dials++
			if dials > 1 {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			client, balancer := net.Pipe()
			time.AfterFunc(time.Millisecond, func() { balancer.Close() })
			return client, nil
		}

		conn, err := DialBalanced(t.Context(), 5*time.Second, hangUpThenHang)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()

		began := time.Now()
		if err := conn.SetReadDeadline(began.Add(time.Second)); err != nil {
			t.Fatal(err)
		}

		_, err = conn.Read(make([]byte, 1))
		if took := time.Since(began); !errors.Is(err, os.ErrDeadlineExceeded) || dials != 2 || took != time.Second {
			t.Errorf("the read ended with %v after %v and %d dials, want a time-out after 1s and 2 dials",
				err, took, dials)
		}
	})
}
