package event

import (
	"slices"
	"testing"
)

// The reasons are those that 0.7.0 and earlier releases wrote.
func TestFactsOfOlderReleases(t *testing.T) {
	ranges := make([]EditRange, 1)
	for _, c := range []struct {
		action Action
		cause  string
		rules  []string
	}{
		{
			Action{Action: "change", Ranges: ranges, Reason: "released, not rejected: MESSAGE_TOO_LARGE"},
			CauseNoDeadLetter,
			nil,
		},
		{
			Action{Action: "withhold", Ranges: ranges, Reason: "no dead letter: the spool is full"},
			CauseNoDeadLetter,
			nil,
		},
		{
			Action{Action: "change", Reason: "released, not rejected: the proxy did not see this member receive them"},
			CauseNotHeld,
			nil,
		},
		{Action{Action: "pass", Reason: "dead letters: 2 produced"}, CauseDeadLetters, nil},
		{Action{Action: "pass", Reason: "dead letters: 2 forwarded"}, CauseNoDeadLetter, nil},
		{Action{Action: "change", Ranges: ranges, Reason: "rule give up"}, "", []string{"give up"}},
		{
			Action{Action: "pass", Reason: "rule a delays the request; rule b delays the request"},
			"",
			[]string{"a", "b"},
		},
		{Action{Name: "chaos", Action: "pass", Reason: "rule a, rule b"}, "", []string{"a", "b"}},
		{Action{Action: "pass", Reason: "all is well"}, "", nil},

		// Fields win, whatever the reason says.
		{Action{Action: "change", Ranges: ranges, Reason: "rule a", Rules: []string{"b"}}, "", []string{"b"}},
		{Action{Action: "change", Ranges: ranges, Reason: "no dead letter: x", Cause: CauseNotHeld}, CauseNotHeld, nil},
	} {
		if cause, rules := c.action.Facts(); cause != c.cause || !slices.Equal(rules, c.rules) {
			t.Errorf("%q gives %q and the rules %q, want %q and %q", c.action.Reason, cause, rules, c.cause, c.rules)
		}
	}
}
