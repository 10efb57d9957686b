package findings

import "testing"

func TestCheckWithEvidenceIsInconclusive(t *testing.T) {
	topic := func(result CheckResult, hasEvidence bool) Topic {
		return Topic{
			Checks:      map[Question]CheckResult{Accounted: result},
			HasEvidence: map[Question]bool{Accounted: hasEvidence},
		}
	}
	for want, topics := range map[string][]Topic{
		"OK":           {topic(OK, true)},
		"Not checked":  {topic(OK, true), topic(NotChecked, false)},
		"Inconclusive": {topic(NotChecked, false), topic(NotChecked, true)},
		"Problem":      {topic(NotChecked, true), topic(Found, true)},
	} {
		if got := CheckLabel(Accounted, topics, nil); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
