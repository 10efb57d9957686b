package redrive

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/testkit/testenv"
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

// failed returns an uncertain dead letter of a delivery that has failed so many minutes ago.
func (r *openRig) failed(offset int, deliveryCount int16, minutesAgo int) *kgo.Record {
	return dead(offset, func(l *letter.Letter) {
		l.TopicID = r.topicID()
		l.Reason = letter.ReleaseAtLimit
		l.LimitUnknown = true
		l.DeliveryCount = deliveryCount
		l.Time = time.Now().Add(-time.Duration(minutesAgo) * time.Minute)
	})
}

func (r *openRig) note(offset int, reason letter.Reason) *kgo.Record {
	return dead(offset, func(l *letter.Letter) {
		l.TopicID, l.Reason, l.Time, l.Payload, l.Source = r.topicID(), reason, time.Now(), letter.Omitted, nil
	})
}

func (r *openRig) denyLimits() (allow func()) {
	return r.cluster.Fault(kfake.Fault{
		Keys: []kmsg.Key{kmsg.DescribeConfigs}, Err: kerr.GroupAuthorizationFailed, Count: -1,
		When: func(request kmsg.Request) bool {
			return request.(*kmsg.DescribeConfigsRequest).Resources[0].ResourceType != kmsg.ConfigResourceTypeTopic
		},
	}).Remove
}

// wantStates checks that the counter, an inspection and a dry run agree.
func (r *openRig) wantStates(open, unconfirmed int) {
	r.t.Helper()
	counter := &OpenCounter{Client: r.opts, IsDLQTopic: r.counter.IsDLQTopic, ConfiguredLimit: r.configured}
	defer counter.Close()
	counts, err := counter.Count(r.t.Context(), nil)
	r.check(err)

	var summary Summary
	for _, l := range r.inspect() {
		summary.Add(l, true)
	}
	var inspected [2]int
	for _, row := range summary.Rows() {
		inspected[0] += row.Open
		inspected[1] += row.Unconfirmed
	}

	counted := [2]int{int(counts.Counts[0].Open), int(counts.Counts[0].Unconfirmed)}
	replayed := int(r.redrive(true).Redriven)
	if want := [2]int{open, unconfirmed}; counted != want || inspected != want || replayed != open {
		r.t.Errorf("open and unconfirmed: counted %v, inspected %v, and %d would be replayed; want %v",
			counted, inspected, replayed, want)
	}
}

func TestUncertainLettersAreJudgedByTheLimit(t *testing.T) {
	r := newOpenRig(t)
	put(t, r.client, r.failed(0, 2, 9), r.failed(1, 3, 9), r.failed(2, 5, 9), r.failed(3, 2, 9), r.failed(3, 5, 8))

	allow := r.denyLimits()
	r.wantStates(2, 2)
	r.configured = func(string) int { return 2 }
	r.wantStates(4, 0)

	allow()
	r.cluster.SetGroupConfigs("billing", map[string]string{"share.delivery.count.limit": "3"})
	r.wantStates(3, 1) // the brokers win
	r.cluster.SetGroupConfigs("billing", map[string]string{"share.delivery.count.limit": "8"})
	r.wantStates(0, 4)

	r.cluster.SetGroupConfigs("billing", map[string]string{"share.delivery.count.limit": "5"})
	r.discard("", "state=unconfirmed") // offset 3 has an unconfirmed count, and a later failure
	r.wantStates(2, 0)
}

func TestHigherCountWithinAnHourMakesALetterUnconfirmed(t *testing.T) {
	r := newOpenRig(t)
	r.denyLimits()
	put(t, r.client, r.failed(0, 5, 300), r.failed(1, 5, 230), r.failed(2, 8, 180))
	r.wantStates(2, 1)
	if result := r.redrive(false); result.Redriven != 2 || result.Skipped.Uncertain != 1 {
		t.Fatalf("got %+v, want 2 replayed and 1 skipped", result)
	}

	// The evidence is closed by now, and lies before the position.
	put(t, r.client, r.failed(5, 5, 130), r.failed(8, 5, 110))
	if result := r.redrive(false); result.Redriven != 1 || result.Skipped.Uncertain != 2 {
		t.Errorf("got %+v, want only the dead letter after the hour replayed, and 2 skipped", result)
	}
}

func TestRedriveReplaysASkippedLetterOnceTheLimitIsKnown(t *testing.T) {
	r := newOpenRig(t)
	r.denyLimits()
	put(t, r.client, r.failed(0, 2, 1), r.letter("billing", 3, letter.Full))
	r.redrive(false)

	r.configured = func(string) int { return 2 }
	if result := r.redrive(false); result.Redriven != 1 || result.Skipped.Letters() != 0 {
		t.Errorf("got %+v, want the skipped dead letter replayed", result)
	}
	r.wantStates(0, 0)
}

func TestNoteClosesOnlyTheLettersOfItsTopic(t *testing.T) {
	r := newOpenRig(t)
	r.check(r.cluster.CreateTopic("dlq.other", 3, nil))
	put(t, r.client, r.letter("billing", 0, letter.Full), r.letter("billing", 1, letter.Full))
	r.wantOpen(map[string]int64{"billing": 2})

	forged := r.note(1, letter.AcceptedLater)
	forged.Topic = "dlq.other"
	put(t, r.client, r.note(0, letter.AcceptedLater), forged)
	r.wantOpen(map[string]int64{"billing": 1})
	if accepted := r.inspect("state=accepted"); len(accepted) != 1 || accepted[0].SourceOffset != 0 {
		t.Errorf("got the accepted dead letters %+v, want only offset 0", accepted)
	}
	if result := r.redrive(false); result.Redriven != 1 || result.Accepted != 1 || result.Read != 2 {
		t.Errorf("got %+v, want 2 read, 1 replayed and 1 accepted", result)
	}
}

func TestNoteBehindTheAgeLimitCounts(t *testing.T) {
	r := newOpenRig(t)
	put(t, r.client, r.letter("billing", 0, letter.Full), r.failed(3, 5, 0), r.note(0, letter.AcceptedLater))
	if result := r.redrive(false, "older=30m"); result.Redriven != 0 || result.Accepted != 1 {
		t.Errorf("got %+v, want none replayed, and 1 accepted", result)
	}
}

func TestLateAcceptStaysOpenUntilSomebodyDecides(t *testing.T) {
	r := newOpenRig(t)
	put(t, r.client, r.letter("billing", 0, letter.Full), r.note(0, letter.AcceptedLate), r.letter("billing", 3, letter.Full))
	for _, replayed := range []int64{1, 0} {
		result := r.redrive(false)
		if result.Redriven != replayed || !slices.Equal(result.UncertainCauses, []string{"accepted_late"}) {
			t.Errorf("got %+v, want %d replayed, and one skipped for accepted_late", result, replayed)
		}
	}
	r.wantOpen(map[string]int64{"billing": 1})

	r.replay(Options{Client: r.opts, Topic: "dlq.orders", Include: []string{"accepted_late"}}, 1, Skipped{})
	r.wantOpen(map[string]int64{})
}

func TestReadGivesEachLetterOnceBeyondItsMemory(t *testing.T) {
	testenv.Bulk(t)
	r := newOpenRig(t)
	const letters, valueBytes = 90, 900 << 10
	for offset := range letters {
		record := r.letter("billing", offset, letter.Full)
		record.Value = make([]byte, valueBytes)
		put(t, r.client, record)
	}
	put(t, r.client, r.note(0, letter.AcceptedLater), r.note(letters-1, letter.AcceptedLater))

	inspector, err := NewInspector(t.Context(), r.opts, func(w string) { t.Error(w) })
	r.check(err)
	states := map[string]int{}
	options := ReadOptions{Client: r.opts, Topics: []string{"dlq.orders"}, KeepsOrder: true, NeedsRecords: true}
	r.check(inspector.Read(t.Context(), options, func(l *Letter, record *kgo.Record, _ bool) {
		if len(record.Value) == valueBytes {
			states[l.State]++
		}
	}))
	if want := map[string]int{"open": letters - 2, "accepted": 2}; !maps.Equal(states, want) {
		t.Errorf("got the states %v, want %v", states, want)
	}
}

// The job of an unconfirmed dead letter may still be waiting for its next delivery.
func TestDiscardOfUnconfirmedLettersHidesNoLaterFailure(t *testing.T) {
	r := newOpenRig(t)
	put(t, r.client, r.failed(0, 2, 9), r.failed(1, 2, 9), r.failed(2, 2, 9), r.failed(2, 3, 8), r.failed(3, 2, 9))
	r.discard("", "state=unconfirmed")
	r.wantStates(0, 0)

	rejected := r.letter("billing", 1, letter.Full)
	sameDelivery := r.failed(3, 2, 9)
	put(t, r.client, r.failed(0, 5, 1), rejected, sameDelivery)
	r.wantStates(2, 0)

	r.discard("")
	r.wantStates(0, 0)
}
