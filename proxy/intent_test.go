package proxy

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/ackproxy/ackproxy/policy"
)

// intender refuses every second intent.
type intender struct {
	recorder
	calls atomic.Int32
}

func (i *intender) Intend(*policy.Outcome) error {
	if i.calls.Add(1)%2 == 0 {
		return errors.New("the disk is full")
	}
	return nil
}

func TestIntentComesFirstAndCanWithhold(t *testing.T) {
	t.Parallel()
	pass := fixed{decide: func(context.Context, *policy.Request) (policy.Verdict, error) {
		return policy.Verdict{}, nil
	}}
	for _, chain := range []*policy.Chain{nil, chainOf(t, policy.FailForward, pass)} {
		onBoth(t, func(t *testing.T, src source) {
			observer := &intender{}
			addr := script(t, answering(func(f []byte) []byte {
				id, records := idOf(f, false), len(asks(t, f))
				if observer.calls.Load() != id+1 || records != []int{3, 0, 3}[id] {
					t.Errorf("request %d came with %d records, after %d intents", id, records, observer.calls.Load())
				}
				if records == 0 {
					return reply(empty(), id)
				}
				return shareAckReply(id, 0)
			}))

			client := dial(t, start(t, Config{
				Upstream:  []string{addr},
				Policies:  chain,
				Observers: []policy.Observer{observer},
			}, src))

			for id, want := range []int16{0, 56, 0} { // KAFKA_STORAGE_ERROR
				client.Write(shareAck(int32(id), 1, 3))
				if f, err := readFrame(client); err != nil || codeTold(t, f) != want {
					t.Fatalf("request %d: got frame %x and error %v, want code %d", id, f, err, want)
				}
			}
		})
	}
}
