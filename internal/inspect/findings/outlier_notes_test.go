package findings

import (
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"

	. "github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

func TestNoteAboutHarmlessSlownessNamesAStrayClient(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		fastClientID string
		secondHold   float64 // of the second worker
		isNamed      bool
	}{
		"it has another client id":  {"console", 0.3, true},
		"it has the same client id": {"worker", 0.3, true},
		"it is as fast as its peer": {"worker", 0.002, false},
	} {
		l := new(Log)
		w := newTraffic(1)
		fast := l.Member("laptop")
		fast.Client = c.fastClientID
		for at := 0.0; at < 200; at++ {
			w.deliver(l.Member("pod-a"), at, 5).Ack(at+0.3, "accept")
			w.deliver(l.Member("pod-b"), at, 5).Ack(at+c.secondHold, "accept")
			for i := range 8 {
				w.deliver(fast, at+float64(i)/10, 5).Ack(at+float64(i)/10+0.002, "accept")
			}
		}

		r := reportOn(l.String(), ledger.Options{}, ledger.ExternalFacts{})
		notes := strings.Join(r.Notes, " ")
		isNamed := strings.Contains(notes, `The fastest is client "`+c.fastClientID+`" on "laptop"`)
		if len(r.Findings) > 0 || !strings.Contains(notes, "held records") || isNamed != c.isNamed {
			t.Errorf("%s: got the findings %q and the notes %q, want only notes that name the laptop: %v", name,
				brief(r), notes, c.isNamed)
		}
	}
}
