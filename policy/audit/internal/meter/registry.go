package meter

import (
	"errors"
	"fmt"

	"github.com/prometheus/client_golang/prometheus"
)

// Registry creates metrics that several audit logs may share. Each method returns a vector that works, even after an
// error.
type Registry struct {
	Registerer prometheus.Registerer // nil: nothing is registered
	Err        error                 // the errors of all registrations so far

	registered []prometheus.Collector
}

// Counter returns a new vector, or the registered one with the same description.
func (r *Registry) Counter(name, help string, labels ...string) *prometheus.CounterVec {
	return registerOrReuse(r, prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels))
}

// Gauge is Counter for a gauge.
func (r *Registry) Gauge(name, help string, labels ...string) *prometheus.GaugeVec {
	return registerOrReuse(r, prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: name, Help: help}, labels))
}

// UnregisterAll removes what r has registered, if its log cannot start.
func (r *Registry) UnregisterAll() {
	for _, c := range r.registered {
		r.Registerer.Unregister(c)
	}
	r.registered = nil
}

func registerOrReuse[C prometheus.Collector](r *Registry, c C) C {
	if r.Registerer == nil {
		return c
	}

	err := r.Registerer.Register(c)
	if err == nil {
		r.registered = append(r.registered, c)
		return c
	}
	if duplicate, ok := errors.AsType[prometheus.AlreadyRegisteredError](err); ok {
		if existing, ok := duplicate.ExistingCollector.(C); ok {
			return existing
		}
	}

	r.Err = errors.Join(r.Err, fmt.Errorf("audit metrics: %w", err))
	return c
}
