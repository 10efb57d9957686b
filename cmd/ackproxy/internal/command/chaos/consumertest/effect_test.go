package consumertest

import (
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/chaos"
)

// TestSignsOfLife tells requests that were on their way at a signal from those that only a living consumer can send.
func TestSignsOfLife(t *testing.T) {
	at := time.Now()
	before, after := at.Add(-time.Second), at.Add(time.Second)
	for _, c := range []struct {
		do               chaos.ProcessAction
		opened, acquired time.Time
		epoch            int32
		want             string
	}{
		{chaos.Kill, before, before, 5, ""},
		{chaos.Kill, before, before, -1, "closed its session"},
		{chaos.Kill, before, after, 5, "went on working"},
		{chaos.Kill, after, before, 0, "connected again"},
		{chaos.Freeze, before, before, 5, ""},
		{chaos.Freeze, before, after, 5, "went on working"},
		{chaos.Terminate, before, after, -1, ""},
	} {
		s := &faultSchedule{}
		hit := &injectedFault{
			ProcessFault: &chaos.ProcessFault{Do: c.do},
			count:        &chaos.Count{Struck: 1},
			process:      &process{},
			at:           at,
			wholeCommand: true,
		}

		s.checkRequestAfterSignal(hit, &policy.Request{Conn: &policy.Conn{Opened: c.opened}, SessionEpoch: c.epoch,
			Partitions: []policy.Partition{{Acquired: []policy.Acquisition{{Acquired: c.acquired}}}}})
		if !strings.Contains(s.noEffect, c.want) || (hit.count.Struck == 1) != (c.want == "") ||
			s.outputCut != "" && c.want == "" {
			t.Errorf("%+v: got reason %q and count %+v, want reason %q", c, s.noEffect, hit.count, c.want)
		}
	}
}

// TestMomentsAreSpread: with any seed, six kills reach each of the first three quarters of the work on a record.
func TestMomentsAreSpread(t *testing.T) {
	firsts := map[float64]bool{}
	for seed := range 100 {
		s := newFaultSchedule(&chaos.Scenario{Seed: seed})
		var quarters [4]bool
		for n := range 6 {
			quarters[int(4*s.workFractionForInjection(n))] = true
		}
		firsts[s.workFractionForInjection(0)] = true
		if !quarters[0] || !quarters[1] || !quarters[2] {
			t.Errorf("seed %d: got quarters %v, want the first three covered", seed, quarters)
		}
	}

	if len(firsts) != 100 {
		t.Errorf("distinct first moments of 100 seeds: got %d, want 100", len(firsts))
	}
}

// TestKillBeforePrinting: a careful consumer may die between its commit and its line, but only shortly before a key.
func TestKillBeforePrinting(t *testing.T) {
	again, once := &recordState{deliveries: 2}, &recordState{deliveries: 1}
	for _, c := range []struct {
		work, sinceKey time.Duration
		missing        []*recordState
		excused        bool
	}{
		{time.Millisecond, 0, []*recordState{again}, true},
		{time.Millisecond, 0, []*recordState{again, again}, false},
		{time.Millisecond, 0, []*recordState{once}, false},
		{time.Hour, time.Minute, []*recordState{again}, false},
		{time.Hour, time.Hour - printDelay/2, []*recordState{again}, true},
	} {
		test := &trial{pace: pace{keys: samples{c.work}}}
		m := &member{trial: test, current: &consumerProcess{lastKeyAt: time.Now().Add(-c.sinceKey)}}
		if m.isAboutToPrintKey() {
			test.schedule.lateKills++
		}
		if got := test.explainKeysLostToKills(c.missing); (got != "") != c.excused {
			t.Errorf("%+v: got explanation %q, want one: %t", c, got, c.excused)
		}
	}
}

// TestGarbledOutput: Maven's codes excuse one missing key for each SIGTERM, and a logger's codes do not.
func TestGarbledOutput(t *testing.T) {
	for line, excused := range map[string]bool{"\x1b[0ma-1\n": true, "\x1b[32ma-1\x1b[0m\n": false, "a-1\n": false} {
		test := &trial{
			printsDirectly: true,
			schedule:       faultSchedule{terminations: 1},
			printed:        newPrintedKeys(newIDSet([]Record{{ID: "a-1"}}, false), nil),
		}
		test.printed.addLine(outputLine{text: []byte(line)}, false)
		if got := test.explainKeysGarbledAtSIGTERM([]*recordState{{}}); (got != "") != excused ||
			test.explainKeysGarbledAtSIGTERM([]*recordState{{}, {}}) != "" {
			t.Errorf("%q: got explanation %q, want one: %t, and none for two missing keys", line, got, excused)
		}
	}
}
