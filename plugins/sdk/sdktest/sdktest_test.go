package sdktest

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/plugins/sdk"
	"github.com/ackproxy/ackproxy/policy"
)

type recorder struct {
	interests sdk.Interests
	calls     []string
}

func (*recorder) Name() string                   { return "recorder" }
func (*recorder) Traits() policy.Traits          { return policy.Traits{Waits: true} }
func (p *recorder) Interests() sdk.Interests     { return p.interests }
func (p *recorder) add(values ...any)            { p.calls = append(p.calls, fmt.Sprint(values...)) }
func (p *recorder) Delivered(d *policy.Delivery) { p.add("delivery ", d.Topic) }
func (p *recorder) Lapsed(l *policy.Lapse)       { p.add("lapse ", l.DeliveryLimit) }

func (p *recorder) Decide(_ context.Context, r *policy.Request) (policy.Verdict, error) {
	p.add("decision ", len(r.Held), r.RenewAck)
	return policy.Verdict{}, nil
}

func (p *recorder) Observe(o *policy.Outcome) {
	for ack := range o.Applied() {
		p.add("outcome ", ack.Topic)
	}
}

func TestCallsFollowInterests(t *testing.T) {
	request := Request{Topic: "orders", DeliveryLimit: 3, Records: []Record{{Offset: 1, Type: policy.Renew}}}
	for want, interests := range map[string]sdk.Interests{
		"decision 1 true, outcome orders, outcome orders, delivery orders": {Deliveries: true},
		"outcome orders, outcome orders, lapse {3 broker}":                 {Lapses: true, AckTypes: []int8{policy.Reject}},
	} {
		p := &recorder{interests: interests}
		_, err := request.Send(p)
		if err := errors.Join(err, request.Observe(p)); err != nil {
			t.Fatal(err)
		}
		if errors.Join(request.Deliver(p), request.Lapse(p, policy.LockExpired)) == nil {
			t.Errorf("%+v: got no error, want one for the event that the plugin has not asked for", interests)
		}
		if got := strings.Join(p.calls, ", "); got != want {
			t.Errorf("%+v: got %q, want %q", interests, got, want)
		}
	}
}

type lapseRecorder struct {
	recorder
	lapse *policy.Lapse
}

func (p *lapseRecorder) Lapsed(l *policy.Lapse) { p.lapse = l }

// The guide finds expired locks by comparing the two times.
func TestExpiredLockEndsBeforeItsLapse(t *testing.T) {
	request := Request{Topic: "orders", Records: []Record{{Offset: 1}}}
	for why, want := range map[policy.LapseReason]bool{policy.LockExpired: true, policy.ConnectionClosed: false} {
		p := &lapseRecorder{recorder: recorder{interests: sdk.Interests{Lapses: true}}}
		if err := request.Lapse(p, why); err != nil {
			t.Fatal(err)
		}
		if got := p.lapse.Acquired[0].LockUntil.Before(p.lapse.At); got != want {
			t.Errorf("%v: the lock has ended before the lapse: got %t, want %t", why, got, want)
		}
	}
}

// plainObserver has neither Delivered nor Lapsed.
type plainObserver struct {
	policy.Policy
	interests sdk.Interests
}

func (plainObserver) Observe(*policy.Outcome)    {}
func (p plainObserver) Interests() sdk.Interests { return p.interests }

func TestInvalidInterests(t *testing.T) {
	request := Request{Topic: "orders", Records: []Record{{Offset: 1, Type: policy.Accept}}}
	for want, interests := range map[string]sdk.Interests{
		"Interests.AckTypes has 9":   {AckTypes: []int8{9}},
		"Interests.Deliveries needs": {Deliveries: true},
		"Interests.Lapses needs":     {Lapses: true},
	} {
		p := plainObserver{Policy: &recorder{}, interests: interests}
		_, sendErr := request.Send(p)
		for _, err := range []error{sendErr, request.Observe(p), request.Deliver(p), request.Lapse(p, policy.LockExpired)} {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%+v: got error %v, want %q", interests, err, want)
			}
		}
	}
}
