package chaos

import "testing"

// The readers of 0.7.0 and earlier releases take the names of fault rules from this text. Those of today do not.
func TestWordingOfReasons(t *testing.T) {
	p := armedWith(t, faulty("{delay: 1s}", "match: {group: g}}"), Options{})
	if got, want := decide(t, p, accepts(0, "a")).Reason, "rule x"; got != want {
		t.Errorf("the reason is %q, want %q", got, want)
	}
}
