package ledger

import "github.com/ackproxy/ackproxy/internal/util/micros"

// OptionalOffset is an offset, or none. The zero value is none.
type OptionalOffset struct {
	plusOne int64 // each cell has two optional offsets, so they have no room for a flag
}

func someOffset(offset int64) OptionalOffset { return OptionalOffset{plusOne: offset + 1} }

// IsSet reports whether there is an offset.
func (o OptionalOffset) IsSet() bool { return o.plusOne > 0 }

// Offset returns the offset. Like Kafka, it returns -1 for none.
func (o OptionalOffset) Offset() int64 { return o.plusOne - 1 }

// lowerTo takes the other offset if that is set, and is the lower or the only one.
func (o *OptionalOffset) lowerTo(other OptionalOffset) {
	o.plusOne = Earliest(o.plusOne, other.plusOne)
}

// deliveredOffsets says which offsets were delivered. The zero value has none.
type deliveredOffsets struct {
	Lowest OptionalOffset // counts all deliveries

	// The fields below count only first deliveries whose share.acquire was read.
	lowestFirstDelivery OptionalOffset
	firstDeliveriesEnd  int64 // the offset after the highest
	highestAt           micros.Time
}

func (d *deliveredOffsets) merge(o *deliveredOffsets) {
	d.Lowest.lowerTo(o.Lowest)
	d.lowestFirstDelivery.lowerTo(o.lowestFirstDelivery)
	if o.firstDeliveriesEnd > d.firstDeliveriesEnd {
		d.firstDeliveriesEnd = o.firstDeliveriesEnd
		d.highestAt = o.highestAt
	}
}
