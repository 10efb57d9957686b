package failover

import (
	"errors"
	"io"
	"net"
	"syscall"
	"testing"
	"time"
)

func TestVerifyAfterIdle(t *testing.T) {
	const verifyTimeout = 150 * time.Millisecond
	for name, c := range map[string]struct {
		idle, response, wantAfter time.Duration
		want                      error
	}{
		"kept":          {3 * time.Minute, 20 * time.Millisecond, 20 * time.Millisecond, nil},
		"dropped":       {3 * time.Minute, time.Hour, verifyTimeout, syscall.ETIMEDOUT},
		"busy and late": {time.Second, 5 * time.Second, 5 * time.Second, nil},
	} {
		onBroker(t, &broker{}, func(t *testing.T, b *broker) {
			client, peer := net.Pipe()
			go io.Copy(io.Discard, peer)
			conn := b.VerifyAfterIdle(client, verifyTimeout)
			defer conn.Close()
			time.Sleep(c.idle)

			startedAt := time.Now()
			conn.Write([]byte{1})
			defer time.AfterFunc(c.response, func() { peer.Write([]byte{1}) }).Stop()
			_, err := conn.Read(make([]byte, 1))
			if took := time.Since(startedAt); !errors.Is(err, c.want) || took != c.wantAfter {
				t.Errorf("%s: got %v after %v, want %v after %v", name, err, took, c.want, c.wantAfter)
			}
			time.Sleep(time.Second)
			if _, err := conn.Write([]byte{1}); !errors.Is(err, c.want) {
				t.Errorf("%s: the next request got %v, want %v", name, err, c.want)
			}
		})
	}
}
