package wire

import (
	"context"
	"errors"
	"reflect"
	"testing"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/internal/testkit/fieldtest"
	policyv1 "github.com/ackproxy/ackproxy/plugins/pluginpb/ackproxy/policy/v1"
	"github.com/ackproxy/ackproxy/policy"
)

const (
	fromFrame = "it is decoded from Frame, which is no request here"
)

// waitingPolicy keeps the copy that the chain makes with cloneRequest.
type waitingPolicy struct{ request *policy.Request }

func (*waitingPolicy) Name() string { return "waiting" }

func (*waitingPolicy) Traits() policy.Traits {
	return policy.Traits{Waits: true, Prompt: true, Records: true}
}

func (p *waitingPolicy) Decide(_ context.Context, r *policy.Request) (policy.Verdict, error) {
	p.request = r
	return policy.Verdict{}, nil
}

// The part for the journal is in policy/audit/internal/record, which this package may not import.
func TestEveryField(t *testing.T) {
	t.Run("request", func(t *testing.T) {
		want := &fieldtest.Outcome().Request
		m, encodeErr := RequestToProto(want, true)
		got, err := RequestFromProto(across(t, m, &policyv1.Request{}))
		if err := errors.Join(encodeErr, err); err != nil {
			t.Fatal(err)
		}

		fieldtest.Compare(t, got, want, map[string]string{
			"Topics":          fromFrame,
			"TransactionalID": fromFrame,
			"ProducerID":      fromFrame,
			"ProducerEpoch":   fromFrame,
			"Leases":          "only the proxy's own process has them",
			"Records":         "the SDK fetches records on demand",
		})
	})

	t.Run("outcome", func(t *testing.T) {
		want := fieldtest.Outcome()
		m, encodeErr := OutcomeToProto(want, true)
		got, err := OutcomeFromProto(across(t, m, &policyv1.Outcome{}))
		if err := errors.Join(encodeErr, err); err != nil {
			t.Fatal(err)
		}

		const delayIsOver = "it only controls a delay, which is over"
		fieldtest.Compare(t, got, want, map[string]string{
			"Request.Topics":            fromFrame,
			"Request.TransactionalID":   fromFrame,
			"Request.ProducerID":        fromFrame,
			"Request.ProducerEpoch":     fromFrame,
			"Request.Held.Topic":        "the host adds the name",
			"Request.Held.Settled":      "the decision has the acknowledged offsets among these, as withheld pieces",
			"Request.Partitions":        "only Decide has it",
			"Request.Leases":            "only the proxy's own process has them",
			"Request.Records":           "only Decide has it",
			"Decision.Refused":          "only a GroupRequest has it, which plugins do not see",
			"Decision.DeadLetters.Lost": "only a DeadLetterReport has it",
			"Decision.Interrupt":        delayIsOver,
			"Decision.MinDelayForward":  delayIsOver,
			"Decision.MinDelayReply":    delayIsOver,
		})
	})

	t.Run("lapse", func(t *testing.T) {
		want := fieldtest.Filled[policy.Lapse]()
		got, err := LapseFromProto(across(t, LapseToProto(want), &policyv1.Lapse{}))
		if err != nil {
			t.Fatal(err)
		}
		fieldtest.Compare(t, got, want, map[string]string{"Delivery.Records": "only Decide can read records"})
	})

	t.Run("cloneRequest", func(t *testing.T) {
		waiting := &waitingPolicy{}
		chain, err := policy.NewChain(policy.Member{Policy: waiting})
		if err != nil {
			t.Fatal(err)
		}

		sent := &fieldtest.Outcome().Request
		want := &fieldtest.Outcome().Request
		sent.Topics = batches(codec.AckBatch{Types: []byte{1}})
		want.Topics = sent.Topics
		chain.Decide(t.Context(), sent, nil)

		// The proxy reuses this memory.
		clear(sent.Held[0].Acquired)
		for _, field := range reflect.ValueOf(sent).Elem().Fields() {
			if field.Kind() == reflect.Slice {
				field.Clear()
			}
		}

		waiting.request.Partitions = nil
		fieldtest.Compare(t, waiting.request, want, map[string]string{
			"Partitions": "the chain builds it for each policy",
		})
	})
}
