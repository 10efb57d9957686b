package consumertest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/chaos"
)

// TestNoFaults checks what a consumer hears that sent too few requests for any fault.
func TestNoFaults(t *testing.T) {
	for matched, want := range map[int]string{
		0: "no rule matched any request",
		2: "too few requests: no rule matched more than 2.",
	} {
		c := checkFaultsInjected([]chaos.Count{{Rule: "a", Matched: matched}, {Rule: "b"}}, "", "")
		if c.Status != Failed || !strings.HasPrefix(c.Found, want) {
			t.Errorf("%d requests matched: got %+v, want a failure with %q", matched, c, want)
		}
	}

	if c := checkFaultsInjected([]chaos.Count{
		{Rule: "a", Matched: 1, Struck: 1},
		{Rule: "b"},
	}, "", ""); c.Status != NotChecked || !strings.Contains(c.Found, "rule b") {
		t.Errorf("a rule that matches nothing: got %+v, want NotChecked because of rule b", c)
	}

	none := &trial{Options: Options{Scenario: &chaos.Scenario{}}, cluster: &testCluster{}}
	if c := none.checkRecovery(t.Context()); c.Status != NotChecked {
		t.Errorf("recovery without a fault: got %+v, want NotChecked", c)
	}
}

// TestRecordChecks has two records, of which the first is accepted. want has the checks for rejects, losses and
// duplicates.
func TestRecordChecks(t *testing.T) {
	for _, c := range []struct {
		id             string
		result         int8
		mayReject      int
		stdout, stderr string
		want           string
	}{
		{"b-2", policy.Accept, 0, "a-1,b-2\r", "b-2", "[ok ok ok]"},
		{"b-2", policy.Accept, 0, "done: a-1.,done b-2", "", "[ok ok ok]"},
		{"b-2", policy.Accept, 0, "\x1b[0m\x1b[0ma-1,b-2", "", "[ok ok ok]"},
		{"b-2", policy.Accept, 0, "a-1,b-2a-1", "", "[ok ok ok]"},
		{"b-2", policy.Accept, 0, "done a-1,done b-22", "", "[ok failed ok]"},
		{"b-2", policy.Accept, 0, "got a-1,a-1,got b-2", "", "[ok failed ok]"},
		{"b-2", policy.Accept, 0, "started", "a-1,a-1,cannot parse b-2", "[ok failed failed]"},
		{"2", policy.Accept, 0, "a-1 took 1 ms,2 threads", "", "[ok not checked not checked]"},
		{"a-1", policy.Accept, 0, "a-1,a-1", "", "[ok not checked not checked]"},
		{"a-1", policy.Accept, 0, "a-1", "", "[ok failed not checked]"},
		{"", policy.Accept, 0, "a-1", "", "[ok not checked not checked]"},
		{"b-2", policy.Reject, 0, "a-1,b-2", "", "[failed ok ok]"},
		{"b-2", policy.Reject, 1, "a-1", "", "[ok ok ok]"},
		{"b-2", 0, 0, "", "", "[failed failed not checked]"},
	} {
		records := []Record{{ID: "a-1"}, {ID: c.id}}
		b, ids, r := newRecordTracker(chaos.Traffic{Partitions: 1}, records), newIDSet(records, false), &Result{}
		printed := newPrintedKeys(ids, nil)
		b.entries[0].finalAckType, b.entries[1].finalAckType = policy.Accept, c.result
		b.recordStartOffset(0, 2)

		for stderr, text := range map[bool]string{false: c.stdout, true: c.stderr} {
			for line := range strings.SplitSeq(text, ",") {
				printed.addLine(outputLine{text: []byte(line + "\n")}, stderr)
			}
		}

		r.checkRecords(b.entries, ids, printed.toEvidence(), chaos.Expect{Rejected: c.mayReject}, "")
		if got := fmt.Sprint([]Status{r.Checks[0].Status, r.Checks[1].Status, r.Checks[2].Status}); got != c.want {
			t.Errorf("%+v: got checks %+v, want %s", c, r.Checks, c.want)
		}
	}
}
