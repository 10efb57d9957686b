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

func TestSmallerBatchesAreAdvisedOnlyIfTheyAreQuicker(t *testing.T) {
	t.Parallel()
	perRecord := func(_ int, records int) float64 { return 0.125 * float64(records) }
	for name, c := range map[string]struct {
		takes       func(poll, records int) float64 // with a lock of 10 s
		wantsAdvice bool
	}{
		"work in bulk": {func(int, int) float64 { return 11.5 }, false},
		"work in bulk, just within the lock for small polls": {func(_, records int) float64 {
			return 9.5 + 0.02*float64(records)
		}, false},
		"work per record": {perRecord, true},
		"work per record, and one slow small batch": {func(poll, records int) float64 {
			return map[bool]float64{true: 11.5, false: perRecord(poll, records)}[poll == 3]
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			l := logtest.Log{Version: "0.12.0"}
			w := newTraffic(1)
			for poll := range 12 {
				records := []int{100, 2}[poll%2]
				at := float64(15 * poll)
				if takes := c.takes(poll, records); takes > 10 {
					w.late(l.Member("pod-a"), at, records, takes)
				} else {
					w.deliver(l.Member("pod-a"), at, records).Ack(at+takes, "accept")
				}
			}

			found := ofKind(reportOn(l.String(), ledger.Options{}, ledger.ExternalFacts{}), LockTooShort)
			if len(found) != 1 {
				t.Fatalf("got %+v, want one finding of the kind %s", found, LockTooShort)
			}
			f := found[0]
			if (f.Rule != "") != c.wantsAdvice || (f.EnoughBatchSize > 0) != c.wantsAdvice || f.EnoughLockMs == 0 {
				t.Errorf("got %q with the rule %q, want a longer lock, and smaller batches: %t", f.Text, f.Rule, c.wantsAdvice)
			}
		})
	}
}
