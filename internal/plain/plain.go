// Package plain is the short way from the usual share request to the audit's journal. Such a request needs no
// policy.Outcome: it is read once, and only what its answer needs is kept. Everything else takes the general way, and
// tests compare the two.
package plain

import (
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/ackproxy/ackproxy/internal/prefetch"
	"github.com/ackproxy/ackproxy/policy"
)

// Observer is an observer that takes plain requests without an outcome.
type Observer interface {
	// Recorder returns the Recorder for one member of a client.
	Recorder(client *policy.Client, group, member string) Recorder
}

// Adapt returns the Observer for an auditor, and nil for anything else. Package audit sets it when it is initialised. An
// exported method would be public, and would bypass the methods of a type that embeds an auditor.
var Adapt = func(policy.Observer) Observer { return nil }

// ObserverOf returns nil if an observer needs outcomes.
func ObserverOf(o policy.Observer) Observer {
	if own, ok := o.(Observer); ok {
		return own
	}
	return Adapt(o)
}

// Recorder stands in for the methods of an observer. The request loop calls Intend, and the response loop the others.
type Recorder interface {
	// Intend is policy.IntentObserver.Intend. If it returns false, nothing has happened, and the request must take the
	// general way. Otherwise Observe must follow.
	Intend(x *Exchange) bool
	// Observe is policy.Observer.Observe. decision is nil unless the request could not be forwarded.
	Observe(x *Exchange, decision *policy.Decision)
	// Delivered is policy.LeaseObserver.Delivered, for a delivery to the Recorder's client and member.
	Delivered(d *policy.Delivery)
	// Prefetch prefetches what Observe needs for an exchange, or what Intend needs if x is nil.
	Prefetch(x *Exchange)
}

// Exchange is a plain request, from its arrival to its answer.
type Exchange struct {
	Recorder Recorder
	Client   *policy.Client      // the one of Recorder
	Intent   any                 // for Recorder, from Intend to Observe
	Targets  [2]prefetch.Address // likewise: what Observe will write to
	Received time.Time

	Request
	Held  []policy.Held
	Reply policy.Reply

	memory struct { // of the slices, so that a request for one partition is in one piece
		partitions [1]Partition
		ranges     [5]Range
		held       [1]policy.Held
		acquired   [1]policy.Acquisition
		results    [1]policy.PartitionResult
	}
}

// keepElements is the most elements of a slice that an unused Exchange keeps memory for.
const keepElements = 16

var exchanges = sync.Pool{New: func() any {
	x := new(Exchange)
	x.Partitions = x.memory.partitions[:0]
	x.ranges = x.memory.ranges[:0]
	x.memory.held[0].Acquired = x.memory.acquired[:0]
	x.Held = x.memory.held[:0]
	x.Reply.Partitions = x.memory.results[:0]
	return x
}}

// Lose notes that no answer will come.
func (x *Exchange) Lose() {
	x.Reply = policy.Reply{State: policy.Lost, Received: time.Now(), Partitions: x.Reply.Partitions[:0]}
}

// Size returns roughly how many bytes the exchange keeps until its answer, with the record of its Recorder.
func (x *Exchange) Size() int {
	const usualRecord = 768
	n := int(unsafe.Sizeof(*x)) + usualRecord + x.frameSize + cap(x.ranges)*int(unsafe.Sizeof(Range{}))
	for i := range x.Held {
		n += cap(x.Held[i].Acquired) * int(unsafe.Sizeof(policy.Acquisition{}))
	}
	return n
}

// Spare keeps an unused Exchange for one connection, so that it can be prefetched. It is safe for concurrent use.
type Spare struct{ kept atomic.Pointer[Exchange] }

// Get returns an exchange without a request.
func (s *Spare) Get() *Exchange {
	if x := s.kept.Swap(nil); x != nil {
		return x
	}
	x := exchanges.Get().(*Exchange)
	prefetch.Value(x) // at least its cache lines arrive together
	return x
}

// Put ends the use of an exchange. It is not required.
func (s *Spare) Put(x *Exchange) {
	if x.reset() && !s.kept.CompareAndSwap(nil, x) {
		exchanges.Put(x)
	}
}

// Prefetch prefetches what Get will return.
func (s *Spare) Prefetch() { prefetch.Value(s.kept.Load()) }

// reset empties the exchange. It returns false if that has grown too much to be kept.
func (x *Exchange) reset() bool {
	for i := range x.Held {
		if cap(x.Held[i].Acquired) > keepElements {
			return false
		}
	}
	x.Recorder = nil
	x.Client = nil
	x.Intent = nil
	x.Names = nil
	x.Held = x.Held[:0]
	clear(x.Reply.Partitions) // a broker's messages may be long
	x.Reply.ErrorMessage = ""
	return cap(x.Reply.Partitions) <= keepElements
}
