package policy

import (
	"slices"
	"time"
	"unsafe"

	"github.com/ackproxy/ackproxy/codec"
)

// Decision is the combined result of all policies for one request: what the client sent, what is forwarded, and how the
// response changes. It does not change after the request was forwarded.
type Decision struct {
	// Partitions lists the partitions that the request acknowledges, in the order of the request. It is empty if there
	// are more than MaxPieces pieces.
	Partitions               []Decided
	Replies                  []ReplyEdit // at most one for each partition, and one for the top level
	DelayForward, DelayReply time.Duration
	Close                    Close
	CloseAfter               int
	Gone                     bool // ctx ended early: some policies were not called, and Close is CloseBefore
	// an Interceptor has withheld the whole request; Replies has its error, and Reply is not about it
	Refused     bool
	Trail       []Step       // one for each policy that was called, in order
	DeadLetters []DeadLetter // from all policies, in order
	DryRuns     []DryRun     // from all policies, in order
	// Rules has Verdict.Rules by the name of the policy. It is nil if no verdict has any.
	Rules map[string][]string

	// Interrupt is closed when the delays of the dynamic policy end early: see Chain.Invite. It may be nil.
	Interrupt <-chan struct{}
	// MinDelayForward and MinDelayReply are the delays of all policies but the dynamic policy. They remain after an
	// Interrupt.
	MinDelayForward, MinDelayReply time.Duration
}

// Edited reports whether the request must be changed before it is forwarded.
func (d *Decision) Edited() bool {
	for i := range d.Partitions {
		if d.Partitions[i].Edited() {
			return true
		}
	}
	return false
}

// Answers reports whether the broker's response must be changed, because something was withheld or a policy has set an
// error.
func (d *Decision) Answers() bool {
	for i := range d.Partitions {
		if d.Partitions[i].hasWithheldPiece() {
			return true
		}
	}
	return len(d.Replies) > 0
}

// Disturbs reports whether policies have done more than edit acknowledgements: added a delay or an error, or closed the
// connection.
func (d *Decision) Disturbs() bool {
	hasDelay := d.DelayForward+d.DelayReply > 0
	hasFault := len(d.Replies) > 0 || d.Close != CloseNever || hasDelay
	return hasFault && !d.Gone
}

// Undelivered reports whether the client will get no records from the response, because an error replaces it or because
// it is cut off. A ShareFetch must then take no records. Otherwise they would stay locked, unseen, until their locks
// expire.
func (d *Decision) Undelivered() bool {
	return d.Close == CloseAfter || d.Close == CloseTruncated || slices.ContainsFunc(d.Replies, func(e ReplyEdit) bool {
		return e.TopLevel
	})
}

// Size returns roughly how many bytes d occupies; 0 for nil. Adjacent pieces with the same reason share its text.
func (d *Decision) Size() int {
	if d == nil {
		return 0
	}

	const partitionSize, pieceSize = int(unsafe.Sizeof(Decided{})), int(unsafe.Sizeof(Piece{}))
	size := int(unsafe.Sizeof(*d)) + partitionSize*cap(d.Partitions) + int(unsafe.Sizeof(ReplyEdit{}))*cap(d.Replies) +
		int(unsafe.Sizeof(Step{}))*cap(d.Trail)
	for i := range d.DeadLetters {
		deadLetter := &d.DeadLetters[i]
		size += int(unsafe.Sizeof(*deadLetter)) + len(deadLetter.Topic) + len(deadLetter.PayloadReason)
	}

	for i := range d.DryRuns {
		size += int(unsafe.Sizeof(DryRun{})) + len(d.DryRuns[i].Reason) + len(d.DryRuns[i].Rule)
	}

	for _, rules := range d.Rules {
		for _, name := range rules {
			size += len(name)
		}
	}

	for i := range d.Trail {
		size += len(d.Trail[i].Reason)
	}

	for i := range d.Replies {
		size += len(d.Replies[i].Message)
	}

	for i := range d.Partitions {
		pieces := d.Partitions[i].Pieces
		size += pieceSize * cap(pieces)
		for j := range pieces {
			if j == 0 || pieces[j].Reason != pieces[j-1].Reason {
				size += len(pieces[j].Reason)
			}
			if j == 0 || pieces[j].Rule != pieces[j-1].Rule {
				size += len(pieces[j].Rule)
			}
		}
	}

	return size
}

// Decided is one partition of a decision.
type Decided struct {
	TopicID   codec.UUID
	Topic     string
	Index     int32
	Pieces    []Piece // sorted, without overlaps; together they are exactly what the client acknowledged
	Malformed bool    // forwarded unchanged, because the broker will refuse it
}

// Edited reports whether any part is withheld, or forwarded with another type.
func (d *Decided) Edited() bool {
	for i := range d.Pieces {
		if p := &d.Pieces[i]; p.Withheld || p.Forwarded != p.Asked {
			return true
		}
	}
	return false
}

func (d *Decided) hasWithheldPiece() bool {
	for i := range d.Pieces {
		if d.Pieces[i].Withheld {
			return true
		}
	}
	return false
}

// Code returns the error code that tells the client what was withheld in the partition. It returns 0 if nothing was. An
// error from the broker takes precedence.
//
// The protocol has only one code for each partition. If the withheld pieces have different codes, the result is
// INVALID_RECORD_STATE. The result is the same if the code is retriable but only a part was withheld. Otherwise clients
// would repeat all acknowledgements, including those that the broker has accepted.
func (d *Decided) Code() int16 {
	code := int16(0)
	allWithheld := true
	for i := range d.Pieces {
		switch p := &d.Pieces[i]; {
		case p.AlreadySettled():
		case !p.Withheld:
			allWithheld = false
		case code == 0:
			code = p.ErrorCode
		case code != p.ErrorCode:
			return codeInvalidRecordState
		}
	}

	if !allWithheld && isRetriableErrorCode(code) {
		return codeInvalidRecordState
	}
	return code
}

// Piece is a range of offsets (both ends included) that the client acknowledged with one type, and that is treated in
// one way.
type Piece struct {
	First, Last int64
	Asked       int8 // the type that the client sent
	// differs from Asked if a policy changed the type; for a withheld piece, the type before it was withheld
	Forwarded int8
	Withheld  bool
	ErrorCode int16  // what the client gets for a withheld piece; 0 only if it is AlreadySettled
	Cause     Cause  // this and the fields below are from the last edit
	Policy    string // empty: no policy has changed or withheld it
	Reason    string
	Rule      string
}

// Step is the result of calling one policy.
type Step struct {
	Policy string
	Took   time.Duration // 0 only if the policy was not called
	Reason string        // from the policy's verdict
	Cause  Cause         // from the policy's verdict
	Err    error         // the policy failed or was late
	Failed FailureMode   // what was done about the failure; valid if Err is not nil
}
