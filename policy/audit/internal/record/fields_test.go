package record

import (
	"testing"

	"github.com/ackproxy/ackproxy/internal/testkit/fieldtest"
	"github.com/ackproxy/ackproxy/policy"
)

// The parts for plugins and for cloneRequest are in internal/plugin/wire, which this package may not import.
func TestEveryField(t *testing.T) {
	want := fieldtest.Outcome()
	encoded := AppendResponse(AppendRequest(nil, want, &Lookup{Limits: &policy.DeliveryLimits{}}), want)
	decoded, err := new(Decoder).Decode(encoded)
	if err != nil {
		t.Fatal(err)
	}

	const (
		inNoEvent    = "no audit event has it"
		onlyInDecide = "only Decide has it"
		lookedUp     = "the record takes it from the Lookup"
	)
	fieldtest.Compare(t, outcomeOf(decoded), want, map[string]string{
		"Request.Conn.Opened":             inNoEvent,
		"Request.Frame":                   "the record has its size and its hash",
		"Request.TransactionalID":         inNoEvent,
		"Request.ProducerID":              inNoEvent,
		"Request.ProducerEpoch":           inNoEvent,
		"Request.Held.Topic":              lookedUp,
		"Request.Held.Acquired.Forwarded": "the earlier request has its own record",
		"Request.Held.Settled":            "the decision has the acknowledged offsets among these, as withheld pieces",
		"Request.DeliveryLimit.Count":     lookedUp,
		"Request.DeliveryLimit.Source":    lookedUp,
		"Request.Partitions":              onlyInDecide,
		"Request.Leases":                  onlyInDecide,
		"Request.Records":                 onlyInDecide,
		"Decision.Partitions.Topic":       lookedUp,
		"Decision.Partitions.Malformed":   "the record has the acknowledgements as the client sent them",
		"Decision.CloseAfter":             inNoEvent,
		"Decision.Interrupt":              inNoEvent,
		"Decision.MinDelayForward":        inNoEvent,
		"Decision.MinDelayReply":          inNoEvent,
	})
}

// outcomeOf returns all that a record has of its outcome.
func outcomeOf(r *Record) *policy.Outcome {
	x := &r.Exchange
	held := x.Held[0]
	delivery := held.Deliveries[0]
	return &policy.Outcome{
		Kind: x.Kind, Decision: x.Decision, Note: x.Note,
		Request: policy.Request{
			Conn: r.Actor.Conn, Principal: r.Actor.Principal, Software: r.Actor.Software,
			ClientID: r.Actor.ClientID, GroupID: r.Actor.Group, MemberID: r.Actor.Member,
			APIKey: x.APIKey, APIVersion: x.APIVersion, CorrelationID: x.CorrelationID, Carrier: x.Carrier,
			Decode: x.Decode, Problem: x.Problem, SessionEpoch: x.SessionEpoch, RenewAck: x.RenewAck,
			Topics: x.Acknowledged, Received: x.Received.Wall(),
			Held: []policy.Held{{TopicID: held.Topic, Partition: held.Partition, Acquired: []policy.Acquisition{{
				First: delivery.First, Last: delivery.Last, DeliveryCount: delivery.Count, Dense: delivery.Dense,
				Acquired: delivery.Acquired.Wall(), LockUntil: delivery.Acquired.Wall().Add(delivery.Lock),
			}}}},
		},
		Reply: policy.Reply{
			State: x.Reply.State, Received: x.Reply.Received.Wall(), ErrorCode: x.Reply.ErrorCode,
			ErrorMessage: x.Reply.ErrorMessage, LockTimeoutMs: x.Reply.LockTimeoutMs, Partitions: x.Reply.Partitions,
		},
	}
}
