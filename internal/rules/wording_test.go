package rules

import "testing"

// The readers of 0.7.0 take the names of rules from these texts. Those of today do not.
func TestWordingOfReasons(t *testing.T) {
	t.Parallel()
	const config = "rules: [{name: retry, match: {type: reject}, do: {change: release}}]"
	d := newRig(t, config, Options{}).decide(request("j", 1))
	if got, want := piecesOf(d)[0].Reason, "rule retry"; got != want {
		t.Errorf("the reason is %q, want %q", got, want)
	}
}
