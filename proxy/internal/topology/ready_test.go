package topology

import (
	"net"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

func TestTrafficKeepsTheProxyReady(t *testing.T) {
	t.Parallel()
	s, err := openTopology(Config{Bootstrap: "127.0.0.1:0", StateDir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer s.stop()

	longAgo := time.Now().Add(-2 * readinessWindow)
	s.reachedAt.Store(&longAgo)
	s.trafficAt.Store(&longAgo)
	withoutTraffic := s.Ready()
	s.RecordTraffic()
	if err := s.Ready(); err != nil || withoutTraffic == nil {
		t.Errorf("got %v without traffic and %v with traffic, want an error and nil", withoutTraffic, err)
	}
}

// Responses on open connections end each suspicion, so the Monitor would never probe the broker by itself.
func TestBrokerThatIsSlowOnlyForNewConnections(t *testing.T) {
	t.Parallel()
	const dialTimeout = 300 * time.Millisecond
	accepted := make(chan struct{}, 100)
	broker := serveEach(t, func(c net.Conn) {
		accepted <- struct{}{}
		c.Read(make([]byte, 200))
		<-time.After(2 * dialTimeout)
		c.Write([]byte{0, 0, 0, 0})
	})
	s, err := openTopology(Config{Bootstrap: "127.0.0.1:0", StateDir: t.TempDir(), DialTimeout: dialTimeout, Upstream: []string{broker}})
	if err != nil {
		t.Fatal(err)
	}
	defer s.stop()
	defer s.Monitor.Close()

	health := s.Monitor.Health(broker)
	go func() {
		for {
			select {
			case <-accepted:
				health.RecordResponse()
			case <-t.Context().Done():
				return
			}
		}
	}()
	testkit.Eventually(t, "the broker to count as slow", func() bool {
		_ = s.probeAny(s.cfg.Upstream, false) // it times out
		return health.RespondsLate()
	})
}
