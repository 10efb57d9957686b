package sdk

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"

	policyv1 "github.com/ackproxy/ackproxy/plugins/pluginpb/ackproxy/policy/v1"
	"github.com/ackproxy/ackproxy/policy"
)

// declaringPolicy says in its verdict what it has got.
type declaringPolicy struct{ interests Interests }

func (declaringPolicy) Name() string           { return "declaring" }
func (declaringPolicy) Traits() policy.Traits  { return policy.Traits{} }
func (p declaringPolicy) Interests() Interests { return p.interests }

func (declaringPolicy) Decide(_ context.Context, r *policy.Request) (policy.Verdict, error) {
	return policy.Verdict{Reason: fmt.Sprint(r.DeliveryLimit, len(r.Held))}, nil
}

func TestInterestsThatCannotWork(t *testing.T) {
	for want, interests := range map[string]Interests{
		"Delivered(":     {Deliveries: true},
		"Lapsed(":        {Lapses: true},
		"AckTypes has 9": {AckTypes: []int8{9}},
	} {
		s := &server{stdout: os.Stdout, stderr: os.Stderr, open: func([]byte) (pluginRoles, error) {
			return pluginRoles{instance: declaringPolicy{interests}}, nil
		}}
		if _, err := s.Configure(t.Context(), nil); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%+v: got the error %v, want %q in it", interests, err, want)
		}
	}
}

// A request without its frame has the deliveries in its partitions, and one without a limit gets Kafka's default.
func TestRequestWithoutHeldOrLimit(t *testing.T) {
	stream := &decisionStream{policy: declaringPolicy{}}
	got, err := stream.decideWithRecover(t.Context(), &policyv1.Request{
		Carrier: policyv1.Carrier_CARRIER_SHARE_FETCH,
		Partitions: []*policyv1.Partition{{
			TopicId:  make([]byte, 16),
			Ranges:   []*policyv1.Range{{Type: policyv1.AcknowledgeType_ACKNOWLEDGE_TYPE_REJECT}},
			Acquired: []*policyv1.Acquisition{{DeliveryCount: 1}},
		}},
	}, nil)
	if want := "{5 assumed} 1"; err != nil || got.Reason != want {
		t.Errorf("got %q and the error %v, want %q", got.Reason, err, want)
	}
}
