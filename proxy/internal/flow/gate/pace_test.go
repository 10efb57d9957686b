package gate

import (
	"slices"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/wiring/fetchlimit"
)

func TestWhatAPaceDoesToAFetch(t *testing.T) {
	t.Parallel()
	fit := fetchlimit.Limit{Reason: fetchlimit.SlowStarting, FitLock: true}
	five := fetchlimit.Limit{Reason: fetchlimit.ByRule, MaxRecords: 5}
	dry := fetchlimit.Limit{Reason: fetchlimit.ByRule, FitLock: true, DryRun: true}
	throttled := Pace{Fit: 20, QuotaWait: time.Minute}

	for name, c := range map[string]struct {
		limits          []fetchlimit.Limit
		pace            Pace
		acknowledges    bool
		records, pollMs int32
		wait            time.Duration
		quota           bool
	}{
		"nothing is measured yet": {limits: []fetchlimit.Limit{fit}, records: 1, pollMs: 500},
		"twenty fit": {
			limits:  []fetchlimit.Limit{fit},
			pace:    Pace{Fit: 20},
			records: 20,
			pollMs:  500,
		},
		"a rule is stricter": {
			limits:  []fetchlimit.Limit{fit, five},
			pace:    Pace{Fit: 20},
			records: 5,
			pollMs:  500,
		},
		"a cap without fit_lock": {
			limits:  []fetchlimit.Limit{five},
			pace:    Pace{Fit: 2},
			records: 5,
			pollMs:  500,
		},
		"a dry run": {limits: []fetchlimit.Limit{dry}, pace: throttled, records: 500, pollMs: 500},
		"a quota": {
			limits: []fetchlimit.Limit{five},
			pace:   throttled,
			pollMs: 500,
			wait:   maxPausedWait,
			quota:  true,
		},
		"a quota, with Accepts": {
			limits:       []fetchlimit.Limit{five},
			pace:         throttled,
			acknowledges: true,
			pollMs:       500,
			quota:        true,
		},
		"a quota after the cap": {pace: throttled, records: 500, pollMs: 500},
		"another broker has records": {
			limits:  []fetchlimit.Limit{five},
			pace:    Pace{MoreElsewhere: true},
			records: 5,
			pollMs:  1,
		},
		"the same, but without a limit": {pace: Pace{MoreElsewhere: true}, records: 500, pollMs: 500},
	} {
		d := Decide(Inputs{Limits: c.limits, Pace: c.pace}, Fetch{MaxRecords: 500, Acknowledges: c.acknowledges})
		request := usualRequest(2)
		request.MaxWaitMillis = 500
		got := forward(t, d, request, true)
		quota := slices.Contains(d.Limits, fetchlimit.Limit{Reason: fetchlimit.Quota})
		if got.MaxRecords != c.records || got.MaxWaitMillis != c.pollMs || d.Wait != c.wait || quota != c.quota {
			t.Errorf("%s: %d records within %d ms, a wait of %v, for a quota: %v; want %d, %d, %v and %v",
				name, got.MaxRecords, got.MaxWaitMillis, d.Wait, quota, c.records, c.pollMs, c.wait, c.quota)
		}
	}
}

func TestOnlyTheWaitForARateIsHalved(t *testing.T) {
	t.Parallel()
	usedUp := Fetch{MaxRecords: 500, MaxWait: 400 * time.Millisecond, HalveWait: true,
		Allowance: func(float64) (int32, time.Duration) { return 0, 400 * time.Millisecond }}
	rate := Decide(Inputs{Limits: []fetchlimit.Limit{{Rate: 1}}}, usedUp).Wait
	pause := Decide(Inputs{Limits: []fetchlimit.Limit{{Rate: 1}, {Pause: true}}}, usedUp).Wait
	if rate != 200*time.Millisecond || pause != 400*time.Millisecond {
		t.Errorf("the answer waits %v for a rate, and %v for a pause; want 200ms and 400ms", rate, pause)
	}
}

func TestSlowStartLeavesAFastMemberAlone(t *testing.T) {
	t.Parallel()
	limits := []fetchlimit.Limit{{Reason: fetchlimit.SlowStarting, FitLock: true}}
	for pace, want := range map[Pace]int32{
		{Fit: 600, WholeBatches: true}: Unlimited,
		{Fit: 600}:                     600,
		{Fit: 64, WholeBatches: true}:  64,
	} {
		d := Decide(Inputs{Limits: limits, Pace: pace}, Fetch{MaxRecords: 500})
		if d.Records != want || (d.Limits == nil) != (want == Unlimited) {
			t.Errorf("%+v: %d records because of %v, want %d, and a reason only for a limit",
				pace, d.Records, d.Limits, want)
		}
	}
}
