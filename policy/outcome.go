package policy

import (
	"sync"
	"sync/atomic"
)

// Kind says what an Outcome is about.
type Kind uint8

// The kinds of outcome.
const (
	Acknowledgement Kind = iota // a decoded share request
	// a frame that may carry acknowledgements but cannot be read; it is forwarded unchanged if there are no policies
	Undecodable
	AdminRequest // AddRaftVoter
	CoverageGap  // a connection, or the rest of one, that cannot be read; Note says why
	// a ShareGroupHeartbeat, or a request outside share groups, that a policy has interfered with; plugins do not see
	// it
	GroupRequest
)

// Outcome is one exchange, from the request to the response. Outcomes from NewOutcome are reused after every holder has
// called Release. All others are left to the garbage collector.
type Outcome struct {
	Kind    Kind
	Request Request
	Reply   Reply // the broker's response, before policies edit it
	// Decision is what the policies decided; nil if there are no policies.
	Decision *Decision
	Note     string

	refCount int32 // 1 from NewOutcome, and 1 for each Retain
	pooled   bool
}

// Limits on the memory that a pooled Outcome retains.
const (
	maxPooledFrameBytes = 4 << 10 // bytes of the copied frame
	maxPooledHeld       = 64      // partitions, and ranges of offsets
)

var outcomePool = sync.Pool{New: func() any { return &Outcome{pooled: true} }}

// NewOutcome returns an empty outcome with a copy of frame. The caller must call Release. Outcomes are pooled, because
// nearly every acknowledgement needs one, and allocating it would cost more than decoding the request.
func NewOutcome(kind Kind, frame []byte) *Outcome {
	o := outcomePool.Get().(*Outcome)
	o.Kind = kind
	o.refCount = 1
	o.Request.Frame = append(o.Request.Frame[:0], frame...)
	return o
}

// Retain keeps the outcome valid until one more call of Release.
func (o *Outcome) Retain() { atomic.AddInt32(&o.refCount, 1) }

// Release ends the use that began with NewOutcome or Retain. The caller must not use the outcome afterwards.
func (o *Outcome) Release() {
	if atomic.AddInt32(&o.refCount, -1) != 0 || !o.pooled {
		return
	}

	frame := o.Request.Frame[:0]
	held := o.Request.Held[:0]
	partitions := o.Reply.Partitions[:0]

	if cap(frame) > maxPooledFrameBytes {
		frame = nil
	}
	if cap(held) > maxPooledHeld || (len(o.Request.Held) > 0 && cap(o.Request.Held[0].Acquired) > maxPooledHeld) {
		held = nil
	}

	clear(partitions[:cap(partitions)])
	*o = Outcome{pooled: true, Request: Request{Frame: frame, Held: held}, Reply: Reply{Partitions: partitions}}
	outcomePool.Put(o)
}
