package findings

import (
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

func TestAdvisedLockIsOneThatBrokersAllow(t *testing.T) {
	const setting = "group.share.max.record.lock.duration.ms"
	for takes, want := range map[float64]struct{ namesSetting, hasLock bool }{
		24:   {false, true},
		92:   {true, true},
		4000: {false, false},
	} {
		var l logtest.Log
		w := newTraffic(1)
		for i := range 3 {
			w.late(l.Member("pod-a"), float64(i)*(takes+5), 100, takes)
		}

		r := read(t, New(ledger.Options{}), l.Lines()).Snapshot(ledger.ExternalFacts{})
		if brief(r) != string(LockTooShort) {
			t.Fatalf("work of %v s has the findings %q, want %s", takes, brief(r), LockTooShort)
		}

		f := r.Findings[0]
		if strings.Contains(f.Advice, setting) != want.namesSetting || (f.EnoughLockMs > 0) != want.hasLock {
			t.Errorf("work of %v s gets a lock of %d ms and the advice %q, want %+v",
				takes, f.EnoughLockMs, f.Advice, want)
		}
	}
}
