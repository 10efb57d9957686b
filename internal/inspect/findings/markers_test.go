package findings

import (
	"fmt"
	"testing"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"

	. "github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

func TestUnacknowledgedMarker(t *testing.T) {
	t.Parallel()
	const marker, lock = 10_000, 10
	for name, c := range map[string]struct {
		behind     int64 // records that are delivered after the marker
		deliveries int
		resumes    bool
		want       string
	}{
		"the window is full":   {2000, 4, false, "10000 true"},
		"the marker has gone":  {2000, 5, true, "10000 false"},
		"the producer is idle": {500, 4, false, ""},
	} {
		var l Log
		m := l.Member("pod-a")
		work := func(from float64, first, records int64) {
			for i := range records / 100 {
				at := from + float64(i)/2
				m.Deliver(at, first+100*i, first+100*i+99, 1).Ack(at+0.1, "accept")
			}
		}

		work(0, 0, marker)
		work(50, marker+1, c.behind)
		for i := range c.deliveries {
			m.Deliver(float64(50+lock*i), marker, marker, i+1, marker)
		}

		l.Control("pod-a", float64(49+lock*c.deliveries), `"kind":"digest"`)
		if c.resumes {
			work(100, marker+1+c.behind, 5000)
		}

		r := read(t, New(ledger.Options{}), l.Lines()).Snapshot(ledger.ExternalFacts{})
		got := ""
		for _, f := range ofKind(r, Blocked) {
			got += fmt.Sprint(*f.Offset, f.Ongoing)
		}

		if got != c.want {
			t.Errorf("%s: got %q, want %q in %+v", name, got, c.want, r.Findings)
		}
	}
}
