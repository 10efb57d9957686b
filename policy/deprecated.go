package policy

import (
	"context"
	"slices"

	"github.com/ackproxy/ackproxy/codec"
)

// Deliveries has what was delivered to one member of a share group. It must be safe for concurrent use.
//
// Deprecated: Use Request.Held and Request.Records.
type Deliveries interface {
	Records
	// Acquired appends the deliveries of the offsets first to last (both included) to dst: sorted, without overlaps,
	// and cut to these offsets.
	Acquired(dst []Acquisition, topic codec.UUID, partition int32, first, last int64) []Acquisition
}

// adoptDeprecatedDeliveries uses Request.Deliveries in place of a missing Request.Held or Request.Records. It hides the
// field from policies, because it gives access to records. restore puts the request back as it was.
func (builder *decisionBuilder) adoptDeprecatedDeliveries() (restore func()) {
	r := builder.request
	deliveries := builder.request.Deliveries
	records := builder.records
	r.Deliveries = nil

	if builder.records == nil {
		builder.records = deliveries
	}

	if builder.deliveries == nil {
		builder.deliveries = make([][]Acquisition, len(builder.decision.Partitions))
		for i, p := range builder.decision.Partitions {
			if len(p.Pieces) > 0 {
				builder.deliveries[i] = deliveries.Acquired(nil, p.TopicID, p.Index, p.Pieces[0].First,
					p.Pieces[len(p.Pieces)-1].Last)
			}
		}
	}

	return func() {
		r.Deliveries = deliveries
		r.Records = records
	}
}

// DeliveryObserver is an Observer that also learns of deliveries.
//
// Deprecated: Use [LeaseObserver], which has the same method Delivered.
type DeliveryObserver interface {
	Observer
	Delivered(*Delivery)
}

// AllWithheld reports whether nothing of the partition is forwarded.
//
// Deprecated: Look at Piece.Withheld of each piece.
func (d *Decided) AllWithheld() bool {
	return len(d.Pieces) > 0 && !slices.ContainsFunc(d.Pieces, func(p Piece) bool { return !p.Withheld })
}

// TransactionEnd is a client's request to end a transaction (EndTxn).
//
// Deprecated: The proxy never makes one. No released broker has acknowledgements in transactions (KIP-1289).
type TransactionEnd struct {
	Conn          *Conn
	Principal     Principal
	CorrelationID int32

	TransactionalID string
	ProducerID      int64
	ProducerEpoch   int16
	Committed       bool
}

// TransactionPolicy is a Policy with methods for the ends of transactions.
//
// Deprecated: It has no effect. The two methods are never called.
type TransactionPolicy interface {
	Policy
	EndTransaction(ctx context.Context, e *TransactionEnd) (Verdict, error)
	TransactionEnded(e *TransactionEnd, errorCode int16)
}

// Transactions returns false.
//
// Deprecated: Policies are not asked about transactions.
func (c *Chain) Transactions() bool { return false }

// EndTransaction returns the decision to forward the request.
//
// Deprecated: It has no effect. Policies are not asked about transactions.
func (c *Chain) EndTransaction(context.Context, *TransactionEnd) *Decision { return &Decision{} }

// TransactionEnded does nothing.
//
// Deprecated: It has no effect. Policies are not told about transactions.
func (c *Chain) TransactionEnded(*TransactionEnd, int16) {}

// DelaysByRule reports whether a decision delays its request, and rules had a part in that decision.
//
// Deprecated: Use Decision.MinDelayForward. The proxy treats the delays of all policies alike.
func (c *Chain) DelaysByRule(d *Decision) bool {
	return d.DelayForward > 0 && slices.ContainsFunc(c.entries, func(entry *chainEntry) bool {
		return entry.rules != nil && entry.rules.Acts() && slices.ContainsFunc(d.Trail, func(s Step) bool {
			return s.Policy == entry.name && s.Took > 0
		})
	})
}
