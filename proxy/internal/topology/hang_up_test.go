package topology

import (
	"context"
	"io"
	"net"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/kafka/failover"
	"github.com/ackproxy/ackproxy/policy"
)

func serveEach(t *testing.T, serve func(net.Conn)) (addr string) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() { ln.Close() })
	go func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				serve(c)
			}()
		}
	}()
	return ln.Addr().String()
}

func TestFrozenBrokerDoesNotHoldUpOneThatMindsTheProbe(t *testing.T) {
	t.Parallel()
	frozen := serveEach(t, func(c net.Conn) { _, _ = io.Copy(io.Discard, c) })
	mindsProbe := serveEach(t, func(c net.Conn) { _, _ = c.Read(make([]byte, 200)) })

	s, err := openTopology(Config{
		Bootstrap: "127.0.0.1:0", StateDir: t.TempDir(), DialTimeout: time.Second, Upstream: []string{mindsProbe},
		Nodes: map[int32]string{2: frozen},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer s.stop()

	probeTime, cancel := context.WithTimeout(t.Context(), failover.SlowResponseTimeout)
	defer cancel()

	c, err := s.Dial(s.Route(BootstrapNode), &policy.Principal{})
	if err != nil || c.Addr != mindsProbe || probeTime.Err() != nil {
		t.Fatalf("got %s, %v, want %s before the probe of the frozen broker has ended (%v)",
			c.Addr, err, mindsProbe, probeTime.Err())
	}
	c.Close()
}
