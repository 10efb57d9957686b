package proxy

import (
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Outage is a time in which the proxy cannot connect to a broker, or to any. The proxy looks for outages every ten
// seconds.
type Outage struct {
	Upstream   string // the address of the broker, or with AllBrokers the bootstrap addresses
	AllBrokers bool
	Since      time.Time
	Ended      bool
}

var unreachableDesc = prometheus.NewDesc("ackproxy_upstream_unreachable",
	"1 for the bootstrap listener while no broker responds. Also 1 for a broker that a client failed to reach within the last minute, and that has not been reached since.",
	[]string{"listener", "upstream"}, nil)

// routeCollector names the brokers that cannot be reached. Their addresses come from the settings and from the cluster.
type routeCollector struct{ srv *Server }

// Describe implements prometheus.Collector.
func (routeCollector) Describe(out chan<- *prometheus.Desc) { out <- unreachableDesc }

// Collect implements prometheus.Collector.
func (c routeCollector) Collect(out chan<- prometheus.Metric) {
	for _, r := range c.srv.topology.Reachability() {
		value := 0.0
		if r.Unreachable {
			value = 1
		}
		out <- prometheus.MustNewConstMetric(unreachableDesc, prometheus.GaugeValue, value, r.Route,
			strings.ToValidUTF8(r.Upstream, "?"))
	}
}
