package dlq

import (
	"fmt"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/ackproxy/ackproxy/policy/dlq/internal/outbox"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
	"github.com/ackproxy/ackproxy/policy/dlq/spool"
)

// metrics are the metrics of the policy. All have the label policy.
type metrics struct {
	fates         [len(fateNames)]prometheus.Counter
	payloads      map[letter.Payload]prometheus.Counter
	unseen        *prometheus.CounterVec // partitions with too many offsets, by what was done with them
	verdicts      *prometheus.CounterVec
	drained       *prometheus.CounterVec
	damaged       prometheus.Counter // damaged sections of the spool
	spoolLost     prometheus.Counter
	transactional prometheus.Counter
	notHeld       prometheus.Counter
	lostWithout   prometheus.Counter
	stoodDown     prometheus.Counter
	tookOver      *prometheus.CounterVec // partitions, by why the broker's own queue does not work

	all *prometheus.Registry
	in  prometheus.Registerer // where registry is registered; nil: nowhere
}

func newMetrics(p *Policy) *metrics {
	all := prometheus.NewRegistry()
	add := promauto.With(prometheus.WrapRegistererWith(prometheus.Labels{"policy": p.name}, prometheus.WrapRegistererWithPrefix("ackproxy_dlq_", all)))
	vec := func(name, help, of string) *prometheus.CounterVec {
		return add.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, []string{of})
	}
	one := func(name, help string) prometheus.Counter {
		return add.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
	}
	gauge := func(name, help string, value func() float64) {
		add.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, value)
	}
	ofSpool := func(name, help string, value func(*spool.Store) float64) {
		gauge(name, help, func() float64 {
			if s := p.outbox.Spool(); s != nil {
				return value(s)
			}
			return 0
		})
	}
	offsets := vec("offsets_total", "Offsets that needed a dead letter, by what was done.", "result")
	payloads := vec("letters_total", "Dead letters that have reached their topic, by whether they have a payload and where it came from.", "payload")
	m := &metrics{
		all:           all,
		unseen:        vec("partitions_over_limit_total", "Partitions that needed more than max_letters dead letters in one request, and did not get them all, by what was done.", "result"),
		verdicts:      vec("verdicts_total", "Rejected offsets that were forwarded, by the broker's response.", "verdict"),
		drained:       vec("drained_total", "Dead letters that left the spool, by result.", "result"),
		damaged:       one("spool_damaged_total", "Damaged parts of the spool's files, found when the spool was opened."),
		spoolLost:     one("spool_lost_total", "Dead letters that were lost from the open spool, because somebody truncated, overwrote or removed their file."),
		transactional: one("transactional_total", "Requests that rejected records in a transaction. They pass without dead letters."),
		notHeld:       one("not_held_total", "Ranges of offsets that a client rejected although the proxy did not see it receive them. They are forwarded as Releases."),
		lostWithout:   one("lost_without_dlq_total", "Records that were lost without a dead letter: their last delivery attempt ended without an acknowledgement, or the delivery limit had just been lowered."),
		stoodDown:     one("stood_down_total", "Partitions that were left to the broker's own dead-letter queue."),
		tookOver: vec("took_over_total",
			"Partitions for which the broker's own dead-letter queue is set up but does not work, so that the policy wrote the dead letters, by reason.", "why"),
		payloads: make(map[letter.Payload]prometheus.Counter),
	}
	for f, name := range fateNames {
		if fate(f) != pending {
			m.fates[f] = offsets.WithLabelValues(name)
		}
	}
	for _, kind := range [...]letter.Payload{letter.Full, letter.Refetched, letter.Unavailable, letter.Omitted} {
		m.payloads[kind] = payloads.WithLabelValues(string(kind))
	}
	for of, results := range map[*prometheus.CounterVec][]string{ // create the series at 0: Prometheus sees no increase in a series that first appears at 1
		m.drained:  {outbox.Delivered, outbox.WithoutPayload, outbox.Refused},
		m.verdicts: {answerAccepted, answerRefused, answerUnknown},
		m.unseen:   {fateNames[withheld], fateNames[forwarded], fateNames[closed]},
	} {
		for _, result := range results {
			of.WithLabelValues(result)
		}
	}
	transactions := vec("transaction_letters_total", "Deprecated: always 0, since no dead letter waits for a transaction.", "result")
	for _, result := range []string{"queued", "written", "aborted", "expired", "lost"} {
		transactions.WithLabelValues(result)
	}
	gauge("transaction_bytes", "Deprecated: always 0, since no dead letter waits for a transaction.", func() float64 { return 0 })
	gauge("memory_bytes", "Memory of dead letters that are being written to a topic or to the spool.", func() float64 { return float64(p.room.Used()) })
	gauge("breakers_open", "Groups with an open breaker.", func() float64 { return float64(p.brakes.opened(p.deps.Now())) })
	ofSpool("spool_bytes", "Size of the spool.", func(s *spool.Store) float64 { bytes, _ := s.Size(); return float64(bytes) })
	ofSpool("spool_age_seconds", "Age of the oldest dead letter in the spool that can still be delivered.",
		func(s *spool.Store) float64 { _, age := s.Size(); return age.Seconds() })
	ofSpool("spool_refused", "Dead letters in the spool that no topic accepts.",
		func(s *spool.Store) float64 { letters, _ := s.Aside(); return float64(letters) })
	ofSpool("spool_refused_bytes", "Size of the dead letters in the spool that no topic accepts.", func(s *spool.Store) float64 { _, bytes := s.Aside(); return float64(bytes) })
	gauge("spool_usable", "0 while the spool cannot be opened, its files are gone and cannot be written again, or its disk is full or fails, otherwise 1.", func() float64 {
		if p.outbox != nil && !p.outbox.Usable() {
			return 0
		}
		return 1
	})
	return m
}

// register registers all metrics or none.
func (m *metrics) register(in prometheus.Registerer) error {
	if in == nil {
		return nil
	}
	if err := in.Register(m.all); err != nil {
		return fmt.Errorf("metrics: %w", err)
	}
	m.in = in
	return nil
}

func (m *metrics) close() {
	if m.in != nil {
		m.in.Unregister(m.all)
	}
}
