package proxy

import (
	"context"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/ackproxy/ackproxy/internal/testkit"
	"github.com/ackproxy/ackproxy/internal/wiring/fetchlimit"
	"github.com/ackproxy/ackproxy/policy"
)

// A policy that takes its time delays a fetch without saying so. The acknowledgement still reaches the broker.
func TestClientClosesWhileAPolicyDecides(t *testing.T) {
	t.Parallel()
	closed := make(chan struct{})
	slow := fixed{
		waits:  true,
		budget: testkit.Patience,
		decide: func(context.Context, *policy.Request) (policy.Verdict, error) {
			<-closed
			time.Sleep(2 * slowDecisionThreshold)
			return policy.Verdict{}, nil
		},
	}

	r := newGateRig(t, fetchlimit.Limit{}, policy.Member{Policy: slow})
	q := releasingFetch()
	r.answers <- &kmsg.ShareFetchResponse{Version: 2}

	if _, err := r.client.Write(request(q, 2, 1)); err != nil {
		t.Fatal(err)
	}

	r.client.Close()
	close(closed)
	r.received(q)

	if q.MaxRecords != 0 || len(q.Topics) != 1 {
		t.Errorf("the broker gets %+v, want the Release, and no records", q)
	}
}
