package redrive

import (
	"slices"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

func TestUncertainLetterNeedsInclude(t *testing.T) {
	r := newSourceRig(t, 3)
	certain := func(l *letter.Letter) { l.TopicID = r.topicID() }
	uncertain := func(l *letter.Letter) {
		certain(l)
		l.LimitUnknown = true
	}
	put(t, r.client, dead(0, uncertain), dead(1, uncertain), dead(1, certain), dead(2, func(l *letter.Letter) {
		uncertain(l)
		l.Strip("not kept")
		l.Time = time.Now()
		l.Partition = 0
	}))

	o := Options{Client: r.opts, Topic: "dlq.orders", Reread: "orders"}
	result, err := Run(t.Context(), o)
	if err != nil || result.Redriven != 1 || result.Skipped != (Skipped{Uncertain: 2}) ||
		!slices.Equal(result.UncertainCauses, []string{"delivery_limit"}) {
		t.Fatalf("got %+v and the error %v, want offset 1 replayed, and 2 skipped for delivery_limit", result, err)
	}

	o.Include = result.UncertainCauses
	r.replay(o, 2, Skipped{})
	r.replay(o, 0, Skipped{})
}
