package consumertest

import (
	"fmt"
	"testing"
)

// TestWording has nine usual lines and another one, all from a run without faults.
func TestWording(t *testing.T) {
	for _, c := range []struct {
		usual, other string
		work         bool
	}{
		{"12:00:01 [pool-1] INFO processed %s", "12:00:02 [pool-2] INFO processed %s", true},
		{"INFO processed %s currency=EUR", "INFO processed %s currency=USD", true},
		{"processed %s error=null", "processed %s error=null", true},
		{"INFO processed %s", "ERROR cannot save %s: timeout", false},
		{"saved %s", "could not save %s", false},
		{"%s ok", "%s failed", false},
	} {
		printed := newPrintedKeys(newIDSet([]Record{{ID: "a-1"}}, false), nil)
		for range 9 {
			printed.addLine(outputLine{text: fmt.Appendf(nil, c.usual, "a-1")}, false)
		}
		printed.addLine(outputLine{text: fmt.Appendf(nil, c.other, "a-1")}, false)
		lines, _ := printed.evidenceLines()
		if w := newWording(lines); !w.reportsWork(lines[0]) || w.reportsWork(lines[9]) != c.work {
			t.Errorf("%+v: with %+v, want the usual line to report work, and the other line: %t", c, w, c.work)
		}
	}
}
