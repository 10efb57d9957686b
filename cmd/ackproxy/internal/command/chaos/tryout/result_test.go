package tryout

import (
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/policy/chaos"
)

// TestNoFaults checks what a consumer hears that sent too few requests for any fault, such as one that takes all records
// at once.
func TestNoFaults(t *testing.T) {
	for matched, want := range map[int]string{0: "no rule matched any request", 2: "too few requests: no rule matched more than 2."} {
		r := &Result{Faults: []chaos.Count{{Rule: "a", Matched: matched}, {Rule: "b"}}}
		r.struck()
		r.settled(&trial{Options: Options{Scenario: &chaos.Scenario{}}, book: newBook(chaos.Traffic{}), settled: time.Now()})
		if len(r.Checks) != 1 || r.Checks[0].OK || !strings.HasPrefix(r.Checks[0].Found, want) {
			t.Errorf("%d requests matched: %+v", matched, r.Checks)
		}
	}
}
