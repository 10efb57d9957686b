package report

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/clitest"
	"github.com/ackproxy/ackproxy/internal/inspect/findings"
	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
)

// The logs are from Kafka 4.4 and from the simulation. The paths were cut from their start events, so they do not verify.
func TestVerdictsOnRecordedLogs(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]struct {
		checks, findings string         // accounted and succeeds; the kinds, with ! if a finding has a rule
		balance          ledger.Balance // the zero value is not compared
	}{
		"replay-reaches-limit":   {"finding not_checked", "lost", ledger.Balance{Lost: 23}},
		"killed-during-replay":   {"finding finding", "failing! lost repeated log_incomplete", ledger.Balance{Accepted: 9200, Lost: 770, Unknown: 30}},
		"reset-sidecar":          {"ok finding", "outlier! repeated", ledger.Balance{Accepted: 566, DeadLetter: 32}},
		"bare-then-whole-letter": {"ok not_checked", "", ledger.Balance{DeadLetter: 1}},
		"resent-release":         {"ok finding", "repeated", ledger.Balance{Accepted: 1}},
		"healthy-file-in-use":    {checks: "ok ok"},
		"one-broker-after-idle":  {checks: "ok not_checked"},
		"one-broker-stays-idle":  {checks: "ok ok"},
		"outage-before-member":   {checks: "ok not_checked"},
		"restart-in-outage":      {checks: "ok finding", findings: "broker"},
		"thread-hangs-after-pod": {checks: "ok finding", findings: "outlier outlier! repeated"},
		"bulk-work":              {checks: "finding finding", findings: "lock_too_short lost repeated"},
		"crash-while-idle":       {checks: "ok ok"},
		"two-leader-moves":       {checks: "ok finding", findings: "failing outlier"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			files, err := filepath.Glob(filepath.Join("testdata", "verdicts", name+"*.jsonl.zst"))
			if err != nil || len(files) == 0 {
				t.Fatalf("got the files %v and the error %v, want a log", files, err)
			}

			d, _ := parse(t, clitest.RunWithStdin("", append([]string{"report", "-o", "json"}, files...)...))
			var kinds []string
			for _, f := range d.Findings {
				kinds = append(kinds, string(f.Kind)+strings.Repeat("!", min(len(f.Rule), 1)))
			}
			checks := fmt.Sprint(d.Checks[findings.Accounted], " ", d.Checks[findings.Succeeds])
			wantKinds := strings.Fields(want.findings)
			slices.Sort(kinds)
			slices.Sort(wantKinds)
			if checks != want.checks || !slices.Equal(kinds, wantKinds) {
				t.Errorf("got %q with the findings %v, want %q with %v", checks, kinds, want.checks, wantKinds)
			}

			want.balance.Add(&ledger.Balance{})
			if got := d.Topics[0].Balance; want.balance.Offsets > 0 && got != want.balance {
				t.Errorf("the balance is %+v, want %+v", got, want.balance)
			}
		})
	}
}
