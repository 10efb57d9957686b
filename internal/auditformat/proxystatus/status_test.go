package proxystatus

import (
	"strings"
	"testing"
)

func TestFitCountsWhatItLeavesOut(t *testing.T) {
	t.Parallel()
	s := Status{Rules: []RuleSet{{Stale: true}}}
	for range 1000 {
		s.Rules[0].InForce = append(s.Rules[0].InForce, Rule{Name: "rule"})
		s.Paused = append(s.Paused, Pause{Group: strings.Repeat("\x01", 50)})
	}

	s.TrimToFit()
	set := s.Rules[0]
	if encodedJSONSize(s) > maxBytes || len(set.InForce) == 0 || len(s.Paused) == 0 {
		t.Errorf("%d bytes, %d rules, %d pauses; want some of both in %d bytes",
			encodedJSONSize(s), len(set.InForce), len(s.Paused), maxBytes)
	}
	if rules, pauses := len(set.InForce)+set.Omitted, len(s.Paused)+s.PausedOmitted; rules != 1000 || pauses != 1000 {
		t.Errorf("%d rules and %d pauses are named or counted, want 1000 each", rules, pauses)
	}
}
