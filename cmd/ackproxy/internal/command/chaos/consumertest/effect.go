package consumertest

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/util/contexts"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/chaos"
)

// This file checks in the proxy that a signal has had its effect. That also works where the consumer's process is not
// known.

const startRemedy = "Start it without a daemon or a container in between, for example with java -jar or gradle --no-daemon run"

// checkRequestAfterSignal looks at a request of a member that got a fault's signal. The request may have been on its
// way already.
func (s *faultSchedule) checkRequestAfterSignal(injected *injectedFault, r *policy.Request) {
	switch {
	case injected.Do == chaos.Terminate:
		if injected.wholeCommand && injected.process.hasExited() {
			s.outputCut = "the command ended before the consumer did, and may have taken its last output along. Start the consumer without a wrapper or a pipe"
		}
	case injected.Do == chaos.Kill && injected.wholeCommand && r.ClosesSession():
		s.markFaultIneffective(injected, "closed its session")
	case r.Conn.Opened.After(injected.at):
		s.markFaultIneffective(injected, "connected again")
	case acknowledgesDeliveryAfter(r, injected.at):
		s.markFaultIneffective(injected, "went on working")
	}
}

func acknowledgesDeliveryAfter(r *policy.Request, at time.Time) bool {
	return slices.ContainsFunc(r.Partitions, func(p policy.Partition) bool {
		return slices.ContainsFunc(p.Acquired, func(a policy.Acquisition) bool { return a.Acquired.After(at) })
	})
}

// markFaultIneffective records that a signal has not reached the consumer. sign says what the consumer has done.
func (s *faultSchedule) markFaultIneffective(injected *injectedFault, sign string) {
	if s.noEffect != "" {
		return
	}
	injected.count.Struck--
	s.noEffect = fmt.Sprintf("the consumer %s after the fault %s, so the signal has not reached it. %s",
		sign, injected.Name, startRemedy)
	s.outputCut = "the consumer has outlived the command that passes its output on. " + startRemedy
}

// checkKeyAfterSignal looks at a key that arrives after a fault. A program that only passes keys on does so at once.
func (s *faultSchedule) checkKeyAfterSignal(injected *injectedFault, at time.Time) {
	const atOnce = 50 * time.Millisecond
	if len(injected.readers) > 0 && at.Sub(injected.at) > atOnce {
		s.lateWork = fmt.Sprintf(
			"%s reads the consumer's output and printed keys after the kill, so work may have gone on. %s",
			injected.readers[0], storeRemedy)
	}
}

// awaitDisconnectAfterSignal waits for the connections of a command that has ended. If the consumer's own process got
// the signal, its end is proof enough.
func (m *member) awaitDisconnectAfterSignal(ctx context.Context, injected *injectedFault) {
	if !injected.wholeCommand {
		return
	}

	// the proxy keeps a connection until the broker has responded to a waiting fetch
	deadline := time.Now().Add(stopTimeout)
	for m.hasClientConnection() && contexts.Sleep(ctx, pollInterval/5) == nil {
		if time.Now().After(deadline) {
			m.trial.mu.Lock()
			defer m.trial.mu.Unlock()
			m.trial.schedule.markFaultIneffective(injected, "kept its connections")
			return
		}
	}
}

// hasClientConnection reports whether the member's proxy has a client.
func (m *member) hasClientConnection() bool {
	families, _ := m.app.Metrics.Gather() // the others are there even if one metric fails
	for _, family := range families {
		if family.GetName() == "ackproxy_connections" {
			return len(family.Metric) > 0 && family.Metric[0].GetGauge().GetValue() > 0
		}
	}
	return false
}
