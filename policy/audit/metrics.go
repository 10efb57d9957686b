package audit

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/ackproxy/ackproxy/policy/audit/internal/meter"
	"github.com/ackproxy/ackproxy/policy/audit/internal/record"
	"github.com/ackproxy/ackproxy/policy/audit/internal/stream"
)

// metrics has the metrics of one log.
type metrics struct {
	meter          *meter.Meter // nil if another log counts the acknowledgements
	stream         stream.Counters
	queueBytes     prometheus.Gauge
	suppressed     prometheus.Counter
	intentFailures prometheus.Counter
	backlogBytes   *prometheus.GaugeVec   // by stream and sink
	backlogFill    *prometheus.GaugeVec   // by stream and sink
	sendErrors     *prometheus.CounterVec // by stream and sink
}

func newMetrics(r *meter.Registry, cfg Config, lookup *record.Lookup) *metrics {
	m := &metrics{meter: meter.New(r, cfg.MaxSeries, cfg.Policies, lookup)}
	events := r.Counter("ackproxy_audit_events_total", "Audit events that were written (written) or lost (dropped).",
		"stream", "result")
	m.stream.Written = events.WithLabelValues(cfg.Name, "written")
	m.stream.Dropped = events.WithLabelValues(cfg.Name, "dropped")
	m.suppressed = r.Counter("ackproxy_audit_suppressed_total",
		"Audit events omitted during a flood of requests that refer to no known delivery, and that the broker cannot have applied.",
		"stream").WithLabelValues(cfg.Name)
	m.stream.HeadSeq = r.Gauge("ackproxy_audit_head_seq", "Sequence number of the last line of the audit log.",
		"stream").WithLabelValues(cfg.Name)
	m.queueBytes = r.Gauge("ackproxy_audit_queue_bytes", "Bytes that wait to be written to the audit log.", "stream").
		WithLabelValues(cfg.Name)
	m.intentFailures = r.Counter("ackproxy_audit_intent_failures_total",
		"Requests whose acknowledgements could not be journalled.", "stream").WithLabelValues(cfg.Name)
	m.backlogBytes = r.Gauge("ackproxy_audit_backlog_bytes", "Bytes of audit events in the backlog of a sink.",
		"stream", "sink")
	m.backlogFill = r.Gauge("ackproxy_audit_backlog_fill_ratio",
		"Fraction of a sink's backlog capacity that is in use. At 1, new audit events are dropped.", "stream", "sink")
	m.sendErrors = r.Counter("ackproxy_audit_send_errors_total",
		"Failed attempts to write to the topics of a Kafka sink.", "stream", "sink")
	return m
}
