package redrive

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// This file tests that a redrive replays the selected dead letters that are open, whatever earlier runs have read.

func TestSkippedLetterIsTriedByEachRun(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		put(r.t, r.client, dead(0, func(l *letter.Letter) { l.Topic = "payments" }), dead(3, nil))
		for _, want := range []int64{1, 0} {
			if result, err := Run(r.t.Context(), r.options()); err != nil || result.Redriven != want || result.Unsettled() != 1 {
				r.t.Fatalf("got %+v, %v; want %d replayed, and 1 left", result, err, want)
			}
		}

		r.check(r.cluster.CreateTopic("payments", 1, nil))
		r.replay(r.options(), 1)
	})
}

func TestReplayToOneTopicClosesALetterForAll(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		r.putLetters(0, 6, 1)
		o := r.options("partition=0")
		o.To = "retry"
		r.replay(o, 2)
		r.replay(r.options(), 4)

		o = r.options()
		o.Afresh = "again"
		r.replay(o, 6)
		r.replay(o, 0)
	})
}

func TestRunWithNothingToDoReadsLittle(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		r.putLetters(0, 9000, 1)
		o := r.options()
		o.BatchRecords = MaxBatchRecords
		r.replay(o, 9000)

		for _, otherEntries := range []int{0, 3 * recentEntries} {
			for offset := range otherEntries {
				entry := history.Entry{Kind: history.Accepted, Offset: int64(offset)}
				r.client.Produce(r.t.Context(), entry.Record(), nil)
			}
			r.check(r.client.Flush(r.t.Context()))
			r.replay(o, 0)

			l := &link{rig: r}
			idle := r.options()
			idle.Client = l.options()
			if result := r.replay(idle, 0); result.Read != 0 || l.bytesRead > 500_000 {
				r.t.Errorf("behind %d entries: read %d dead letters and %d bytes", otherEntries, result.Read, l.bytesRead)
			}
		}

		r.putLetters(9000, 1, 1)
		r.replay(o, 1)
	})
}

func TestClosedLetterGivesItsPayloadToAnOpenOne(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		put(r.t, r.client, dead(0, func(l *letter.Letter) { l.Group = "mail" }))
		r.discard()
		r.replay(r.options(), 0)

		put(r.t, r.client, dead(0, func(l *letter.Letter) { l.Strip("not kept") }))
		r.replay(r.options(), 1)
	})
}

func TestNoteClosesALetterThatArrivesAfterARunHasPassedIt(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		whole := dead(0, nil)
		elsewhere := dead(0, nil)
		elsewhere.Topic = "retry"
		put(r.t, r.client, dead(0, func(l *letter.Letter) { l.Strip("not kept") }), dead(0, func(l *letter.Letter) {
			l.Reason, l.Time, l.Payload, l.Source = letter.AcceptedLater, time.Now(), letter.Omitted, nil
		}))
		r.replay(r.options(), 0)

		put(r.t, r.client, whole, elsewhere)
		r.replay(r.options(), 0)
		r.replay(Options{Client: r.opts, Topic: "retry"}, 1)
	})
}

func TestMarkBeyondATruncatedLogIsIgnored(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		r.putLetters(0, 1, 1)
		r.replay(r.options(), 1)

		note := history.Entry{
			Kind: history.ClosedUntil, Topic: "dlq.orders", Value: 50, LeaderEpoch: "0",
			TopicID: codec.UUID(r.cluster.TopicInfo("dlq.orders").TopicID).String(),
		}
		put(r.t, r.client, note.Record())
		r.putLetters(3, 1, 1)
		r.replay(r.options(), 1)
	})
}

func TestRedriveNeedsTheHistory(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		r.putLetters(0, 3, 1)
		denial := r.cluster.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.CreateTopics}, Err: kerr.TopicAuthorizationFailed, Count: -1})
		_, err := Run(r.t.Context(), r.options())
		if err == nil || !strings.Contains(err.Error(), "allow Read, Write and Create on the topic "+HistoryTopic) {
			r.t.Errorf("got %v, want an error that names the permissions", err)
		}
		r.wantEachOnce("orders", 0)

		denial.Remove()
		r.replay(r.options(), 3)
	})
}

// A run of an earlier release has read two dead letters without the history, and another has read one with it.
func TestLettersBeforeAnOldPositionAreUnconfirmed(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		put(r.t, r.client, dead(0, nil), dead(3, nil), dead(0, nil), dead(6, nil), dead(1, nil))
		const group = "ackproxy-redrive.dlq.orders.1e41ef21701d"
		admin := kadm.NewClient(r.client)
		r.check(admin.CommitAllOffsets(r.t.Context(), group, kadm.Offsets{"dlq.orders": {
			0: {Topic: "dlq.orders", At: 2, LeaderEpoch: -1},
			1: {Topic: "dlq.orders", Partition: 1, At: 1, LeaderEpoch: -1, Metadata: "ackproxy-redrive/v2"},
		}}))

		wantCounts := func(open, unconfirmed int64) {
			r.t.Helper()
			r.wantStates(map[string]int{stateOpen: int(open), stateUnconfirmed: int(unconfirmed), stateReplayed: int(4 - open - unconfirmed)})
			counter := &OpenCounter{Client: r.opts, IsDLQTopic: func(topic string) bool { return topic == "dlq.orders" }}
			defer counter.Close()
			counts, err := counter.Count(r.t.Context(), nil)
			if err != nil || counts.Counts[0].Open != open || counts.Counts[0].Unconfirmed != unconfirmed {
				r.t.Errorf("got %+v, %v; want %d open and %d unconfirmed", counts, err, open, unconfirmed)
			}
		}
		wantCounts(2, 2)

		o := r.options()
		result, err := Run(r.t.Context(), o)
		if err != nil || result.Redriven != 2 || result.Unsettled() == 0 {
			r.t.Fatalf("got %+v, %v; want 2 replayed, and others left", result, err)
		}
		_, err = admin.DeleteGroup(r.t.Context(), group)
		r.check(err)
		wantCounts(0, 2)

		o.Include = result.UncertainCauses
		r.replay(o, 2)
	})
}

func TestLargeRecordsShareNoRequest(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		for n := range 3 {
			put(r.t, r.client, dead(n, func(l *letter.Letter) { l.Source.Key = random(500_000) }))
		}

		largest := 0
		l := &link{rig: r, breaksAt: func(request []byte) time.Duration {
			largest = max(largest, len(request))
			return 0
		}}
		o := r.options()
		o.Client = l.options()
		if r.replay(o, 3); largest > 1_000_000 {
			r.t.Errorf("a request has %d bytes", largest)
		}
	})
}
