package findings

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/kafka/sharelag"

	. "github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

// The group has no member, and a lag of 1. The partition ends with the offset 1001.
func TestLoneMarkerIsNoBacklog(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		ack   string // for the offset 1000; "" if the log is missing
		start int64
		last  sharelag.LastOffset
		want  CheckResult
		text  string
	}{
		"a marker": {ack: "accept", start: 1000, last: sharelag.LastMarker, want: OK,
			text: "only a transaction marker"},
		"a record": {ack: "accept", start: 1000, last: sharelag.LastRecord, want: Found, text: "1 record is waiting. "},
		"no Read": {ack: "accept", start: 1000, last: sharelag.LastDenied, want: Found,
			text: "it may be only a transaction marker"},
		"a record before a settled marker": {ack: "release", start: 1000, last: sharelag.LastMarker, want: Found,
			text: "1 record is waiting. "},
		"no log, the start is the marker": {start: 1001, last: sharelag.LastMarker, want: OK},
		"no log, an earlier start":        {start: 1000, last: sharelag.LastMarker, want: NotChecked, text: "probably"},
	} {
		t.Run(name, func(t *testing.T) {
			l := new(Log)
			if c.ack != "" {
				l = thousandAccepted()
				l.Member("pod-a").Deliver(100, 1000, 1000, 1).Ack(100.5, c.ack)
				l.Member("pod-a").Close(101, Accepted)
			}

			facts := standing{at: 200, start: c.start, lag: 1, end: 1002}.brokers(l.Member("pod-a"))
			g := facts.Brokers.Groups["billing"]
			g.Members = nil
			g.Partitions[0].Log.Last = c.last
			g.Partitions[0].Waited = 100 * time.Second

			r := reportOn(l.String(), ledger.Options{}, facts)
			row := r.Topics[0]
			if !strings.Contains(fmt.Sprint(r), c.text) {
				t.Errorf("got %+v, want %q in it", r, c.text)
			}
			if row.Checks[KeepsUp] != c.want || *row.Lag != 1 || (row.OldestWaitingMs > 0) != (c.want == Found) {
				t.Errorf("got %+v, want keeps_up %s, the lag 1, and a wait only with a finding", row, c.want)
			}
		})
	}
}

// librdkafka does not acknowledge a marker that comes alone, so a drained queue keeps a lag of many markers.
// Each transaction is followed by an aborted one, whose offsets are in no log. The member leaves markers unacknowledged.
func TestMarkersBetweenHolesRaiseNoAlarm(t *testing.T) {
	t.Parallel()
	m := new(Log).Member("pod-a")
	for i := range int64(20) {
		m.Deliver(float64(i), 4*i+2, 4*i+2, 1).Ack(float64(i)+0.1, "accept")
		m.Deliver(float64(i)+0.5, 4*i+3, 4*i+3, 1, 4*i+3)
	}

	for name, options := range map[string]ledger.Options{"all logs": {}, "one proxy": {Window: 10 * time.Minute}} {
		for _, records := range []int64{0, 1} {
			facts := standing{at: 120, start: 3, lag: 20 + records, end: 80 + records}.brokers(m)
			facts.OneProxy = options.Window > 0
			facts.Brokers.Groups["billing"].Members = nil
			row := reportOn(m.String(), options, facts).Topics[0]
			if (row.Checks[KeepsUp] == Found) != (records > 0) {
				t.Errorf("%s, %d records wait: got %+v, want a finding only for a record", name, records, row)
			}
		}
	}
}

func TestUnacknowledgedMarkersHaveNotWaited(t *testing.T) {
	t.Parallel()
	m := new(Log).Member("pod-a")
	for i := range int64(20) {
		m.Deliver(float64(i), 2*i, 2*i, 1).Ack(float64(i)+0.1, "accept")
		m.Deliver(float64(i)+0.5, 2*i+1, 2*i+1, 1, 2*i+1)
	}

	for records, wantWaitMs := range map[int64]int64{0: 0, 5: 70_000} {
		facts := standing{at: 80, start: 1, lag: 20 + records, end: 40 + records}.brokers(m)
		facts.Brokers.Groups["billing"].Partitions[0].Waited = 70 * time.Second
		row := reportOn(m.String(), ledger.Options{}, facts).Topics[0]
		if row.OldestWaitingMs != wantWaitMs || (row.Checks[KeepsUp] == OK) != (records == 0) {
			t.Errorf("%d records wait: got %+v, want a wait of %d ms, and ok only without one",
				records, row, wantWaitMs)
		}
	}
}
