package plugins

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/policy"
)

// lapseSample is one way in which a member fails to acknowledge its records.
type lapseSample struct {
	name   string
	reason policy.LapseReason
	text   string
	lock   time.Duration
}

var lapseSamples = []lapseSample{
	{name: "crash", reason: policy.ConnectionClosed, text: "the connection has closed", lock: time.Minute},
	{name: "expiry", reason: policy.LockExpired, text: "the lock has expired", lock: 100 * time.Millisecond},
}

// eventResult is a delivery or a lapse that the plugin has observed.
type eventResult struct {
	Sample string `json:"sample"`
	Event  string `json:"event"` // "delivery" or "lapse"
	Text   string `json:"text"`
}

// eventLog has what the proxy has shown to its observers.
type eventLog struct {
	outcomes, deliveries, lapses atomic.Uint64
	lapseByMember                sync.Map // of policy.LapseReason
}

// countSentTo returns how many events were for the plugin.
func (l *eventLog) countSentTo(r *trialReport) uint64 {
	count := l.outcomes.Load()
	if r.ObservesDeliveries {
		count += l.deliveries.Load()
	}
	if r.ObservesLapses {
		count += l.lapses.Load()
	}
	return count
}

// Delivered implements policy.LeaseObserver.
func (t *trial) Delivered(d *policy.Delivery) {
	if len(d.Acquired) > 0 {
		t.events.deliveries.Add(1)
	}
}

// Lapsed implements policy.LeaseObserver.
func (t *trial) Lapsed(l *policy.Lapse) {
	t.events.lapses.Add(1)
	t.events.lapseByMember.Store(l.Member, l.Why)
}

func (t *trial) runLapseSamples(ctx context.Context, limits *policy.DeliveryLimits) {
	r := t.report
	if t.traffic.deliveries == 0 {
		r.EventsSkipped = true
		return
	}

	for _, s := range lapseSamples {
		if err := t.deliverAndLapse(ctx, s); err != nil {
			r.addProblem("%s: %v", s.name, err)
			return
		}

		limit := limits.Of(t.traffic.group)
		offsets := formatOffsetRange(policy.Piece{First: t.traffic.offset, Last: t.traffic.offset + 2})
		records := fmt.Sprintf("%s of %s/%d, attempt %d of %d (%s)",
			offsets, t.traffic.topic, t.traffic.partition, t.traffic.deliveries, limit.Count, limit.Source)
		if r.ObservesDeliveries {
			r.Events = append(r.Events, eventResult{Sample: s.name, Event: "delivery", Text: records})
		}
		if r.ObservesLapses {
			r.Events = append(r.Events, eventResult{Sample: s.name, Event: "lapse", Text: records + ": " + s.text})
		}
	}
}

// deliverAndLapse returns when the plugin has observed the sample.
func (t *trial) deliverAndLapse(ctx context.Context, s lapseSample) error {
	before := t.plugin.Stats()
	if err := t.broker.setLockDuration(ctx, s.lock); err != nil {
		return fmt.Errorf("the check cannot continue, because of the embedded broker: %w", err)
	}
	m, err := t.broker.deliverToNewMember(ctx, t.proxyAddr)
	if err != nil {
		return fmt.Errorf("the check cannot continue, because of the embedded broker: %w", err)
	}

	if s.reason == policy.ConnectionClosed {
		m.client.Close()
	} else {
		defer m.client.Close()
	}

	hasLapsed := t.pollUntil(ctx, func() bool {
		reason, _ := t.events.lapseByMember.Load(m.id)
		return reason == s.reason
	})
	if !hasLapsed {
		return fmt.Errorf("the check cannot continue: the proxy has not noticed that %s", s.text)
	}
	return t.awaitPluginObserved(ctx, before)
}

func (b *broker) setLockDuration(ctx context.Context, lock time.Duration) error {
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	request.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeBroker,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
			{Name: "group.share.record.lock.duration.ms", Value: new(fmt.Sprint(lock.Milliseconds()))},
		},
	}}
	_, err := request.RequestWith(ctx, b.direct)
	return err
}
