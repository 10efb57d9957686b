package live

import (
	"fmt"
	"slices"
	"testing"

	"github.com/ackproxy/ackproxy/internal/inspect/source"
	"github.com/ackproxy/ackproxy/internal/testkit/logtest"
)

func TestFailedRecords(t *testing.T) {
	for name, c := range map[string]struct {
		write func(m logtest.Consumer)
		want  []string
	}{
		"accepted, or waiting": {write: func(m logtest.Consumer) {
			m.Deliver(0, 0, 3, 1).Ack(1, "accept")
			m.Deliver(2, 4, 5, 1).Ack(3, "release")
			m.Deliver(4, 6, 6, 1).Expire()
		}},
		"a Reject that became a Release": {write: func(m logtest.Consumer) {
			m.Deliver(0, 0, 0, 1).Changed(1, "reject", "release")
		}},
		"without a dead letter": {
			write: func(m logtest.Consumer) {
				m.Deliver(0, 0, 0, 1).Ack(1, "reject")
				m.Deliver(2, 1, 1, logtest.Limit).Ack(3, "release")
				m.Deliver(4, 2, 2, logtest.Limit).Expire()
			},
			want: []string{
				"2 lock expired at the delivery limit true", "1 released at the delivery limit true", "0 rejected true",
			},
		},
		"with a dead letter": {
			write: func(m logtest.Consumer) {
				d := m.Deliver(0, 7, 7, 1)
				d.Ack(1, "reject", logtest.Accepted, d.Letters())
			},
			want: []string{"7 rejected false"},
		},
	} {
		log := new(logtest.Log)
		c.write(log.Member("pod-a"))
		var got []string
		for _, v := range failedViewsOf(log) {
			got = append(got, fmt.Sprint(v.Offset, " ", v.Cause, " ", v.IsLost))
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestOnlyTheLatestFailedRecordsAreKept(t *testing.T) {
	log := new(logtest.Log)
	log.Member("pod-a").Deliver(0, 0, 499, 1).Ack(1, "reject")
	log.Member("pod-a").Deliver(2, 500, 504, 1).Ack(3, "reject")
	views := failedViewsOf(log)
	if len(views) != maxFailedRecords || views[0].Offset != 504 || views[maxFailedRecords-1].Offset != 485 {
		t.Errorf("got %+v, want the offsets from 504 down to 485", views)
	}
}

// failedViewsOf returns the failed records of a log with one group.
func failedViewsOf(log *logtest.Log) []failedView {
	f := &feed{model: newModel()}
	f.applyBatch(source.Batch{}, new(Live).parseEvents([]byte(log.String())), false)
	return f.model.failedViews(f.model.facts.Keys()[0])
}
