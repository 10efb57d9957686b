package kafkaclient

import (
	"io"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/util/backoff"
)

// A client library dials ten times per second, at each broker in turn.
func TestConnectionsInTheSecondMinute(t *testing.T) {
	idle := func(*backoff.Urgency) {}
	for name, c := range map[string]struct {
		err         error
		brokers     int
		urge        func(*backoff.Urgency)
		least, most int
	}{
		"a wrong password":       {kerr.SaslAuthenticationFailed, 12, idle, 1, 3},
		"a balancer hangs up":    {io.EOF, 1, idle, 1, 3},
		"a record depends on it": {kerr.SaslAuthenticationFailed, 12, (*backoff.Urgency).RetryNow, 59, 60},
		"a shutdown":             {io.EOF, 1, (*backoff.Urgency).SkipBackoff, 600, 600},
		"a broker restarts":      {&net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}, 1, idle, 600, 600},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newReconnectLimiter(new(backoff.Urgency))
			dialForAMinute := func(urge func(*backoff.Urgency)) (connections int) {
				for i := range 600 {
					time.Sleep(100 * time.Millisecond)
					urge(r.urgency)
					broker := kgo.BrokerMetadata{Host: "broker", Port: int32(i % c.brokers)}
					err := r.checkDialAllowed(brokerHostPort(broker))
					if err == nil {
						connections++
						err = c.err
					}
					r.OnBrokerConnect(broker, 0, nil, err)
				}

				return connections
			}

			dialForAMinute(idle)
			if n := dialForAMinute(c.urge); n < c.least || n > c.most {
				t.Errorf("%s: %d connections, want %d to %d", name, n, c.least, c.most)
			}
			if err := r.checkDialAllowed("new-leader:1"); err != nil {
				t.Errorf("%s: a broker that has not failed: %v, want it dialled at once", name, err)
			}
		})
	}
}
