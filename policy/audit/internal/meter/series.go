package meter

import (
	"bytes"
	"cmp"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ackproxy/ackproxy/internal/util/metriclabel"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/internal/join"
)

const numCarriers = 3

// expiredLockErrorName is the error that brokers return when a lock has run out. Its counter starts at 0.
var expiredLockErrorName = join.ErrorName(121)

// groupSeries has the series of one group.
type groupSeries struct {
	label     string
	topics    map[string]*series // by label
	anomalies map[string]prometheus.Counter
}

// series has the counters for one group and topic.
type series struct {
	group    *groupSeries
	topic    string // the label
	acks     [len(join.Totals{})][numCarriers][join.NumStates]prometheus.Counter
	failures map[string]prometheus.Counter // by error name
	holds    holdSeries                    // zero for the series of what is unconfirmed
}

func newSeries(g *groupSeries, topic string) *series {
	return &series{group: g, topic: topic, failures: make(map[string]prometheus.Counter)}
}

// getSeriesCached returns the series for a group and a topic that the broker has confirmed. Names with the same label
// share a series, and so do a retry topic and its source topic.
func (m *Meter) getSeriesCached(group []byte, topic string) *series {
	if l := &m.latest; l.series != nil && l.topic == topic && bytes.Equal(l.group, group) {
		return l.series // it is the most recently used one already
	}
	s := m.getOrCreateSeries(group, m.lookup.SourceTopics.OfBytes(group, topic))
	m.latest = cachedSeries{series: s, group: append(m.latest.group[:0], group...), topic: topic}
	return s
}

// cachedSeries is a result of getSeriesCached.
type cachedSeries struct {
	series *series
	group  []byte
	topic  string
}

func (m *Meter) getOrCreateSeries(group []byte, topic string) *series {
	g, ok := m.groups[string(group)]
	if !ok {
		name := metriclabel.Of(string(group))
		g, ok = m.groups[name]
		if !ok {
			g = &groupSeries{
				label:     name,
				topics:    make(map[string]*series),
				anomalies: make(map[string]prometheus.Counter),
			}
			m.groups[name] = g
		}
	}

	s, ok := g.topics[cmp.Or(topic, metriclabel.Unknown)]
	if !ok {
		name := metriclabel.Of(topic)
		s, ok = g.topics[name]
		if !ok {
			s = newSeries(g, name)
			g.topics[name] = s
			m.failureCounter(s, expiredLockErrorName)
			s.holds = m.holdVecs.getOrCreateSeries(g.label, name)
		}
	}

	if _, ok := m.recent.Get(s); !ok {
		m.recent.Add(s, struct{}{})
	}
	return s
}

// deleteSeries deletes a series. The other series of its group stay.
func (m *Meter) deleteSeries(s *series) {
	g := s.group
	delete(g.topics, s.topic)
	m.holdVecs.deleteSeries(g.label, s.topic)

	for kind := range s.acks {
		for carrier := range s.acks[kind] {
			for state, c := range s.acks[kind][carrier] {
				if c != nil {
					m.acksVec.DeleteLabelValues(g.label, s.topic, join.TotalName(kind),
						policy.Carrier(carrier).String(), join.State(state).String())
				}
			}
		}
	}

	for name := range s.failures {
		m.failuresVec.DeleteLabelValues(g.label, s.topic, name)
	}

	if len(g.topics) == 0 {
		delete(m.groups, g.label)
		for kind := range g.anomalies {
			m.anomaliesVec.DeleteLabelValues(g.label, kind)
		}
	}
}

// countAcks counts one event: its records by type and, if the broker refused them, the failure.
func (m *Meter) countAcks(s *series, carrier policy.Carrier, sum *join.Totals, v *join.Verdict) {
	for kind, n := range sum {
		if n == 0 {
			continue
		}
		if s.acks[kind][carrier][v.State] == nil { // create the usual series at 0, so that alerts see the first refusal
			m.ackCounter(s, kind, carrier, join.Accepted)
			m.ackCounter(s, kind, carrier, join.Refused)
		}
		m.ackCounter(s, kind, carrier, v.State).Add(float64(min(n, policy.MostCounted)))
	}

	if v.State == join.Refused {
		m.failureCounter(s, join.ErrorName(v.Code)).Inc()
	}
}

func (m *Meter) ackCounter(s *series, kind int, carrier policy.Carrier, state join.State) prometheus.Counter {
	c := &s.acks[kind][carrier][state]
	if *c == nil {
		*c = m.acksVec.WithLabelValues(s.group.label, s.topic, join.TotalName(kind), carrier.String(), state.String())
	}
	return *c
}

func (m *Meter) failureCounter(s *series, errorName string) prometheus.Counter {
	if errorName == "" { // not a known Kafka error code: one series for all of them
		errorName = otherLabel
	}
	c, ok := s.failures[errorName]
	if !ok {
		c = m.failuresVec.WithLabelValues(s.group.label, s.topic, errorName)
		s.failures[errorName] = c
	}
	return c
}

func (m *Meter) anomalyCounter(g *groupSeries, kind string) prometheus.Counter {
	c, ok := g.anomalies[kind]
	if !ok {
		c = m.anomaliesVec.WithLabelValues(g.label, kind)
		g.anomalies[kind] = c
	}
	return c
}
