package consumertest

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/chaos"
)

func TestStallNamesLongestHoldAndLock(t *testing.T) {
	start := time.Now()
	at := func(seconds time.Duration) time.Time { return start.Add(seconds * time.Second) }
	running := &consumerProcess{}
	frozen := &consumerProcess{
		signals: []*injectedFault{{ProcessFault: &chaos.ProcessFault{Do: chaos.Freeze}, at: at(1)}},
	}
	quick := &hold{process: running, deliveredAt: at(0), ackType: policy.Accept, ackedAt: at(1)}

	for want, other := range map[string]*hold{
		"as long as 17s, although its lock lasts 2s":      {process: running, deliveredAt: at(3)},
		"its longest hold, 1s, was within the lock of 2s": {process: frozen, deliveredAt: at(0)},
	} {
		test := &trial{
			tracker:   &recordTracker{entries: []*recordState{{holds: []*hold{quick}}, {holds: []*hold{other}}}},
			timings:   timings{maxStall: 19 * time.Second, lockDuration: 2 * time.Second},
			stoppedAt: at(20),
		}
		if got := test.causeOfStall().sentence; !strings.Contains(got, want) {
			t.Errorf("got %q, want %q in it", got, want)
		}
	}
}

// The broker answers the waiting fetch of a killed consumer, too. The next process then gets a redelivery, of which the
// proxy has seen the first delivery late or not at all.
func TestLossesAfterDeliveriesToAKilledConsumer(t *testing.T) {
	start := time.Now()
	at := func(ms time.Duration) time.Time { return start.Add(ms * time.Millisecond) }
	killedAt := func(ms time.Duration) *consumerProcess {
		kill := &injectedFault{ProcessFault: &chaos.ProcessFault{Do: chaos.Kill}, at: at(ms)}
		return &consumerProcess{signals: []*injectedFault{kill}}
	}
	late := &hold{process: killedAt(10), deliveredAt: at(11)}
	again := &hold{process: killedAt(40), deliveredAt: at(20), isRepeated: true, ackType: policy.Accept, ackedAt: at(30)}
	lost := []*recordState{
		{deliveries: 2, finalAckType: policy.Accept, holds: []*hold{late, again}},
		{deliveries: 1, finalAckType: policy.Accept, holds: []*hold{again}},
	}

	want := []string{
		"1 of them was accepted on a redelivery, after the consumer had been killed while it held the record.",
		"1 of them was accepted on a redelivery, after a delivery that had not reached the consumer.",
	}
	if got := (evidence{}).causeOfLosses(lost, lost).details; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestLossesJustBeforeAKill(t *testing.T) {
	start := time.Now()
	kill := &injectedFault{ProcessFault: &chaos.ProcessFault{Do: chaos.Kill}, at: start.Add(5 * time.Second)}
	process := &consumerProcess{signals: []*injectedFault{kill}}
	acceptedAfter := func(d time.Duration) *recordState {
		h := &hold{process: process, deliveredAt: start, ackType: policy.Accept, ackedAt: start.Add(d)}
		return &recordState{deliveries: 1, finalAckType: policy.Accept, holds: []*hold{h}}
	}
	lost := []*recordState{acceptedAfter(time.Second), acceptedAfter(4900 * time.Millisecond)}

	want := []string{"1 of them was accepted less than a second before the consumer was killed."}
	if got := (evidence{}).causeOfLosses(lost, lost).details; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
