package fleet

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"
)

func describe(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("ackproxy_fleet_"+name, help+" Only from ackproxy live.", labels, nil)
}

var (
	proxiesDesc  = describe("proxies", "Proxies that send heartbeats (alive), or that fell silent within the last hour without a stop (silent).", "state")
	orphanedDesc = describe("orphaned_records", "Records that were on their last delivery when their proxy crashed or fell silent, within the last hour.")
	recordsDesc  = describe("records_total", "Records of the audit topic that were read, or skipped as foreign, newer or conflict.", "result")
	lagDesc      = describe("lag_records", "Records of the audit topic that are not read yet.")
	upDesc       = describe("topic_up", "1 while the audit topic can be read.")

	shareLagDesc = describe("share_lag_records", "Records of a partition that a share group has not settled, including those that members hold. Absent while that is unknown.",
		"group", "topic", "partition")
	startDesc = describe("share_start_offset", "Start offset of a share group in a partition: all records before it are settled. Absent while that is unknown.",
		"group", "topic", "partition")
)

// Describe implements prometheus.Collector.
func (p *Page) Describe(out chan<- *prometheus.Desc) {
	for _, desc := range []*prometheus.Desc{proxiesDesc, orphanedDesc, recordsDesc, lagDesc, upDesc, shareLagDesc, startDesc} {
		out <- desc
	}
}

// Collect implements prometheus.Collector.
func (p *Page) Collect(out chan<- prometheus.Metric) {
	s, up := p.monitor.summary(), int64(0)
	if s.Connected {
		up = 1
	}
	gauge := func(d *prometheus.Desc, n int64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(n), labels...)
	}
	gauge(proxiesDesc, s.alive, "alive")
	gauge(proxiesDesc, int64(len(s.silent)), "silent")
	gauge(orphanedDesc, s.orphaned)
	gauge(lagDesc, s.Lag)
	gauge(upDesc, up)
	for _, share := range p.lag.partitions() {
		labels := []string{share.Group, share.Topic, strconv.Itoa(int(share.Partition))}
		gauge(startDesc, share.Start, labels...)
		if share.Lag != nil {
			gauge(shareLagDesc, *share.Lag, labels...)
		}
	}
	for result, n := range map[string]int64{"read": s.lines, "foreign": s.Foreign, "newer": s.Newer, "conflict": s.Conflicts} {
		out <- prometheus.MustNewConstMetric(recordsDesc, prometheus.CounterValue, float64(n), result)
	}
}
