package audit

import (
	"context"
	"fmt"
	"math"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/internal/join"
)

func randomAlternating(n int) codec.AckBatch {
	types := make([]int8, n)
	for i := range types {
		types[i] = int8(1 + i%2)
	}
	return batch(0, int64(n-1), types...)
}

// TestMetrics: the counts are the same with and without a sink.
func TestMetrics(t *testing.T) {
	t.Parallel()
	for name, sinks := range map[string][]Sink{
		"none":     {{Type: None}},
		"no sinks": nil,
		"a sink":   {{Type: Writer, W: &buffer{}}},
	} {
		t.Run(name, func(t *testing.T) {
			reg := prometheus.NewRegistry()
			a := start(t, Config{Sinks: sinks, Registerer: reg})
			for range 3 {
				a.Observe(answered(share(t, orders(0, batch(0, 9, 1), batch(10, 10, 3), batch(11, 11, 99)),
					part{otherID, 1, orders(0, batch(0, 4, 2)).batches}),
					row(ordersID, 0, 0), row(otherID, 1, 121)))
			}

			refusedWhole := share(t, orders(0, batch(0, 9, 1)))
			refusedWhole.Reply.ErrorCode, refusedWhole.Request.Carrier = 123, policy.ShareFetch
			refusedWhole.Request.GroupID = nil
			a.Observe(refusedWhole)
			odd := share(t, orders(0, batch(0, 0, 1)))
			odd.Reply.ErrorCode, odd.Request.GroupID = 999, []byte("caf\xe9")
			a.Observe(odd)
			a.Observe(share(t, orders(0, batch(0, 1, 4)), orders(0, batch(0, 1, 4))))
			bad := share(t)
			bad.Kind = policy.Undecodable
			a.Observe(bad)
			stop(t, a)

			for _, c := range []struct {
				name   string
				want   float64
				labels []string // in the order of the label names
			}{
				{"ackproxy_share_acks_total", 30,
					[]string{"share_acknowledge", "orders", "orders.v1", "accept", "accepted"}},
				{"ackproxy_share_acks_total", 3,
					[]string{"share_acknowledge", "orders", "orders.v1", "reject", "accepted"}},
				{"ackproxy_share_acks_total", 3,
					[]string{"share_acknowledge", "orders", "orders.v1", "other", "accepted"}},
				{"ackproxy_share_acks_total", 15,
					[]string{"share_acknowledge", "orders", "_unknown", "release", "refused"}},
				{"ackproxy_share_acks_total", 10,
					[]string{"share_fetch", "_unknown", "orders.v1", "accept", "refused"}},
				{"ackproxy_share_acks_total", 2,
					[]string{"share_acknowledge", "orders", "orders.v1", "renew", "unknown"}},
				{"ackproxy_share_ack_errors_total", 3, []string{"INVALID_RECORD_STATE", "orders", "_unknown"}},
				{"ackproxy_share_ack_errors_total", 1,
					[]string{"INVALID_SHARE_SESSION_EPOCH", "_unknown", "orders.v1"}},
				{"ackproxy_share_ack_errors_total", 1, []string{"_other", "caf\uFFFD", "orders.v1"}},
				{"ackproxy_share_anomalies_total", 1, []string{"orders", "duplicate_ack"}},
				{"ackproxy_share_anomalies_total", 1, []string{"orders", "partition_missing_in_reply"}},
				{"ackproxy_share_anomalies_total", 1, []string{"_unconfirmed", "undecodable_share_frame"}},
			} {
				if got := metric(t, reg, c.name, c.labels...); got != c.want {
					t.Errorf("%s%v is %v, want %v", c.name, c.labels, got, c.want)
				}
			}
		})
	}
}

// A range that a client has invented cannot raise a counter so far that it can no longer grow by one.
func TestMadeUpRange(t *testing.T) {
	t.Parallel()
	reg := prometheus.NewRegistry()
	a := start(t, Config{Registerer: reg})
	for _, last := range []int64{math.MaxInt64 - 1, 0} {
		a.Observe(answered(share(t, orders(0, batch(0, last, 1))), row(ordersID, 0, 0)))
	}
	stop(t, a)
	if got := metric(t, reg, "ackproxy_share_acks_total", "share_acknowledge", "orders", "orders.v1", "accept",
		"accepted"); got != policy.MostCounted+1 {
		t.Errorf("counted records: got %v, want MostCounted+1", got)
	}
}

// seriesOf returns the number of series of a metric, and their sum.
func seriesOf(t *testing.T, reg *prometheus.Registry, name string) (n int, sum float64) {
	t.Helper()
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}

	for _, f := range families {
		if f.GetName() == name {
			for _, m := range f.Metric {
				n++
				sum += m.Counter.GetValue()
			}
		}
	}
	return n, sum
}

// TestInventedGroups: groups that clients invent do not push out the series of real groups, even if they have the same
// name.
func TestInventedGroups(t *testing.T) {
	t.Parallel()
	reg := prometheus.NewRegistry()
	a := start(t, Config{Registerer: reg, MaxSeries: 10})
	real := func() *policy.Outcome { return answered(share(t, orders(0, batch(0, 0, 1))), row(ordersID, 0, 0)) }
	a.Observe(real())
	before, _ := seriesOf(t, reg, "ackproxy_share_acks_total")

	for i := range 1000 {
		o := claimed(answered(share(t, orders(0, batch(0, 0, 1)), orders(0, batch(0, 0, 1))), row(ordersID, 0, 121)))
		switch i % 4 {
		case 1:
			o.Reply.ErrorCode, o.Reply.Partitions = 122, nil
		case 2:
			o.Reply = policy.Reply{State: policy.Lost, Received: noon}
		case 3:
			o.Kind = policy.Undecodable
		}

		if i%8 < 4 {
			o.Request.GroupID = fmt.Appendf(nil, "invented-%d", i)
		}
		a.Observe(o)
	}

	late := real()
	late.Request.GroupID = []byte("late")
	a.Observe(late)
	held := real() // refused, but the member did get records from there
	held.Reply.Partitions[0].ErrorCode = 121
	a.Observe(held)
	stop(t, a)

	for _, group := range []string{"orders", "late"} {
		if got := metric(t, reg, "ackproxy_share_acks_total", "share_acknowledge", group, "orders.v1", "accept",
			"accepted"); got != 1 {
			t.Errorf("got %v accepted records for group %s, want 1", got, group)
		}
	}

	if got := metric(t, reg, "ackproxy_share_ack_errors_total", "INVALID_RECORD_STATE", "orders",
		"orders.v1"); got != 1 {
		t.Errorf("refused partitions of orders: got %v, want 1", got)
	}
	if got := metric(t, reg, "ackproxy_share_acks_total", "share_acknowledge", "_unconfirmed", "_unconfirmed", "accept",
		"refused"); got != 500 {
		t.Errorf("refused unconfirmed records: got %v, want 500", got)
	}

	// Each group and topic has series for accepted and refused. Unconfirmed ones also have a series for unknown.
	if n, _ := seriesOf(t, reg, "ackproxy_share_acks_total"); n != before+2+3 && n != 2+2+3 {
		t.Errorf("acknowledgement series: got %d, want 7, or 5 more than the earlier %d", n, before)
	}

	// the last ones have no known delivery
	if n, sum := seriesOf(t, reg, "ackproxy_share_anomalies_total"); n != len(join.AnomalyNames) || sum != 750+250+750 {
		t.Errorf("anomalies: got %d series with sum %v, want one for each kind and 1750", n, sum)
	}
}

// TestSeriesBound: a new pair of group and topic replaces the least recently used one. The others keep counting.
func TestSeriesBound(t *testing.T) {
	t.Parallel()
	reg := prometheus.NewRegistry()
	a := start(t, Config{Registerer: reg, MaxSeries: 3})

	observe := func(group string) {
		o := answered(share(t, orders(0, batch(0, 0, 1))), row(ordersID, 0, 0))
		o.Request.GroupID = []byte(group)
		a.Observe(o)
		double := answered(share(t, orders(0, batch(0, 0, 1)), orders(0, batch(0, 0, 1))), row(ordersID, 0, 121))
		double.Request.GroupID = []byte(group)
		a.Observe(double)
	}

	for i := range 50 {
		observe("steady")
		observe(fmt.Sprintf("group-%d", i))
		observe("_unconfirmed") // a real group may have this name
	}

	stop(t, a)
	for name, want := range map[string]int{
		"ackproxy_share_acks_total":       3 * 2,
		"ackproxy_share_hold_seconds":     3,
		"ackproxy_share_ack_errors_total": 3 + 1,
		"ackproxy_share_anomalies_total":  3 + len(join.AnomalyNames),
	} {
		if n, _ := seriesOf(t, reg, name); n != want {
			t.Errorf("%s has %d series, want %d", name, n, want)
		}
	}

	for group, want := range map[string]float64{"steady": 50, "group-49": 1, "group-48": 0, "\uFFFDunconfirmed": 50} {
		if got := metric(t, reg, "ackproxy_share_acks_total", "share_acknowledge", group, "orders.v1", "accept",
			"accepted"); got != want {
			t.Errorf("%s: %v records, want %v", group, got, want)
		}
	}
}

// letters is a policy that changes nothing.
type letters struct{}

func (letters) Name() string          { return "letters" }
func (letters) Traits() policy.Traits { return policy.Traits{} }

func (letters) Decide(context.Context, *policy.Request) (policy.Verdict, error) {
	return policy.Verdict{}, nil
}

// TestSeriesFromStart: the series that alerts watch exist before anything happens.
func TestSeriesFromStart(t *testing.T) {
	t.Parallel()
	reg := prometheus.NewRegistry()
	chain, err := policy.NewChain(policy.Member{Policy: letters{}})
	if err != nil {
		t.Fatal(err)
	}

	a := start(t, Config{Registerer: reg, Policies: chain})
	for name, want := range map[string]int{
		"ackproxy_audit_events_total":     2,
		"ackproxy_share_anomalies_total":  len(join.AnomalyNames),
		"ackproxy_policy_edits_total":     2,
		"ackproxy_share_ack_errors_total": 1,
	} {
		if n, sum := seriesOf(t, reg, name); n != want || sum != 0 {
			t.Errorf("%s: %d series that sum up to %v, want %d", name, n, sum, want)
		}
	}

	a.Observe(answered(share(t, orders(0, batch(0, 0, 1))), row(ordersID, 0, 0)))
	stop(t, a)
	if n, sum := seriesOf(t, reg, "ackproxy_share_acks_total"); n != 2 || sum != 1 {
		t.Errorf("acknowledgements: got %d series with sum %v, want 2 (refused starts at 0) and 1", n, sum)
	}
	if n, _ := seriesOf(t, reg, "ackproxy_share_ack_errors_total"); n != 2 {
		t.Errorf("error series: got %d, want 2", n)
	}
}

// TestSharedRegisterer: two auditors with one registerer have separate metrics for their logs, and count
// acknowledgements once. After an auditor is closed, a new one continues its counts.
func TestSharedRegisterer(t *testing.T) {
	t.Parallel()
	reg := prometheus.NewRegistry()
	records := func() float64 {
		return metric(t, reg, "ackproxy_share_acks_total", "share_acknowledge", "orders", "orders.v1",
			"accept", "accepted")
	}

	o := answered(share(t, orders(0, batch(0, 0, 1))), row(ordersID, 0, 0))
	var b1, b2 buffer
	first := start(t, Config{Registerer: reg, Sinks: []Sink{{Type: Writer, W: &b1}}})
	second := start(t, Config{Registerer: reg, Name: "mine", Sinks: []Sink{{Type: Writer, W: &b2}}})
	first.Observe(o)
	second.Observe(o)
	stop(t, first)
	stop(t, second)

	if got := records(); got != 1 {
		t.Errorf("records after two auditors saw the same one: got %v, want 1", got)
	}

	third := start(t, Config{Registerer: reg, Sinks: []Sink{{Type: Writer, W: &b1}}})
	third.Observe(o)
	stop(t, third)

	if got := records(); got != 2 {
		t.Errorf("records after a restart: got %v, want 2", got)
	}

	for name, want := range map[string]float64{"audit": 6, "mine": 3} {
		if got := metric(t, reg, "ackproxy_audit_events_total", "written", name); got != want {
			t.Errorf("%s: %v events written, want %v", name, got, want)
		}
	}
}

// TestForeignMetric: if another metric already has one of the names, New returns an error, and registers nothing.
func TestForeignMetric(t *testing.T) {
	t.Parallel()
	reg := prometheus.NewRegistry()
	foreign := prometheus.NewGauge(prometheus.GaugeOpts{Name: "ackproxy_audit_head_seq", Help: "not ours"})
	reg.MustRegister(foreign)

	if _, err := New(Config{Registerer: reg}); err == nil {
		t.Fatal("New succeeded despite a conflicting metric, want an error")
	}

	mine := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "ackproxy_audit_events_total", Help: "Audit events that were written (written) or lost (dropped)."},
		[]string{"stream", "result"})
	if err := reg.Register(mine); err != nil {
		t.Errorf("the failed New left a metric registered: %v", err)
	}
}
