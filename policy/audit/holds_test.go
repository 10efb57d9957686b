package audit

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/ackproxy/ackproxy/policy"
)

// holder plays a member with the offsets 0 to 9 of a partition, locked for 30 s. Times are seconds since the delivery.
type holder struct {
	t     *testing.T
	a     *Auditor
	lease policy.Acquisition
}

// deliver begins a delivery that is as old now, at noon, as it will be when it lapses.
func (h *holder) deliver(lapsesAfter float64, count int16, markers ...int64) {
	at := noon.Add(-seconds(lapsesAfter))
	h.lease = policy.Acquisition{
		First:         0,
		Last:          9,
		DeliveryCount: count,
		Acquired:      at,
		LockUntil:     at.Add(30 * time.Second),
	}
	d := delivery(h.lease)
	d.Markers = markers
	h.a.Delivered(&d)
}

func seconds(n float64) time.Duration { return time.Duration(n * float64(time.Second)) }

func (h *holder) outcome(after float64, first, last int64, kind int8, code int16) *policy.Outcome {
	o := answered(share(h.t, orders(4, batch(first, last, kind))), row(ordersID, 4, code))
	o.Request.Held = []policy.Held{{TopicID: ordersID, Partition: 4, Acquired: []policy.Acquisition{h.lease}}}
	o.Request.Received = h.lease.Acquired.Add(seconds(after))
	return o
}

func (h *holder) ack(after float64, first, last int64, kind int8, code int16) {
	h.a.Observe(h.outcome(after, first, last, kind, code))
}

func (h *holder) lapse(first, last int64, why policy.LapseReason) {
	part := h.lease
	part.First = first
	part.Last = last
	h.a.Lapsed(&policy.Lapse{Delivery: delivery(part), Why: why})
}

// holdCounts are the metrics of one group and topic.
type holdCounts struct{ held, seconds, nearLock, redelivered, expired, late float64 }

func holdCountsOf(t *testing.T, reg *prometheus.Registry) (c holdCounts) {
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}

	for _, f := range families {
		for _, m := range f.Metric {
			switch h := m.Histogram; f.GetName() {
			case "ackproxy_share_hold_seconds":
				c.held += float64(h.GetSampleCount())
				c.seconds += h.GetSampleSum()
			case "ackproxy_share_lock_used_ratio":
				for _, b := range h.Bucket {
					if b.GetUpperBound() == 0.8 {
						c.nearLock += float64(h.GetSampleCount() - b.GetCumulativeCount())
					}
				}
			}
		}
	}

	_, c.redelivered = seriesOf(t, reg, "ackproxy_share_redeliveries_total")
	_, c.expired = seriesOf(t, reg, "ackproxy_share_expired_locks_total")
	_, c.late = seriesOf(t, reg, "ackproxy_share_late_acks_total")
	return c
}

func TestHoldMetrics(t *testing.T) {
	t.Parallel()
	const refused = 121
	cases := map[string]struct {
		play func(h *holder)
		want holdCounts
	}{
		"in time": {func(h *holder) {
			h.deliver(0, 1)
			h.ack(2, 0, 5, policy.Accept, 0)
			h.ack(25, 6, 9, policy.Release, 0)
		}, holdCounts{held: 10, seconds: 112, nearLock: 4}},
		"renewed": {func(h *holder) {
			h.deliver(0, 1)
			h.ack(20, 0, 9, policy.Renew, 0)
			h.lease.LockUntil = h.lease.Acquired.Add(seconds(620))
			h.ack(600, 0, 9, policy.Accept, 0)
		}, holdCounts{held: 10, seconds: 6000}},
		"hangs": {func(h *holder) {
			h.deliver(32, 2)
			h.lapse(0, 9, policy.LockExpired)
		}, holdCounts{redelivered: 10, expired: 10}},
		"refused twice after the lapse": {func(h *holder) {
			h.deliver(32, 1)
			h.lapse(0, 9, policy.LockExpired)
			h.ack(40, 0, 9, policy.Accept, refused)
			h.ack(41, 0, 9, policy.Accept, refused)
		}, holdCounts{held: 10, seconds: 400, nearLock: 10, expired: 10, late: 10}},
		"refused before the lapse": {func(h *holder) {
			h.deliver(32, 1)
			h.ack(31, 0, 4, policy.Reject, refused)
			h.lapse(0, 9, policy.LockExpired)
		}, holdCounts{held: 5, seconds: 155, nearLock: 5, expired: 10, late: 5}},
		"late without an error": {func(h *holder) {
			h.deliver(0, 1)
			h.ack(30.125, 0, 1, policy.Accept, 0)
			h.ack(31, 2, 9, policy.Accept, 0)
		}, holdCounts{held: 10, seconds: 308.25, nearLock: 10, expired: 8, late: 8}},
		"refused in time is no hang": {func(h *holder) {
			h.deliver(32, 1)
			h.ack(1, 0, 9, policy.Accept, refused)
			h.lapse(0, 9, policy.LockExpired)
		}, holdCounts{held: 10, seconds: 10}},
		"crashes": {func(h *holder) {
			h.deliver(5, 1)
			h.lapse(0, 9, policy.ConnectionClosed)
		}, holdCounts{}},
		"delivered again before the proxy notices": {func(h *holder) {
			h.deliver(29.9, 1)
			h.lapse(0, 9, policy.Redelivered)
		}, holdCounts{expired: 10}},
		"gets its expired records again": {func(h *holder) {
			h.deliver(30, 1)
			h.lapse(0, 9, policy.Redelivered)
			h.deliver(0, 2)
			h.ack(2, 0, 9, policy.Accept, 0)
		}, holdCounts{held: 10, seconds: 20, redelivered: 10, expired: 10, late: 10}},
		"a new leader": {func(h *holder) {
			h.deliver(32, 1)
			h.lapse(0, 9, policy.LeaderChanged)
		}, holdCounts{}},
		"a marker lapses": {func(h *holder) {
			h.deliver(32, 2, 9, 10)
			h.ack(1, 0, 8, policy.Accept, 0)
			h.lapse(9, 9, policy.LockExpired)
		}, holdCounts{held: 9, seconds: 9, redelivered: 9}},
		"markers are acknowledged": {func(h *holder) {
			h.deliver(0, 1, 4, 9)
			h.ack(1, 9, 9, policy.Gap, 0)
			h.ack(1, 0, 8, policy.Accept, 0)
		}, holdCounts{held: 8, seconds: 8}},
		"claims": {func(h *holder) {
			h.deliver(0, 1)
			h.a.Observe(claimed(h.outcome(40, 0, 9, policy.Accept, 0)))
			h.a.Observe(claimed(h.outcome(40, 0, 9, policy.Accept, refused)))
			h.ack(1, 8, 1<<62, policy.Accept, refused)
		}, holdCounts{held: 2, seconds: 2}},
	}

	for name, c := range cases {
		for _, log := range []struct{ sink, acquisitions bool }{{true, true}, {true, false}, {false, false}} {
			t.Run(fmt.Sprint(name, log), func(t *testing.T) {
				reg := prometheus.NewRegistry()
				lines := &buffer{}
				cfg := Config{Registerer: reg, OmitAcquisitions: !log.acquisitions}
				if log.sink {
					cfg.Sinks = []Sink{{Type: Writer, W: lines}}
				}

				h := &holder{t: t, a: start(t, cfg)}
				c.play(h)
				stop(t, h.a)

				if got := holdCountsOf(t, reg); got != c.want {
					t.Errorf("hold metrics: got %+v, want %+v", got, c.want)
				}
				if bytes.Contains(lines.b.Bytes(), []byte("share.acquire")) != log.acquisitions {
					t.Errorf("want share.acquire events only with acquisitions, which is %v; got\n%s",
						log.acquisitions, lines.b.Bytes())
				}
			})
		}
	}
}
