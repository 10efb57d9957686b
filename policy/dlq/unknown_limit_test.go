package dlq

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/owed"
)

const uncertainHeader = "ackproxy.dlq.uncertain"

// delivery returns the count-th delivery of one offset of partition 1.
func (r *rig) delivery(offset int64, count int16) *policy.Delivery {
	return &r.lapse(offset, count).Delivery
}

func (r *rig) partition() owed.Partition {
	return owed.Partition{Group: "g1", PartitionID: policy.PartitionID{Topic: r.topic, Index: 1}}
}

func (r *rig) awaitNothingOwed() {
	r.t.Helper()
	testkit.Eventually(r.t, "no letter is owed", func() bool { return r.policy.owed.Len() == 0 })
}

// wantOnlyLetters rejects offset 9, and checks the offsets of the dead letters before it.
func (r *rig) wantOnlyLetters(offsets ...string) {
	r.t.Helper()
	r.kept[9] = policy.Record{Offset: 9}
	r.decide(r.request(1, reject(9, 9)))
	for i, l := range r.letters("dlq.orders", len(offsets)+1) {
		if got, want := header(l, "__dlq.errors.offset"), append(offsets, "9")[i]; got != want {
			r.t.Errorf("dead letter %d is for the offset %s, want %s", i, got, want)
		}
	}
}

// inUnknownLimitCases runs a test without a source, and with one that may read no settings.
func inUnknownLimitCases(t *testing.T, test func(*testing.T, *rig)) {
	t.Parallel()
	for name, hasSource := range map[string]bool{"no source": false, "denied": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t)
			if hasSource {
				r.config["source"] = r.address()
				r.cluster.Fault(kfake.Fault{
					Keys:  []kmsg.Key{kmsg.DescribeConfigs},
					Err:   kerr.GroupAuthorizationFailed,
					Count: -1,
				})
			}
			r.start(nil)
			r.keep(4)
			test(t, r)
		})
	}
}

func TestFailureAtTheHighestCountGetsAnUncertainLetter(t *testing.T) {
	inUnknownLimitCases(t, func(t *testing.T, r *rig) {
		if v := r.decide(r.request(2, release(0, 0))); results(v) != "" {
			t.Fatalf("got the verdict %q, want none before the wait", results(v))
		}
		r.policy.Lapsed(r.lapse(1, 2))
		testkit.Eventually(t, "both records are copied", func() bool {
			failed := r.policy.owed.Runs(r.partition(), owed.Failed, 3)
			return len(failed) == 2 && failed[0].Value.HasCopies() && failed[1].Value.HasCopies()
		})

		clear(r.kept) // as the proxy does
		r.ahead.Store(int64(higherCountWait))
		for _, l := range r.letters("dlq.orders", 2) {
			if header(l, uncertainHeader) != "delivery_limit" || header(l, "ackproxy.payload") != "full" {
				t.Errorf("got the headers %v, want an uncertain dead letter with its payload", l.Headers)
			}
		}

		r.awaitNothingOwed()
		testkit.Eventually(t, "the copies are freed", func() bool { return r.policy.spoolReserve.Used() == 0 })
	})
}

func TestRetriesUnderAnUnknownLimitGetNoLetter(t *testing.T) {
	inUnknownLimitCases(t, func(t *testing.T, r *rig) {
		r.decide(r.request(2, release(0, 1)))
		r.policy.Lapsed(r.lapse(2, 2))
		r.policy.Delivered(r.delivery(0, 3)) // the other records may go through another proxy
		r.policy.Lapsed(r.lapse(3, 2))
		r.ahead.Store(int64(time.Hour))
		r.awaitNothingOwed()
		r.wantOnlyLetters()
	})
}

// A new leader repeats the delivery count.
func TestRedeliveryWithTheSameCountNeedsNoLetter(t *testing.T) {
	inUnknownLimitCases(t, func(t *testing.T, r *rig) {
		closed := r.lapse(0, 2)
		closed.Why = policy.BrokerClosed
		r.policy.Lapsed(closed)

		r.ahead.Store(int64(time.Second))
		r.policy.Delivered(r.delivery(0, 2))
		r.ahead.Store(int64(time.Hour))
		r.awaitNothingOwed()
		r.wantOnlyLetters()
	})
}

// Most groups have the limit 5, so a kill of the node within the wait would lose what needs no wait.
func TestUnknownLimitDelaysNoLetterAtTheUsualLimit(t *testing.T) {
	inUnknownLimitCases(t, func(t *testing.T, r *rig) {
		if v := r.decide(r.request(5, release(0, 0), reject(1, 1))); !hasProduced(v, 2) {
			t.Fatalf("got the verdict %q, want 2 produced", results(v))
		}
		letters := r.letters("dlq.orders", 2)
		if released, rejected := header(letters[0], uncertainHeader), header(letters[1], uncertainHeader); released !=
			"delivery_limit" || rejected != "(none)" {
			t.Errorf("got the marks %q and %q, want one for the Release, and none for the Reject", released, rejected)
		}
	})
}

func TestKnownLimitIsTrusted(t *testing.T) {
	t.Parallel()
	for _, way := range []string{"read", "written"} {
		r := newRig(t)
		r.config["group"] = map[string]any{"delivery_limit": 5}
		if way == "read" {
			r.config = map[string]any{"cluster": r.address(), "source": r.address(), "budget": patientBudget.String()}
		}
		r.start(nil)
		r.keep(3)

		r.decide(r.request(2, release(0, 0)))
		r.policy.Lapsed(r.lapse(1, 2))
		r.ahead.Store(int64(higherCountWait))
		r.awaitNothingOwed()
		r.decide(r.request(5, release(2, 2)))
		if l := r.letters("dlq.orders", 1)[0]; header(l, uncertainHeader) != "(none)" {
			t.Errorf("%s: got the headers %v, want a certain dead letter", way, l.Headers)
		}
	}
}

func TestPayloadThatCannotWaitIsWrittenAtOnce(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.start(map[string]any{"memory": "1MiB", "max_record": "512KiB"})
	r.kept[0] = policy.Record{Value: make([]byte, 256<<10)}
	if v := r.decide(r.request(2, release(0, 0))); !hasProduced(v, 1) {
		t.Errorf("got the verdict %q, want a whole dead letter, because no source has the payload later", results(v))
	}
	r.awaitNothingOwed()
	r.wantOnlyLetters("0")
}
