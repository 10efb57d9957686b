package dlq

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// inPod runs a test in virtual time, with a spool that is deleted with its pod.
func inPod(t *testing.T, test func(*testing.T, *rig)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		r := newVirtualRig(t)
		r.isEphemeral = true
		r.config["budget"] = "2s"
		r.config["group"] = map[string]any{"delivery_limit": 5}
		r.keep(20)
		test(t, r)
	})
}

func (r *rig) wantResult(deliveryCount int16, offset int64, want string, wantsHold bool) {
	r.t.Helper()
	got := results(r.decide(r.request(deliveryCount, reject(offset, offset))))
	if got != want || r.isHeld() != wantsHold {
		r.t.Errorf("Reject of offset %d: got %q and held=%v, want %q and held=%v", offset, got, r.isHeld(), want, wantsHold)
	}
}

func (r *rig) wantEndOfHold() {
	r.t.Helper()
	time.Sleep(5 * time.Second)
	if r.isHeld() {
		r.t.Error("the group is held 5 s after the repair")
	}
}

func TestPodSpoolsNoRejectOfADeniedTopic(t *testing.T) {
	t.Parallel()
	for name, deny := range map[string]func(*rig) (up func()){
		"no Write":    func(r *rig) func() { return r.down(kerr.TopicAuthorizationFailed) },
		"no Describe": (*rig).deny,
		"no Create": func(r *rig) func() {
			r.config["topic"] = "dlq.new"
			r.config["create"] = true
			r.cluster.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.CreateTopics}, Err: kerr.PolicyViolation, Count: -1})
			return func() { _ = r.cluster.CreateTopic("dlq.new", 1, nil) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			inPod(t, func(t *testing.T, r *rig) {
				up := deny(r)
				r.start(nil)
				r.wantResult(1, 0, "1 released", true)
				r.wantResult(5, 1, "1 spooled", true)
				time.Sleep(time.Minute)
				r.wantResult(1, 2, "1 released", true)

				up()
				r.wantEndOfHold()
				r.wantResult(2, 2, "1 produced", false)
			})
		})
	}
}

func TestPodBridgesOnlyAShortOutage(t *testing.T) {
	t.Parallel()
	for _, way := range []string{"down", "silent"} {
		t.Run(way, func(t *testing.T) {
			inPod(t, func(t *testing.T, r *rig) {
				up := ways[way](r) // before the pod's first dead letter
				r.start(nil)
				r.wantResult(1, 0, "1 spooled", false)
				time.Sleep(15 * time.Second)
				r.wantResult(1, 1, "1 spooled", false)
				time.Sleep(6 * time.Second)
				r.wantResult(1, 2, "1 released", true)
				r.wantResult(5, 3, "1 spooled", true)

				up()
				time.Sleep(30 * time.Second) // a request to a silent broker has to time out
				r.wantEndOfHold()
			})
		})
	}
}

func TestPodHoldsAGroupThatNeverRejects(t *testing.T) {
	t.Parallel()
	inPod(t, func(t *testing.T, r *rig) {
		up := r.deny()
		r.start(nil)
		r.policy.Lapsed(r.lapse(0, 5))
		time.Sleep(time.Minute)
		if len(r.spool()) != 1 || !r.isHeld() {
			t.Errorf("got %d spooled and held=%v, want 1, and a hold", len(r.spool()), r.isHeld())
		}
		up()
		r.wantEndOfHold()
	})
}

func TestSpoolTakesAllRejectsOfADeniedTopic(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*rig){
		"durable disk": func(r *rig) { r.isEphemeral = false },
		"forward":      func(r *rig) { r.config["on_failure"] = []string{"spool", "release", "forward"} },
	} {
		t.Run(name, func(t *testing.T) {
			inPod(t, func(t *testing.T, r *rig) {
				change(r)
				r.deny()
				r.start(nil)
				r.wantResult(1, 0, "1 spooled", false)
				time.Sleep(time.Minute)
				r.wantResult(1, 1, "1 spooled", false)
			})
		})
	}
}
