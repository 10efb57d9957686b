//go:build simulation

package simulation

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/internal/util/contexts"
)

// member is a thread of a pod, with a share consumer of its own.
type member struct {
	*world
	pod, thread int
	random      *rand.Rand
}

func (w *world) startPod(pod int) stopFunc {
	w.triggers.fire(onJoin)
	time.Sleep(time.Microsecond) // a step that waits for the join comes first

	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	for thread := range w.plan.Threads {
		random := rand.New(rand.NewPCG(w.plan.Seed, uint64(w.now())+uint64(10*pod+thread)))
		m := &member{world: w, pod: pod, thread: thread, random: random}
		wg.Go(func() { m.consume(ctx) })
	}

	return func(isKill bool) {
		if host := podHost(pod); isKill {
			w.network.killProcessAt(host)
			defer w.network.block(func(r route) bool { return r.from == host }, false)()
		}
		cancel()
		wg.Wait()
	}
}

func (m *member) consume(ctx context.Context) {
	clientID := fmt.Sprintf("pod%d", m.pod)
	if !m.plan.SharesClientID {
		clientID += fmt.Sprint("-", m.thread)
	}
	options := []kgo.Opt{
		kgo.SeedBrokers(fmt.Sprint(siteHost(m.siteOf(m.pod)), ":", bootstrapPort)),
		kgo.Dialer(m.dialerAt(podHost(m.pod))),
		kgo.ClientID(clientID),
		kgo.ShareGroup(group),
		kgo.ConsumeTopics(topic),
		kgo.DisableClientMetrics(),
		kgo.ShareMaxRecords(int32(m.plan.BatchSize)),
		kgo.FetchMaxWait(m.plan.FetchWait),
	}
	if !m.plan.Prefetches {
		options = append(options, kgo.ShareMaxRecordsStrict())
	}
	client := must(kgo.NewClient(options...))
	defer client.Close()

	for ctx.Err() == nil {
		if batch := client.PollFetches(ctx).Records(); len(batch) > 0 {
			m.process(ctx, batch)
		}
	}
}

func (m *member) activeFault(kind stepKind) (step, bool) {
	return m.activeStep(kind, func(s step) bool { return s.concerns(m.pod, m.thread) })
}

// process finishes a batch even if the pod is told to stop, unless the member is too slow for that.
func (m *member) process(ctx context.Context, batch []*kgo.Record) {
	if delay := m.drawDelay(); delay > 0 && contexts.Sleep(ctx, delay) != nil {
		return
	}

	time.Sleep(time.Duration(len(batch)) * between(m.random, m.plan.WorkPerRecord/2, m.plan.WorkPerRecord*3/2))
	for _, r := range batch {
		ack := m.drawAck()
		if ack == kgo.AckAccept {
			m.broker.updateRecord(idOf(r), func(r *trackedRecord) { r.wasProcessed = true })
		}
		r.Ack(ack)
	}
}

func (m *member) drawDelay() time.Duration {
	if s, isActive := m.activeFault(stepStuck); isActive {
		return s.end() - m.now()
	}
	if _, isActive := m.activeFault(stepHang); isActive {
		return m.plan.Lock + between(m.random, time.Second, 10*time.Second)
	}
	if s, isActive := m.activeFault(stepSlow); isActive {
		return time.Duration((0.2 + 0.2*s.Share) * float64(m.plan.Lock))
	}
	return 0
}

func (m *member) drawAck() kgo.AckStatus {
	if s, isActive := m.activeFault(stepRejects); isActive && m.random.Float64() < s.Share {
		return kgo.AckReject
	}
	if s, isActive := m.activeFault(stepReleases); isActive && m.random.Float64() < s.Share {
		return kgo.AckRelease
	}
	return kgo.AckAccept
}
