package consumertest

import (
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
