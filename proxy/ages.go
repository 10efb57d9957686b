package proxy

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/ackproxy/ackproxy/internal/util/metriclabel"
	"github.com/ackproxy/ackproxy/proxy/internal/leases"
)

// maxAgeSeries limits the pairs of group and topic, as for the metrics of acknowledgements.
const maxAgeSeries = 1000

var ageDesc = prometheus.NewDesc("ackproxy_share_oldest_held_seconds",
	"Time since the delivery of the oldest record that a member holds, across Renews, or 0 if none is held.",
	[]string{"group", "topic"}, nil)

var unansweredDesc = prometheus.NewDesc("ackproxy_share_unanswered_seconds",
	"Time since a lock expired, if the member is still connected and has acknowledged nothing since; otherwise 0.",
	[]string{"group", "topic"}, nil)

var absentDesc = prometheus.NewDesc("ackproxy_share_absent_seconds",
	"Time since a member closed a connection with unacknowledged records, if it has sent only heartbeats since, or 0.",
	[]string{"group", "topic"}, nil)

// ageCollector reads the leases when Prometheus scrapes, so connections do no work for it. Its labels are safe: only a
// broker's response creates a lease.
type ageCollector struct{ srv *Server }

// Describe implements prometheus.Collector.
func (ageCollector) Describe(out chan<- *prometheus.Desc) {
	out <- ageDesc
	out <- unansweredDesc
	out <- absentDesc
}

// Collect implements prometheus.Collector.
func (c ageCollector) Collect(out chan<- prometheus.Metric) {
	type labels struct{ group, topic string }
	oldest := map[labels]leases.Age{}
	for _, age := range c.srv.leases.Ages() {
		topic, _ := c.srv.TopicName(age.TopicID)
		topic = c.srv.cfg.Wiring.SourceTopics.Of(age.Group, topic)
		series := labels{group: metriclabel.Of(age.Group), topic: metriclabel.Of(topic)}
		if known, ok := oldest[series]; ok || len(oldest) < maxAgeSeries {
			known.Oldest = max(known.Oldest, age.Oldest)
			known.Unanswered = max(known.Unanswered, age.Unanswered)
			known.Absent = max(known.Absent, age.Absent)
			oldest[series] = known
		}
	}

	for series, age := range oldest {
		out <- prometheus.MustNewConstMetric(ageDesc, prometheus.GaugeValue, age.Oldest.Seconds(),
			series.group, series.topic)
		out <- prometheus.MustNewConstMetric(unansweredDesc, prometheus.GaugeValue, age.Unanswered.Seconds(),
			series.group, series.topic)
		out <- prometheus.MustNewConstMetric(absentDesc, prometheus.GaugeValue, age.Absent.Seconds(),
			series.group, series.topic)
	}
}
