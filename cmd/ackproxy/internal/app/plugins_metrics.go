package app

import (
	"github.com/prometheus/client_golang/prometheus"
)

// pluginCollector exports the counters of the plugins as metrics.
type pluginCollector []plugin

func pluginDesc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("ackproxy_plugin_"+name, help, append([]string{"policy"}, labels...), nil)
}

var (
	pluginUp     = pluginDesc("up", "1 if the plugin's process is healthy, 0 if not.")
	pluginStarts = pluginDesc("starts_total", "Starts of the plugin's process.")
	pluginFailed = pluginDesc("failed_starts_total",
		"Starts after which the plugin's process did not become healthy.")
	pluginDecisions = pluginDesc("answers_total",
		"Decisions of the plugin: in time, late, or for an unknown request.", "result")
	pluginOutcomes = pluginDesc("outcomes_total",
		"Outcomes that the plugin received (taken) or missed (dropped).", "result")
	pluginErrors = pluginDesc("failed_outcomes_total",
		"Outcomes that the plugin received and could not handle, for example after an exception in Python.")
	pluginQueued = pluginDesc("queued_outcomes", "Outcomes queued for the plugin.")
)

// Describe implements prometheus.Collector.
func (c pluginCollector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{pluginUp, pluginStarts, pluginFailed, pluginDecisions, pluginOutcomes,
		pluginErrors, pluginQueued} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (c pluginCollector) Collect(ch chan<- prometheus.Metric) {
	for _, p := range c {
		count := func(d *prometheus.Desc, n uint64, result ...string) {
			ch <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(n),
				append([]string{p.Name()}, result...)...)
		}

		s := p.Stats()
		up := 0.0
		if p.Ready() == nil {
			up = 1
		}

		ch <- prometheus.MustNewConstMetric(pluginUp, prometheus.GaugeValue, up, p.Name())
		count(pluginStarts, s.Starts)
		count(pluginFailed, s.FailedStarts)
		count(pluginDecisions, s.Answered, "in_time")
		count(pluginDecisions, s.Late, "late")
		count(pluginDecisions, s.Unknown, "unknown")
		count(pluginOutcomes, s.Observed, "taken")
		count(pluginOutcomes, s.Dropped, "dropped")
		count(pluginErrors, s.FailedOutcomes)
		ch <- prometheus.MustNewConstMetric(pluginQueued, prometheus.GaugeValue, float64(s.Queued), p.Name())
	}
}
