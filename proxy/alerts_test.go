package proxy

import (
	"net"
	"strconv"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

// gaugeSum adds up the series of a collector's gauge that have a label with this value.
func gaugeSum(t *testing.T, c prometheus.Collector, name, labelValue string) (sum float64) {
	t.Helper()
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(c)

	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}

	for _, family := range families {
		for _, series := range family.Metric {
			for _, label := range series.Label {
				if family.GetName() == name && label.GetValue() == labelValue {
					sum += series.Gauge.GetValue()
				}
			}
		}
	}
	return sum
}

func TestUnreachableBrokerIsNamed(t *testing.T) {
	t.Parallel()
	good := script(t, answering(echo))
	dead := testkit.UnusedAddress(t)
	outages := make(chan Outage, 10)
	config := Config{Upstream: []string{good}, Nodes: map[int32]string{1: good, 2: dead}, OnOutage: func(o Outage) {
		outages <- o
	}}
	s := start(t, config, func(s *Server) { s.topology.ProbeInterval = 10 * time.Millisecond })
	unreachable := func(upstream string) float64 {
		return gaugeSum(t, s.metrics.routes, "ackproxy_upstream_unreachable", upstream)
	}
	connect := func(node int32) {
		address := net.JoinHostPort("127.0.0.1", strconv.Itoa(int(s.topology.Route(node).Advertised.Port)))
		if c, err := net.Dial("tcp", address); err == nil { // fails if the connection is reset at once
			c.Close()
		}
	}

	connect(1)
	connect(2)
	testkit.Eventually(t, "the dead broker", func() bool { return unreachable(dead) == 1 })

	if got := unreachable(good); got != 0 {
		t.Errorf("the good broker is unreachable: %v", got)
	}

	began := <-outages
	if began.Upstream != dead || began.AllBrokers || began.Ended {
		t.Errorf("start of the outage: got %+v, want an open outage of only %s", began, dead)
	}

	for range 100 { // however often clients try, it is one outage, so the next report must be its end
		connect(2)
	}

	returned, err := net.Listen("tcp", dead)
	if err != nil {
		t.Fatal(err)
	}
	defer returned.Close()

	connect(2)
	testkit.Eventually(t, "its return", func() bool { return unreachable(dead) == 0 })
	if ended := <-outages; ended != (Outage{Upstream: dead, Since: began.Since, Ended: true}) {
		t.Errorf("end of the outage: got %+v, want %+v with Ended set", ended, began)
	}

	none, _ := probed(t, Config{}, script(t, func(peer) {}))
	if got := gaugeSum(t, none.metrics.routes, "ackproxy_upstream_unreachable", "bootstrap"); got != 1 {
		t.Errorf("unreachable gauge before any response: got %v, want 1", got)
	}
}
