package redrive

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func (r *virtualRig) wantEachOnce(topic string, count int) {
	r.t.Helper()
	var got []string
	for _, record := range r.arrived(topic) {
		got = append(got, string(record.Value))
	}
	slices.Sort(got)
	if distinct := len(slices.Compact(slices.Clone(got))); len(got) != count || distinct != count {
		r.t.Fatalf("%s has %d records, of which %d differ; want %d, each once", topic, len(got), distinct, count)
	}
}

func TestNextRunFinishesAKilledOne(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		r.putLetters(0, 20, 3)
		r.killAfter(r.options(), 3)
		r.wantStates(map[string]int{stateOpen: 20})

		o := r.options()
		o.BatchRecords = 7 // the first run had other batches
		r.replay(o, 17)
		r.wantEachOnce("orders", 20)
		r.wantStates(map[string]int{stateReplayed: 20})
	})
}

func TestRunThatWakesUpAfterARivalSendsNothingTwice(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		r.putLetters(0, 60, 1)
		wait := r.start(r.options(), breakAfterCopies(3, 20*time.Second))
		if result, err := Run(r.t.Context(), r.options()); err != nil || result.Unsettled() != 0 {
			r.t.Fatalf("the rival: got %+v, %v", result, err)
		}
		r.wantEachOnce("orders", 60)

		r.check(wait())
		r.wantEachOnce("orders", 60)
	})
}

func TestLostResponsesRepeatNothing(t *testing.T) {
	for _, key := range []kmsg.Key{kmsg.Produce, kmsg.EndTxn} {
		t.Run(key.Name(), func(t *testing.T) {
			inVirtualTime(t, func(r *virtualRig) {
				r.putLetters(0, 200, 1)
				requests := 0
				l := &link{rig: r, breaksAt: func(request []byte) time.Duration {
					if !isRequest(request, key) {
						return 0
					}
					if requests++; requests%3 != 2 {
						return 0
					}
					return time.Millisecond
				}}

				o := r.options()
				o.Client = l.options()
				r.replay(o, 200)
				r.wantEachOnce("orders", 200)
			})
		})
	}
}

func TestDiscardEndsTheIntentOfAKilledRun(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		r.putLetters(0, 20, 3)
		r.killAfter(r.options(), 3)
		r.discard()
		time.Sleep(time.Minute)

		r.replay(r.options(), 0)
		r.wantEachOnce("orders", 3)
		r.wantStates(map[string]int{stateReplayed: 3, stateDiscarded: 17})
	})
}

// The first run wakes up after its intent has ended, and must not send the rest on its own.
func TestRunWithAnotherTargetEndsAnIntent(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		r.putLetters(0, 20, 3)
		wait := r.start(r.options(), breakAfterCopies(3, 20*time.Second))

		o := r.options()
		o.To = "retry"
		r.replay(o, 17)
		r.check(wait())
		r.wantEachOnce("orders", 3)
		r.wantEachOnce("retry", 17)
	})
}

func TestPartOfAnIntentIsSelected(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		r.putLetters(0, 20, 3)
		r.killAfter(r.options(), 3)

		r.replay(r.options("offset.in=0,30"), 1)
		r.wantStates(map[string]int{stateReplayed: 4, stateOpen: 16})
		r.replay(r.options(), 16)
		r.wantEachOnce("orders", 20)
	})
}

func TestCompactionOfAnIntentsCopies(t *testing.T) {
	for name, removed := range map[string][]string{"the first": {"0", "3"}, "the last": {"24", "27"}} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(r *virtualRig) {
				_, err := kadm.NewClient(r.client).AlterTopicConfigs(r.t.Context(),
					[]kadm.AlterConfig{{Name: "cleanup.policy", Value: new("compact")}}, "orders")
				r.check(err)
				r.putLetters(0, 20, 3)
				o := r.options()
				o.Overwrite = true
				r.killAfter(o, 10)

				for _, key := range append(removed, "last") {
					put(r.t, r.client, &kgo.Record{Topic: "orders", Key: []byte(key), Value: []byte("newer")})
				}
				r.cluster.Compact()
				if got := len(all(r.t, r.opts, "orders")); got != 11 {
					r.t.Fatalf("compaction has left %d records, want 11", got)
				}

				result, err := Run(r.t.Context(), o)
				if end := r.cluster.PartitionInfo("orders", 0).HighWatermark; err != nil || end != 23 {
					r.t.Errorf("got %+v, %v and %d offsets; want 20 copies beside 3 other records", result, err, end)
				}
				r.wantStates(map[string]int{stateReplayed: 20})
			})
		})
	}
}

func TestIntentWhoseCopiesHaveExpiredNeedsInclude(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		r.putLetters(0, 20, 3)
		r.killAfter(r.options(), 3)
		r.check(r.cluster.DeleteRecords("orders", 0, 3))

		o := r.options()
		result, err := Run(r.t.Context(), o)
		if err != nil || result.Redriven != 0 || result.Skipped.Uncertain != 20 {
			r.t.Fatalf("got %+v, %v; want 20 skipped", result, err)
		}
		o.Include = result.UncertainCauses
		r.replay(o, 20)
	})
}

func TestDiscardDuringARunIsHeeded(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		r.putLetters(0, 10, 3)
		o := r.options()
		o.Rate = 1
		o.Progress = func(done, _ int64) {
			if done == 2 {
				r.discard("offset.in=24,27")
			}
		}

		if result := r.replay(o, 8); result.Discarded != 2 {
			r.t.Errorf("got %+v, want 2 discarded", result)
		}
	})
}

func TestRefusedRecordEndsOnlyItsOwnReplay(t *testing.T) {
	inVirtualTime(t, func(r *virtualRig) {
		r.putLetters(0, 20, 3)
		refusals := r.refuseCopiesOf("12")

		o := r.options()
		o.BatchRecords = 10
		result, err := Run(r.t.Context(), o)
		if err != nil || result.Redriven != 19 || result.Skipped != (Skipped{Refused: 1}) {
			r.t.Fatalf("got %+v, %v; want 19 replayed, and 1 refused", result, err)
		}
		r.wantStates(map[string]int{stateReplayed: 19, stateOpen: 1})

		refusals.Remove()
		r.replay(o, 1)
		r.wantEachOnce("orders", 20)
	})
}
