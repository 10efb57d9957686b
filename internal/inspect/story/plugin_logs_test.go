package story

import (
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

func TestRestartOfAuditPlugin(t *testing.T) {
	for name, c := range map[string]struct {
		restartAt             float64
		wantMayMissDeadLetter bool
	}{
		"during the delivery":  {restartAt: 2},
		"just after the lapse": {restartAt: 4, wantMayMissDeadLetter: true},
		"long after the lapse": {restartAt: 99},
	} {
		l := &logtest.Log{}
		l.Member("pod").Deliver(1, 7, 7, logtest.Limit).Lapse(3, event.ReasonConnectionClosed)
		l.Control("pod", c.restartAt, `"kind":"start","previous":[{"ended":"cut_off","stream":"pod/a-plugin"}]`)

		var events []*Event
		stream := "pod/a-plugin"
		for _, line := range l.Lines() {
			if strings.Contains(line, "cut_off") {
				stream = "pod/b-plugin"
			}
			e, err := Parse([]byte(strings.Replace(line, "pod/1", stream, 1)))
			if err != nil {
				t.Fatal(err)
			}
			events = append(events, e)
		}

		got := Build(7, events, Log{})[0]
		if len(got.Deliveries) != 1 || got.State != Archived {
			t.Errorf("%s: got %d deliveries and the state %s, want 1 and archived", name, len(got.Deliveries), got.State)
		}
		if got.MayMissDeadLetter() != c.wantMayMissDeadLetter {
			t.Errorf("%s: MayMissDeadLetter: got %v, want %v", name, got.MayMissDeadLetter(), c.wantMayMissDeadLetter)
		}
	}
}
