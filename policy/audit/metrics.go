package audit

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/golang-lru/v2/simplelru"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/ackproxy/ackproxy/policy"
)

const (
	otherLabel       = "_other"       // an error code that this release does not know, or a policy beyond maxPolicies
	unknownLabel     = "_unknown"     // an unknown name, or a group that was not sent
	unconfirmedLabel = "_unconfirmed" // the broker has not confirmed the group and topic that the client claims
)

// metrics are the metrics of one auditor. It finds each series once and keeps it, so that counting needs no allocation.
type metrics struct {
	counting sync.Mutex // held while an outcome is counted; guards the series

	acksVec, failuresVec, anomaliesVec, editsVec *prometheus.CounterVec // nil if another auditor counts these

	written, dropped    prometheus.Counter
	queueBytes, headSeq prometheus.Gauge
	droppedN            atomic.Uint64

	edits map[string]*editSeries

	groups      map[string]*groupSeries           // by label
	recent      *simplelru.LRU[*series, struct{}] // the series in groups; the least recently used one is replaced by a new one
	unconfirmed *series                           // for everything that the broker has not confirmed

	registerer prometheus.Registerer
	registered []prometheus.Collector
}

// owners says which open auditor counts the acknowledgements in a vector. When the auditor closes, the vector stays
// registered with its counts.
var owners sync.Map // *prometheus.CounterVec to *metrics

// editSeries has the counters of one policy, by policy.Action.
type editSeries [len(editNames)]prometheus.Counter

// maxPolicies limits the policies that have their own series. Normally the configuration sets their number. The limit
// matters if names change with each reload.
const maxPolicies = 100

// newMetrics registers the metrics, or uses those that are already registered. If another open auditor with the same
// registerer counts acknowledgements, this one does not.
func newMetrics(cfg Config) (*metrics, error) {
	m := &metrics{groups: make(map[string]*groupSeries), edits: make(map[string]*editSeries), registerer: cfg.Registerer}
	var err error
	m.recent, err = simplelru.NewLRU(cfg.MaxSeries, func(s *series, _ struct{}) { m.forget(s) })
	counter := func(name, help string, labels ...string) *prometheus.CounterVec {
		vec := prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
		return register(m, vec, &err)
	}
	gauge := func(name, help string) prometheus.Gauge {
		vec := register(m, prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: name, Help: help}, []string{"stream"}), &err)
		return vec.WithLabelValues(cfg.Name)
	}
	acks := counter("ackproxy_share_acks_total", "Acknowledged records, by type of acknowledgement and the broker's answer.",
		"group", "topic", "type", "carrier", "verdict")
	failures := counter("ackproxy_share_ack_errors_total", "Refused acknowledgements, one for each partition of a request, by error.", "group", "topic", "error")
	anomalies := counter("ackproxy_share_anomalies_total", "Unexpected requests and answers.", "group", "kind")
	edits := counter("ackproxy_policy_edits_total", "Records whose acknowledgement a policy changed or withheld.", "policy", "action")
	if _, taken := owners.LoadOrStore(acks, m); !taken {
		m.acksVec, m.failuresVec, m.anomaliesVec, m.editsVec = acks, failures, anomalies, edits
	}
	m.begin(cfg.Policies)
	events := counter("ackproxy_audit_events_total", "Audit events that were written (written) or lost (dropped).", "stream", "result")
	m.written, m.dropped = events.WithLabelValues(cfg.Name, "written"), events.WithLabelValues(cfg.Name, "dropped")
	m.queueBytes = gauge("ackproxy_audit_queue_bytes", "Bytes that wait to be written to the audit log.")
	m.headSeq = gauge("ackproxy_audit_head_seq", "Sequence number of the last line of the audit log.")
	if err != nil {
		m.unregister()
		return nil, err
	}
	return m, nil
}

// register returns c, or the collector with the same description if there is one already.
func register[C prometheus.Collector](m *metrics, c C, errp *error) C {
	if m.registerer == nil {
		return c
	}
	err := m.registerer.Register(c)
	var dup prometheus.AlreadyRegisteredError
	if errors.As(err, &dup) {
		if have, ok := dup.ExistingCollector.(C); ok {
			return have
		}
	}
	if err != nil {
		*errp = errors.Join(*errp, fmt.Errorf("audit metrics: %w", err))
		return c
	}
	m.registered = append(m.registered, c)
	return c
}

// release lets a later auditor count acknowledgements.
func (m *metrics) release() {
	if m.acksVec != nil {
		owners.CompareAndDelete(m.acksVec, m)
	}
}

// unregister removes what this auditor has registered, if it cannot start.
func (m *metrics) unregister() {
	m.release()
	for _, c := range m.registered {
		m.registerer.Unregister(c)
	}
	m.registered = nil
}

func (m *metrics) drop(events uint64) {
	m.droppedN.Add(events)
	m.dropped.Add(float64(events))
}

// edit counts records that a policy changed or withheld.
func (m *metrics) edit(name string, withheld bool, records int64) {
	if m.editsVec != nil {
		m.editsOf(name)[action(withheld)].Add(float64(min(records, policy.MostCounted)))
	}
}

// editsOf returns the counters of a policy. New ones start at 0.
func (m *metrics) editsOf(name string) *editSeries {
	s, ok := m.edits[name]
	if !ok {
		if len(m.edits) >= maxPolicies {
			name = otherLabel
		}
		if s, ok = m.edits[name]; !ok {
			s = new(editSeries)
			for a, did := range editNames {
				s[a] = m.editsVec.WithLabelValues(label(name), did)
			}
			m.edits[strings.Clone(name)] = s
		}
	}
	return s
}

// begin creates the series that do not depend on clients, at 0. Prometheus sees no increase in a series that first
// appears at 1.
func (m *metrics) begin(policies *policy.Chain) {
	m.unconfirmed = newSeries(&groupSeries{label: unconfirmedLabel, anomalies: make(map[string]prometheus.Counter)}, unconfirmedLabel)
	if m.acksVec == nil {
		return
	}
	m.failuresOf(m.unconfirmed, usualFailure)
	for _, kind := range anomalyNames {
		m.anomaliesOf(m.unconfirmed.group, kind)
	}
	policies.Failures(func(name string, _ policy.FailureMode) { m.editsOf(name) })
}
