//go:build simulation

package simulation

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const maxTriggerWait = 150 * time.Second

// triggers wakes the steps that wait for an event.
type triggers struct {
	mu      sync.Mutex
	waiting map[trigger][]chan struct{}
}

func (t *triggers) fire(event trigger) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, fired := range t.waiting[event] {
		close(fired)
	}
	delete(t.waiting, event)
}

// await returns with the next such event. Other steps may prevent that, so it also returns after a while.
func (t *triggers) await(event trigger) {
	fired := make(chan struct{})
	t.mu.Lock()
	if t.waiting == nil {
		t.waiting = map[trigger][]chan struct{}{}
	}
	t.waiting[event] = append(t.waiting[event], fired)
	t.mu.Unlock()

	select {
	case <-fired:
	case <-time.After(maxTriggerWait + 5*time.Second):
	}
}

// activeStep returns a matching step of a kind that is under way.
func (w *world) activeStep(kind stepKind, matches func(step) bool) (step, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, s := range w.begunSteps {
		if s.Kind == kind && w.now() < s.end() && matches(*s) {
			return *s, true
		}
	}
	return step{}, false
}

// play waits for the time of a step, and does it.
func (w *world) play(s step) {
	defer w.unfinishedSteps.Add(-1)
	w.sleepUntil(s.From)
	if s.Trigger != "" {
		w.triggers.await(s.Trigger)
		time.Sleep(s.Delay + 2*time.Nanosecond) // the broker's state is read first
	}

	s.From = w.now()
	w.mu.Lock()
	w.begunSteps = append(w.begunSteps, &s)
	w.mu.Unlock()

	w.inject(s)
	w.sleepUntil(s.end())
	w.mu.Lock()
	s.Length = w.now() - s.From // a shutdown or a reset takes its time
	w.mu.Unlock()
}

// targets is what a step concerns.
type targets struct {
	pods, proxies        []*process
	sites                []int
	podHosts, proxyHosts []netip.Addr
}

func (w *world) targetsOf(s step) (t targets) {
	for pod := range w.plan.Pods {
		if !s.concerns(pod, s.Thread) && s.Kind != stepReset {
			continue
		}
		t.pods = append(t.pods, w.pods[pod])
		t.podHosts = append(t.podHosts, podHost(pod))
		if site := w.siteOf(pod); !slices.Contains(t.sites, site) {
			t.sites = append(t.sites, site)
			t.proxies = append(t.proxies, w.proxies[site-1])
			t.proxyHosts = append(t.proxyHosts, siteHost(site))
		}
	}
	return t
}

// inject does a step. The producer and the members look up the steps that concern them.
func (w *world) inject(s step) {
	t := w.targetsOf(s)
	waitForEnd := func() { w.sleepUntil(s.end()) }
	isToBroker := func(r route) bool {
		for node := range w.plan.Brokers {
			if r.to == brokerAddress(operatorSite, node).Addr() && (s.Broker == all || s.Broker == node) {
				return true
			}
		}
		return false
	}
	toBrokers := func(r route) bool { return isToBroker(r) && slices.Contains(t.proxyHosts, r.from) }

	switch s.Kind {
	case stepBurst:
		for i := range int(s.Share * 60 * float64(w.plan.Rate)) {
			w.produceOne(i % w.plan.Partitions)
		}
	case stepIdle:
		w.triggers.fire(onIdleStart)
		waitForEnd()
		w.triggers.fire(onIdleEnd)
	case stepOutage:
		defer w.network.block(toBrokers, s.IsSilent)()
		w.triggers.fire(onOutage)
		waitForEnd()
	case stepReboot:
		for _, partition := range w.broker.partitionsLedBy(s.Broker) {
			w.broker.forgetLocks(partition)
		}
		defer w.network.block(func(r route) bool { return isToBroker(r) && r.from != siteHost(operatorSite) }, false)()
		waitForEnd()
	case stepRolling:
		w.restartBrokersInTurn()
	case stepDLQDown:
		outage := kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Topic: dlqTopic, Err: kerr.NotEnoughReplicas, Count: -1}
		defer w.broker.Fault(outage).Remove()
		waitForEnd()
	case stepCut:
		routes := toBrokers
		if s.IsAtClients {
			routes = func(r route) bool { return slices.Contains(t.podHosts, r.from) }
		}
		for w.now() < s.end() {
			w.network.reset(routes, !s.IsSilent)
			time.Sleep(time.Second + s.Length%(5*time.Second))
		}
	case stepLeader:
		for _, partition := range w.broker.partitionsLedBy(s.Broker) {
			w.broker.moveLeader(partition)
		}
	case stepLeave, stepCrash:
		keepDown(t.pods, s.Kind == stepCrash, waitForEnd)
	case stepRestart, stepKill:
		keepDown(t.proxies, s.Kind == stepKill, waitForEnd)
	case stepWipe:
		if s.IsRenamed && w.plan.HasSidecars { // a sidecar dies with its pod
			t.proxies = append(t.proxies, t.pods...)
		}
		keepDown(t.proxies, true, func() {
			for _, site := range t.sites {
				w.loseDisk(site, s.IsSilent || s.IsRenamed)
				if s.IsRenamed {
					w.renamings[site].Add(1)
				}
			}
			waitForEnd()
		})
	case stepReset:
		keepDown(t.pods, false, func() {
			waitForEnd()
			if w.plan.HasSidecars { // the readers rightly doubt the order of two proxies' events that are closer
				time.Sleep(5 * time.Second)
			}
			w.resetGroup(s.Share)
			w.triggers.fire(onReset)
		})
	}
}

// restartBrokersInTurn moves the leaders and the coordinator away first, as a controlled shutdown does.
func (w *world) restartBrokersInTurn() {
	for node := range w.plan.Brokers {
		w.broker.handOver(int32(node))
		time.Sleep(handoverTime)

		address := brokerAddress(operatorSite, node).Addr()
		unblock := w.network.block(func(r route) bool { return r.to == address && r.from != siteHost(operatorSite) }, false)
		time.Sleep(downTime)
		unblock()
		time.Sleep(catchUpTime)
	}
}

// resetGroup makes the group read a share of its settled records again. It waits until the group is empty.
func (w *world) resetGroup(share float64) {
	for {
		offsets := w.broker.startOffsets()
		t := kmsg.AlterShareGroupOffsetsRequestTopic{Topic: topic}
		for partition := range offsets {
			offsets[partition] = int64(float64(offsets[partition]) * (1 - share))
			t.Partitions = append(t.Partitions, kmsg.AlterShareGroupOffsetsRequestTopicPartition{
				Partition:   int32(partition),
				StartOffset: offsets[partition],
			})
		}

		request := kmsg.AlterShareGroupOffsetsRequest{GroupID: group}
		request.Topics = append(request.Topics, t)
		err := kerr.ErrorForCode(must(request.RequestWith(context.Background(), w.client)).ErrorCode)
		if !errors.Is(err, kerr.NonEmptyGroup) {
			check(err)
			w.broker.recordReset(offsets)
			return
		}
		time.Sleep(5 * time.Second)
	}
}
