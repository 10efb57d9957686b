package dlq

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/owed"
)

func (r *rig) isHeld() bool {
	_, isHeld := r.policy.HeldGroups()["g1"]
	return isHeld
}

func TestGroupIsHeldUntilItsLettersHaveAPlace(t *testing.T) {
	t.Parallel()
	for name, config := range map[string]map[string]any{
		"full spool": {"spool": map[string]any{"max_bytes": "1MiB"}, "budget": "1s"},
		"no spool":   {"on_failure": []string{"release", "withhold"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t)
			if _, err := r.admin().CreateTopic(t.Context(), 1, 1,
				map[string]*string{keyMaxMessage: new("9000000")}, "dlq.large"); err != nil {
				t.Fatal(err)
			}
			up := r.down(kerr.TopicAuthorizationFailed)
			config["topic"] = "dlq.large"
			r.start(config)
			for offset := range int64(3) {
				r.kept[offset] = policy.Record{Offset: offset, Value: make([]byte, 1<<20)}
			}

			if v := r.decide(r.request(1, reject(0, 1))); results(v) != "2 released" || !r.isHeld() {
				t.Fatalf("got the verdict %q and held=%v, want 2 released, and a hold", results(v), r.isHeld())
			}

			last := r.request(5, reject(2, 2))
			r.decide(last)
			clear(r.kept)
			expired := r.lapse(2, 5)
			expired.Records = nil
			expired.Acquired = last.Partitions[0].Acquired
			r.policy.Lapsed(expired)
			testkit.Eventually(t, "one released record and the last delivery wait", func() bool {
				return !r.policy.firstAttempts.isBusy() && r.policy.owed.Count(owed.Unplaced) == 2
			})

			up()
			testkit.Eventually(t, "the hold ends", func() bool { return !r.isHeld() })
			for _, l := range r.letters("dlq.large", 2) {
				if header(l, "ackproxy.dlq.reason") != "client_reject" || len(l.Value) != 1<<20 {
					t.Errorf("got %d bytes and the headers %v, want the whole record of a Reject", len(l.Value), l.Headers)
				}
			}
			if n := value(r.policy.metrics.lostWithoutDLQ); n != 0 {
				t.Errorf("got %v lost records, want 0", n)
			}
		})
	}
}

func TestGroupIsNotHeld(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		config map[string]any
		err    *kerr.Error
	}{
		"the spool works":  {nil, kerr.TopicAuthorizationFailed},
		"forward":          {map[string]any{"on_failure": []string{"release", "forward"}}, kerr.TopicAuthorizationFailed},
		"release is first": {map[string]any{"on_failure": []string{"release", "spool", "withhold"}}, kerr.TopicAuthorizationFailed},
		"one bad record":   {map[string]any{"on_failure": []string{"release", "withhold"}}, kerr.InvalidRecord},
	} {
		r := newRig(t)
		r.down(c.err)
		r.start(c.config)
		r.keep(1)
		if v := r.decide(r.request(1, reject(0, 0))); r.isHeld() || hasProduced(v, 1) {
			t.Errorf("%s: got the verdict %q and held=%v, want a fallback without a hold", name, results(v), r.isHeld())
		}
	}
}

func TestInferredLetterWaitsForAPlaceWithoutAHold(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	up := r.down(kerr.TopicAuthorizationFailed)
	r.start(map[string]any{"on_failure": []string{"withhold"}})
	r.keep(1)
	r.policy.Lapsed(r.lapse(0, 5))
	testkit.Eventually(t, "the dead letter waits", func() bool { return r.policy.owed.Count(owed.Unplaced) == 1 })
	if r.isHeld() {
		t.Error("got a hold of a group without Rejects, want none")
	}

	up()
	r.letters("dlq.orders", 1)
	r.awaitNothingOwed()
}

func TestClaimedRejectHoldsNoGroupAndCreatesNoTopic(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.down(kerr.TopicAuthorizationFailed)
	r.start(map[string]any{"on_failure": []string{"release", "withhold"}, "topic": "dlq.new", "create": true})
	r.keep(2)
	r.decide(r.request(0, reject(0, 0), release(1, 1)))

	entries := r.policy.owed.Len()
	if created := r.cluster.TopicInfo("dlq.new") != nil; r.isHeld() || entries > 0 || created {
		t.Errorf("got held=%v, %d entries and created=%v, want no effect", r.isHeld(), entries, created)
	}
}

// The test plays in virtual time, so it can show that a hold lasts.
func TestHoldLastsUntilABatchHasRoom(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newVirtualRig(t)
		up := r.down(kerr.TopicAuthorizationFailed)
		r.start(map[string]any{"spool": map[string]any{"max_bytes": "1MiB"}})
		for offset := range int64(16) {
			r.kept[offset] = policy.Record{Offset: offset, Value: make([]byte, 100<<10)}
		}

		r.decide(r.request(1, reject(0, 7)))
		if got := results(r.decide(r.request(1, reject(8, 15)))); got != "8 released" {
			t.Fatalf("got %q, want 8 released", got)
		}
		time.Sleep(90 * time.Second)
		if spooled := len(r.spool()); spooled != 9 || !r.isHeld() {
			t.Errorf("got %d spooled and held=%v, want room for one more dead letter, and still a hold", spooled, r.isHeld())
		}

		up()
		time.Sleep(3 * time.Second)
		if r.isHeld() {
			t.Error("the group is held 3 s after the repair")
		}
	})
}

func TestGroupThatFillsTheTableIsHeld(t *testing.T) {
	t.Parallel()
	for lastChoice, wantsHold := range map[string]bool{"withhold": true, "forward": false} {
		synctest.Test(t, func(t *testing.T) {
			r := newVirtualRig(t)
			r.owedTableSize = 40
			up := r.down(kerr.TopicAuthorizationFailed)
			r.start(map[string]any{"on_failure": []string{lastChoice}})
			r.keep(200)

			other := r.lapse(0, 5)
			other.Group = "g2"
			r.policy.Lapsed(other)
			for offset := range int64(90) {
				r.policy.Lapsed(r.lapse(2*offset, 5))
			}
			time.Sleep(time.Minute)
			if holds := r.policy.HeldGroups(); r.isHeld() != wantsHold || len(holds) > 1 {
				t.Errorf("%s: got the holds %v, want none for g2, and one for g1: %v", lastChoice, holds, wantsHold)
			}

			up()
			time.Sleep(5 * time.Second)
			if letters := len(r.allLetters("dlq.orders")); r.isHeld() || (wantsHold && letters != 91) {
				t.Errorf("%s: got %d dead letters and held=%v, want all 91, and no hold", lastChoice, letters, r.isHeld())
			}
		})
	}
}
