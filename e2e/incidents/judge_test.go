package incidents

import "testing"

func TestBadInputMayFailButBlamesNoPod(t *testing.T) {
	t.Parallel()
	stages := map[string]*stage{}
	for _, one := range scenarios(2) {
		stages[one.name] = &stage{scenario: one}
	}

	for _, c := range []struct {
		finding     finding
		falseAlarms int
	}{
		{finding: finding{Group: "bad-input", Kind: "failing"}},
		{finding: finding{Group: "bad-input", Kind: "failing", Proxy: podA}, falseAlarms: 1},
		{finding: finding{Group: "bad-input", Kind: "failing", ClientID: "worker"}, falseAlarms: 1},
		{finding: finding{Group: "bad-input", Kind: "failing", Cause: "refused"}, falseAlarms: 1},
		{finding: finding{Group: "bad-input", Kind: "outlier", Proxy: podA}, falseAlarms: 1},
		{finding: finding{Group: "bad-input", Kind: "behind"}, falseAlarms: 1},
		{finding: finding{Group: "work-within-lock", Kind: "failing"}, falseAlarms: 1},
	} {
		v := verdict{Result: &Result{}, got: &report{Findings: []finding{c.finding}}}
		v.stage(stages[c.finding.Group])
		if len(v.FalseAlarms) != c.falseAlarms {
			t.Errorf("%+v: false alarms %q, want %d", c.finding, v.FalseAlarms, c.falseAlarms)
		}
	}
}
