package dlq

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

func TestHangingBrokerIsTheCauseOfAnUncertainLimit(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	var hangs atomic.Bool
	r.cluster.ControlKey(int16(kmsg.DescribeConfigs), func(kmsg.Request) (kmsg.Response, error, bool) {
		r.cluster.KeepControl()
		return nil, nil, hangs.Load()
	})
	r.describe(fixed(groupSettings{kmsg.ConfigResourceTypeGroupConfig: {"g1": {settingGroupLimit: "3"}}}))
	r.start(map[string]any{"source": r.address()})

	<-r.policy.groups.Refresh("g1")
	if _, known := r.policy.DeliveryLimit("g1"); !known || r.policy.limitOutage("g1") != "" {
		t.Fatalf("got known=%v and the outage %q, want a known limit", known, r.policy.limitOutage("g1"))
	}

	hangs.Store(true)
	r.policy.groups.MaxWait = time.Millisecond
	r.ahead.Store(int64(time.Hour))
	r.policy.AwaitSettings(t.Context(), "g1")
	if _, known := r.policy.DeliveryLimit("g1"); known || r.policy.limitOutage("g1") != "no answer in time" {
		t.Errorf("got known=%v and the outage %q, want an unknown limit for lack of a response",
			known, r.policy.limitOutage("g1"))
	}
}

func TestOnlyARefusalIsBlamedOnAnACL(t *testing.T) {
	t.Parallel()
	for err, wantACL := range map[*kerr.Error]bool{kerr.GroupAuthorizationFailed: true, kerr.UnknownServerError: false} {
		r := newRig(t)
		r.cluster.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.DescribeConfigs}, Err: err, Count: -1})
		r.start(map[string]any{"source": r.address()})

		<-r.policy.groups.Refresh("g1")
		testkit.Eventually(t, "the warning", func() bool { return r.notices.has("the delivery limit is not known") })
		blamesACL, outage := r.notices.has("needs DescribeConfigs"), r.policy.limitOutage("g1")
		if blamesACL != wantACL || (outage == "") != wantACL {
			t.Errorf("%s: got the outage %q and a hint at the ACL: %v, want the hint: %v",
				err.Message, outage, blamesACL, wantACL)
		}
	}
}
