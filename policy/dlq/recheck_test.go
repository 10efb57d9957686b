package dlq

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/policy"
)

// The broker applies a lowered limit at once, while the policy still has the old limit.
func TestReleaseAtALoweredLimitGetsItsDeadLetter(t *testing.T) {
	t.Parallel()
	for name, releaseThirdDelivery := range map[string]func(*rig, *policy.Request){
		"at once": func(r *rig, q *policy.Request) { r.decide(q) },
		"after a delay": func(r *rig, q *policy.Request) {
			o := r.answered(0, policy.Release, 0, r.now())
			o.Decision.DelayForward = time.Second
			o.Request = *q
			o.Request.Held = []policy.Held{
				{Partition: 1},
				{TopicID: r.topic},
				{TopicID: r.topic, Partition: 1, Acquired: q.Partitions[0].Acquired},
			}
			r.policy.Observe(o)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t)
			r.fill(1, kgo.NoCompression())
			var limit atomic.Value
			limit.Store("10")
			r.describe(func() groupSettings {
				return groupSettings{kmsg.ConfigResourceTypeGroupConfig: {"g1": {settingGroupLimit: limit.Load().(string)}}}
			})
			r.start(map[string]any{"source": r.address()})
			<-r.policy.groups.Refresh("g1")

			limit.Store("3")
			releaseThirdDelivery(r, r.request(3, release(0, 0)))
			if key := r.letters("dlq.orders", 1)[0].Key; string(key) != "key 0" {
				t.Errorf("got a dead letter with the key %q, want that of the released record", key)
			}
		})
	}
}
