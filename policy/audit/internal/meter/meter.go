// Package meter has the metrics of acknowledgements and deliveries. A [Meter] counts each record before any sink sees
// it, so no sink can hold up or change a count.
package meter

import (
	"sync"

	"github.com/hashicorp/golang-lru/v2/simplelru"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/ackproxy/ackproxy/internal/util/metriclabel"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/internal/join"
	"github.com/ackproxy/ackproxy/policy/audit/internal/record"
)

// otherLabel stands for an error code that this release does not know, or a policy beyond maxPolicies.
const otherLabel = "_other"

// maxPolicies limits the policies that have their own series. Normally the configuration sets their number. The limit
// matters if names change with each reload.
const maxPolicies = 100

// Meter counts acknowledgements. It finds each series once and keeps it, so that counting needs no allocation. It is
// safe for concurrent use. A nil Meter counts nothing.
type Meter struct {
	acksVec, failuresVec, anomaliesVec, editsVec *prometheus.CounterVec
	holdVecs                                     holdVecs
	lookup                                       *record.Lookup

	// mu guards the rest. The sequencer counts; a connection does so only for a record that finds the journal full.
	mu     sync.Mutex
	edits  map[string]*editSeries
	groups map[string]*groupSeries // by label
	// the series in groups; the least recently used one is replaced by a new one
	recent      *simplelru.LRU[*series, struct{}]
	unconfirmed *series // for everything that the broker has not confirmed
	latest      cachedSeries
	counted     *countedDeliveries
	requests    requestErrors
}

// meterByVec says which open Meter counts in a vector. When it closes, the vector stays registered with its counts.
var meterByVec sync.Map // *prometheus.CounterVec to *Meter

// editSeries has the counters of one policy, by join.Edit.
type editSeries [len(join.EditNames)]prometheus.Counter

// New registers the metrics, or uses those that are registered already. It returns nil if another open Meter counts in
// them. maxSeries must be positive. The caller must call Close.
func New(r *Registry, maxSeries int, policies *policy.Chain, lookup *record.Lookup) *Meter {
	m := &Meter{
		groups:  make(map[string]*groupSeries),
		edits:   make(map[string]*editSeries),
		lookup:  lookup,
		counted: newCountedDeliveries(),
	}

	m.acksVec = r.Counter("ackproxy_share_acks_total",
		"Acknowledged records, by type of acknowledgement and the broker's response.",
		"group", "topic", "type", "carrier", "verdict")
	m.failuresVec = r.Counter("ackproxy_share_ack_errors_total",
		"Refused acknowledgements, counted once per partition of a request, by error.",
		"group", "topic", "error")
	m.anomaliesVec = r.Counter("ackproxy_share_anomalies_total", "Unexpected requests and responses.", "group", "kind")
	m.editsVec = r.Counter("ackproxy_policy_edits_total", "Records whose acknowledgement a policy changed or withheld.",
		"policy", "action")
	m.holdVecs = newHoldVecs(r)
	m.requests = newRequestErrors(r, maxSeries)

	if _, taken := meterByVec.LoadOrStore(m.acksVec, m); taken {
		return nil
	}

	// only a size below 1 fails
	m.recent, _ = simplelru.NewLRU(maxSeries, func(s *series, _ struct{}) { m.deleteSeries(s) })

	// Prometheus sees no increase in a series that first appears at 1, so those that do not depend on clients begin at
	// 0.
	m.unconfirmed = newSeries(&groupSeries{
		label:     metriclabel.Unconfirmed,
		anomalies: make(map[string]prometheus.Counter),
	}, metriclabel.Unconfirmed)

	m.failureCounter(m.unconfirmed, expiredLockErrorName)
	for _, kind := range join.AnomalyNames {
		m.anomalyCounter(m.unconfirmed.group, kind)
	}

	policies.Failures(func(name string, _ policy.FailureMode) { m.editCounters(name) })
	return m
}

// Close lets a later Meter count.
func (m *Meter) Close() {
	if m != nil {
		meterByVec.CompareAndDelete(m.acksVec, m)
	}
}

// Count counts a record of this run. joined is the result for an exchange, and otherwise nil.
func (m *Meter) Count(r *record.Record, joined *join.Result) {
	if m == nil || r.Origin != "" {
		return
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	switch r.Kind {
	case record.KindExchange:
		m.countExchange(r, joined)
	case record.KindLease:
		m.countDeliveryOrLapse(r)
	case record.KindRequests:
		m.requests.countErrors(r)
	}
}

// countDeliveryOrLapse counts a delivery or a lapse. Both come from a broker's response, which confirms the group and
// the topic.
func (m *Meter) countDeliveryOrLapse(r *record.Record) {
	s := m.getSeriesCached(r.Actor.Group, join.TopicName(r, r.Lease.Topic, m.lookup))
	if r.Lease.Lapsed {
		m.countExpiredLocks(s, r.Actor.Member, &r.Lease)
	} else {
		m.countRedeliveriesAndSaveTxnMarkers(s, &r.Lease)
	}
}

func (m *Meter) countExchange(r *record.Record, joined *join.Result) {
	if r.Exchange.Kind == policy.Undecodable {
		m.anomalyCounter(m.unconfirmed.group, join.Undecodable).Inc()
	}
	for i := range joined.Partitions {
		m.countPartition(r, &joined.Partitions[i])
	}
	if s := joined.Summary; s != nil {
		m.countAcks(m.unconfirmed, r.Exchange.Carrier, &s.Rest, &s.Verdict)
	}
}

func (m *Meter) countPartition(r *record.Record, p *join.Partition) {
	s := m.unconfirmed // a client's claim alone must not create new series
	if p.Confirmed {
		s = m.getSeriesCached(r.Actor.Group, p.TopicName)
	}

	for _, kind := range p.Anomalies {
		m.anomalyCounter(s.group, kind).Inc()
	}

	for i := range p.Acks {
		ack := &p.Acks[i]
		if ack.Verdict.Reason == join.MissingInReply {
			m.anomalyCounter(s.group, join.MissingInReply).Inc()
		}
		m.countAcks(s, r.Exchange.Carrier, &ack.Totals, &ack.Verdict)
		if p.Held {
			m.observeHoldTimes(s, r, p, ack)
		}
		if ack.Changed || ack.Unsent {
			m.countEdits(ack.Ranges)
		}
	}
}

func (m *Meter) countEdits(ranges []join.Range) {
	for i := range ranges {
		r := &ranges[i]
		if action, edited := r.Edit(); edited && !r.Piece.AlreadySettled() {
			records := min(r.Records(), policy.MostCounted)
			m.editCounters(r.Piece.Policy)[action].Add(float64(records))
		}
	}
}

// editCounters returns the counters of a policy. New ones start at 0.
func (m *Meter) editCounters(policyName string) *editSeries {
	if m.edits[policyName] == nil && len(m.edits) >= maxPolicies {
		policyName = otherLabel
	}

	s := m.edits[policyName]
	if s == nil {
		s = new(editSeries)
		for action, did := range join.EditNames {
			s[action] = m.editsVec.WithLabelValues(metriclabel.Of(policyName), did)
		}
		m.edits[policyName] = s
	}
	return s
}
