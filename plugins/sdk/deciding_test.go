package sdk

import (
	"context"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/plugins/pluginpb/ackproxy/policy/v1"
	"github.com/ackproxy/ackproxy/policy"
)

// lines is a stream of decisions that the test controls.
type lines struct {
	grpc.BidiStreamingServer[policyv1.DecideRequest, policyv1.DecideResponse]
	ctx  context.Context
	sent chan *policyv1.DecideResponse
}

func (l *lines) Context() context.Context { return l.ctx }

func (l *lines) Send(m *policyv1.DecideResponse) error { l.sent <- m; return nil }

// reader reads a record for each decision.
type reader struct{ policy.Policy }

func (reader) Traits() policy.Traits { return policy.Traits{Waits: true, Records: true} }

func (reader) Decide(_ context.Context, r *policy.Request) (policy.Verdict, error) {
	_, err := r.Records.Record(codec.UUID{}, 0, 0)
	return policy.Verdict{}, err
}

// TestManyDecisionsWantRecords checks that waiting decisions do not block the records for others.
func TestManyDecisionsWantRecords(t *testing.T) {
	l := &lines{ctx: t.Context(), sent: make(chan *policyv1.DecideResponse, 10)}
	d := &decisionStream{
		stream:   l,
		policy:   reader{},
		cancels:  map[uint64]context.CancelFunc{},
		fetchers: map[uint64]*recordFetcher{},
		slots:    make(chan struct{}, 1),
	}

	next := func() *policyv1.DecideResponse {
		t.Helper()
		select {
		case m := <-l.sent:
			return m
		case <-time.After(time.Minute):
			t.Fatal("the plugin has sent nothing within a minute")
			return nil
		}
	}

	const decisions = 3
	asked := make(chan *policyv1.DecideRequest, 2*decisions) // in order, as on a stream
	go func() {
		for m := range asked {
			d.dispatchMessage(m)
		}
	}()
	defer close(asked)

	for id := range uint64(decisions) {
		asked <- &policyv1.DecideRequest{Id: id + 1, TimeLeft: durationpb.New(time.Hour),
			Request: &policyv1.Request{Carrier: policyv1.Carrier_CARRIER_SHARE_FETCH}}
	}

	for range decisions {
		wish := next()
		if wish.GetRecords() == nil {
			t.Fatalf("got %v, want a request for records", wish)
		}
		asked <- &policyv1.DecideRequest{
			Id:      wish.GetId(),
			Records: &policyv1.RecordsChunk{Last: true, Error: "there is none"},
		}
		if answer := next(); answer.GetId() != wish.GetId() || answer.GetError() != "there is none" {
			t.Errorf("got %v, want the chunk's error for decision %d", answer, wish.GetId())
		}
	}

	d.running.Wait()
}
