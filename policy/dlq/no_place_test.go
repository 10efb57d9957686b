package dlq

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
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
				return !r.policy.archived.isBusy() && r.policy.candidates.unplacedCount.Load() == 2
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
	testkit.Eventually(t, "the dead letter waits", func() bool { return r.policy.candidates.unplacedCount.Load() == 1 })
	if r.isHeld() {
		t.Error("got a hold of a group without Rejects, want none")
	}

	up()
	r.letters("dlq.orders", 1)
	r.awaitNoCandidates()
}

func TestClaimedRejectHoldsNoGroupAndCreatesNoTopic(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.down(kerr.TopicAuthorizationFailed)
	r.start(map[string]any{"on_failure": []string{"release", "withhold"}, "topic": "dlq.new", "create": true})
	r.keep(2)
	r.decide(r.request(0, reject(0, 0), release(1, 1)))

	candidates := r.policy.candidates.rangeCount.Load()
	if created := r.cluster.TopicInfo("dlq.new") != nil; r.isHeld() || candidates > 0 || created {
		t.Errorf("got held=%v, %d candidates and created=%v, want no effect", r.isHeld(), candidates, created)
	}
}
