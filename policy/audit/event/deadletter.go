package event

import "slices"

// DeadLetters names records whose dead letters are alike.
type DeadLetters struct {
	Policy        string `json:"policy"`
	Topic         string `json:"topic,omitempty"`
	State         string `json:"state,omitempty"`   // LetterProduced, LetterSpooled, LetterLost or LetterExisting
	Payload       string `json:"payload,omitempty"` // PayloadFull, or what the dead letters have instead
	PayloadReason string `json:"payload_reason,omitempty"`
	FailedRound   bool   `json:"failed_round,omitempty"`   // the records are copies that a scheduled retry has sent
	DeliveryCount int    `json:"delivery_count,omitempty"` // in share.dead_letter only, if it is known
	Ranges        []Span `json:"ranges,omitempty"`
}

// Span is a range of offsets (both ends included).
type Span struct {
	First Offset `json:"first"`
	Last  Offset `json:"last"`
}

// Values of DeadLetters.State and DeadLetters.Payload.
const (
	LetterProduced = "produced"
	LetterSpooled  = "spooled"
	LetterLost     = "lost"     // the dead letters were spooled, and will never reach their topic
	LetterExisting = "existing" // the records are themselves dead letters in Topic, so none was written
	PayloadFull    = "full"
	PayloadOmitted = "omitted" // the configuration leaves the payload out
)

// LacksPayload reports whether the dead letters are known not to have the whole record, although they should.
func (l *DeadLetters) LacksPayload() bool {
	return l.Payload != "" && l.Payload != PayloadFull && l.Payload != PayloadOmitted
}

// DeadLetter returns what the event says about the dead letter of an offset, or nil. If several policies wrote one, it
// prefers a dead letter with a payload.
func (e *Event) DeadLetter(offset int64) (found *DeadLetters) {
	if e.DeadLetters == nil {
		return e.deadLetterFromLegacyReason(offset)
	}

	covers := func(s Span) bool { return int64(s.First) <= offset && offset <= int64(s.Last) }
	for i := range e.DeadLetters {
		l := &e.DeadLetters[i]
		replacesOmitted := found != nil && found.Payload == PayloadOmitted && !l.LacksPayload()
		better := found == nil || found.LacksPayload() || replacesOmitted
		if better && slices.ContainsFunc(l.Ranges, covers) {
			found = l
		}
	}
	return found
}

// CountsDeadLetters reports whether the action is a policy's count of the dead letters of the whole request.
func (a *Action) CountsDeadLetters() bool {
	cause, _ := a.Facts()
	return a.Action == "pass" && (cause == CauseDeadLetters || cause == CauseNoDeadLetter || cause == CauseBreakerOpen)
}
