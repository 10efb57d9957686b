package dlq

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/owed"
)

// This file is about dead letters whose jobs may have finished.

func inVirtualTime(t *testing.T, test func(*testing.T, *rig)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { test(t, newVirtualRig(t)) })
}

// denyHistory gives the policy the permissions of the default role.
func (r *rig) denyHistory() {
	r.cluster.Fault(kfake.Fault{
		Keys: []kmsg.Key{kmsg.Metadata}, Topic: history.Topic, Err: kerr.TopicAuthorizationFailed, Count: -1,
	})
}

// acceptAgain accepts the second delivery of an offset. records is nil for a plugin.
func (r *rig) acceptAgain(offset int64, records policy.Records, reply policy.ReplyState) {
	time.Sleep(time.Second)
	outcome := r.acknowledge(r.delivery(offset, 2), policy.Accept)
	outcome.Request.Received = r.now()
	outcome.Request.Records = records
	outcome.Reply.State = reply
	r.policy.Observe(outcome)
	time.Sleep(5 * time.Second)
}

func (r *rig) wantReasons(want ...string) {
	r.t.Helper()
	var got []string
	for _, l := range r.allLetters("dlq.orders") {
		got = append(got, header(l, "ackproxy.dlq.reason"))
	}
	if !slices.Equal(got, want) {
		r.t.Errorf("the topic has the reasons %v, want %v", got, want)
	}
}

func TestAcceptIsNotedBehindItsLetterWithoutTheHistory(t *testing.T) {
	t.Parallel()
	for reply, reason := range map[policy.ReplyState]string{policy.Answered: "accepted_later", policy.Lost: "accepted_late"} {
		inVirtualTime(t, func(t *testing.T, r *rig) {
			r.denyHistory()
			up := r.down(kerr.NotEnoughReplicas)
			r.start(map[string]any{"budget": "1s"})
			r.keep(1)
			r.decide(r.request(1, reject(0, 0)))
			r.acceptAgain(0, r.kept, reply)

			up()
			time.Sleep(time.Minute)
			r.wantReasons("client_reject", reason)
		})
	}
}

func TestAcceptOfAnotherRecordAtTheOffsetClosesNothing(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		isSameRecord, hasRecords, hasSource bool
		want                                []string
	}{
		"the same record":          {true, true, false, []string{"accepted_later"}},
		"another record":           {false, true, false, nil},
		"the same, in a plugin":    {true, false, true, []string{"accepted_later"}},
		"another, in a plugin":     {false, false, true, nil},
		"nobody can read a record": {true, false, false, []string{"accepted_late"}},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, r *rig) {
				r.denyHistory()
				stored := r.fill(1, kgo.NoCompression())[0]
				present := policy.Record{Timestamp: stored.Timestamp.UnixMilli(), Key: stored.Key, Value: stored.Value}
				failed := present
				if !c.isSameRecord {
					failed.Value = []byte("lost in the election")
				}
				if c.hasSource {
					r.config["source"] = r.address()
				}

				r.start(nil)
				r.kept[0] = failed
				r.decide(r.request(1, reject(0, 0)))
				var delivered policy.Records
				if c.hasRecords {
					delivered = records{0: present}
				}
				r.acceptAgain(0, delivered, policy.Answered)
				r.wantReasons(append([]string{"client_reject"}, c.want...)...)
			})
		})
	}
}

func TestFailureAtAHigherCountGetsANewLetter(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T, r *rig) {
		r.start(nil)
		r.keep(1)
		for _, deliveryCount := range []int16{2, 3, 3} { // a new leader repeats the count
			r.decide(r.request(deliveryCount, release(0, 0)))
			time.Sleep(2 * higherCountWait)
		}

		var counts []string
		for _, l := range r.allLetters("dlq.orders") {
			counts = append(counts, header(l, "__dlq.errors.delivery.count"))
		}
		if !slices.Equal(counts, []string{"2", "3"}) {
			t.Errorf("got dead letters with the counts %v, want 2 and 3", counts)
		}
	})
}

func TestLimitThatAnotherPolicyHasReadIsKnown(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.start(nil)
	r.keep(1)
	last := r.request(3, release(0, 0))
	last.DeliveryLimit = policy.DeliveryLimit{Count: 3, Source: policy.LimitFromBroker}
	if v := r.decide(last); !hasProduced(v, 1) {
		t.Fatalf("got the verdict %q, want 1 produced", results(v))
	}
	if l := r.letters("dlq.orders", 1)[0]; header(l, uncertainHeader) != "(none)" {
		t.Errorf("got the headers %v, want a certain dead letter", l.Headers)
	}
}

// failUnsure lets second deliveries fail under an unknown limit, and waits for their dead letters.
func (r *rig) failUnsure(records int64, valueBytes int) {
	for offset := range records {
		r.kept[2*offset] = policy.Record{Value: make([]byte, valueBytes)}
	}
	for offset := range records {
		r.policy.Lapsed(r.lapse(2*offset, 2))
		time.Sleep(100 * time.Millisecond)
	}
	time.Sleep(2 * higherCountWait)
}

// flushTime returns how long a pod's stop waits for dead letters.
func (r *rig) flushTime() time.Duration {
	ctx, cancel := context.WithTimeout(r.t.Context(), 30*time.Second)
	defer cancel()
	began := time.Now()
	r.policy.Flush(ctx)
	return time.Since(began)
}

func TestUnsureLettersOfADeniedTopicAreQuiet(t *testing.T) {
	t.Parallel()
	for name, config := range map[string]map[string]any{
		"spool":    {"spool": map[string]any{"max_bytes": "1MiB"}},
		"no spool": {"on_failure": []string{"release", "withhold"}},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, r *rig) {
				r.isEphemeral = true
				r.owedTableSize = 100
				r.deny()
				r.start(config)
				r.failUnsure(30, 9<<10)

				_, age, _ := r.policy.Waiting()
				if unplaced := r.policy.owed.Count(owed.Unplaced); age > 0 || unplaced > 0 || r.isHeld() {
					t.Errorf("got the age %v, %d unplaced and held=%v, want no sign of trouble", age, unplaced, r.isHeld())
				}
				if dropped := value(r.policy.metrics.uncertainDropped); dropped != 20 {
					t.Errorf("got %v dropped dead letters, want the 20 beyond a tenth", dropped)
				}
				if took := r.flushTime(); took > time.Second {
					t.Errorf("the stop has waited %v, want no wait", took)
				}

				r.policy.Close()
				m := r.policy.metrics
				if lost := value(m.lostWithoutDLQ) + value(m.spoolLost); lost > 0 || value(m.uncertainDropped) != 30 {
					t.Errorf("got %v lost and %v dropped, want 0 and 30", lost, value(m.uncertainDropped))
				}
			})
		})
	}
}

func TestUnsureLettersArriveWhenTheirTopicWorks(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T, r *rig) {
		allow := r.deny()
		r.start(nil)
		r.failUnsure(3, 1)
		allow()
		time.Sleep(time.Minute)
		r.letters("dlq.orders", 3)
	})
}

func TestStopWaitsForUnsureLettersThroughAnOutage(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T, r *rig) {
		r.isEphemeral = true
		r.start(nil)
		r.keep(1)
		r.policy.Lapsed(r.lapse(0, 2))
		time.AfterFunc(12*time.Second, r.down(kerr.NotEnoughReplicas))
		r.flushTime()
		r.policy.Close()
		r.wantReasons("lock_expired_at_limit")
	})
}

// With Write on the history, the Accept goes there, and not into a note.
func TestAcceptOfAnotherRecordAtTheOffsetEntersNoHistory(t *testing.T) {
	t.Parallel()
	for accepted, wantEntries := range map[string]int64{"failed": 1, "written after the election": 0} {
		inVirtualTime(t, func(t *testing.T, r *rig) {
			r.start(nil)
			r.kept[0] = policy.Record{Value: []byte("failed")}
			r.decide(r.request(1, reject(0, 0)))
			r.acceptAgain(0, records{0: {Value: []byte(accepted)}}, policy.Answered)

			var entries int64
			for _, partition := range r.cluster.PartitionInfos(history.Topic) {
				entries += partition.HighWatermark
			}
			if entries != wantEntries {
				t.Errorf("an Accept of %q has left %d entries in the history, want %d", accepted, entries, wantEntries)
			}
		})
	}
}
