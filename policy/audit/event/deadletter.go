package event

import (
	"regexp"
	"slices"
	"strings"
)

// DeadLetters names records whose dead letters are alike.
type DeadLetters struct {
	Policy        string `json:"policy"`
	Topic         string `json:"topic,omitempty"`
	State         string `json:"state,omitempty"`   // LetterProduced, LetterSpooled or LetterLost
	Payload       string `json:"payload,omitempty"` // PayloadFull, or what the letters have instead
	PayloadReason string `json:"payload_reason,omitempty"`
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
	LetterLost     = "lost" // the letters were spooled, and will never reach their topic
	PayloadFull    = "full"
	PayloadOmitted = "omitted" // the configuration leaves the payload out
)

// LacksPayload reports whether the letters are known not to have the whole record, although they should.
func (l *DeadLetters) LacksPayload() bool {
	return l.Payload != "" && l.Payload != PayloadFull && l.Payload != PayloadOmitted
}

// DeadLetter returns what the event says about the dead letter of an offset, or nil. If several policies wrote one, it
// prefers a letter with a payload.
func (e *Event) DeadLetter(offset int64) (found *DeadLetters) {
	if e.DeadLetters == nil {
		return e.deadLetterFromReason(offset)
	}
	covers := func(s Span) bool { return int64(s.First) <= offset && offset <= int64(s.Last) }
	for i := range e.DeadLetters {
		l := &e.DeadLetters[i]
		better := found == nil || found.LacksPayload() || found.Payload == PayloadOmitted && !l.LacksPayload()
		if better && slices.ContainsFunc(l.Ranges, covers) {
			found = l
		}
	}
	return found
}

// Older logs only count the dead letters of a request, in the reason of a policy.
var (
	written   = regexp.MustCompile(`\d+ (produced|spooled)`)
	unwritten = regexp.MustCompile(`\d+ (skipped|forwarded|partitions without dead letters)`)
	atLimit   = regexp.MustCompile(`\d+ for a release at the delivery limit`)
)

// CountsDeadLetters reports whether the action is a policy's count of the dead letters of the whole request.
func (a *Action) CountsDeadLetters() bool {
	return a.Action == "pass" && strings.HasPrefix(a.Reason, "dead letters: ")
}

// DeadLettersUnnamed reports whether the event says that only some records of the request have dead letters, but not
// which.
func (e *Event) DeadLettersUnnamed() bool {
	return e.DeadLetters == nil && slices.ContainsFunc(e.Policy, func(a Action) bool {
		return a.CountsDeadLetters() && written.MatchString(a.Reason) && unwritten.MatchString(a.Reason)
	})
}

// deadLetterFromReason finds a letter if a policy wrote one for every record of the request that needed one.
func (e *Event) deadLetterFromReason(offset int64) *DeadLetters {
	for i := range e.Policy {
		a := &e.Policy[i]
		if !a.CountsDeadLetters() || !written.MatchString(a.Reason) || unwritten.MatchString(a.Reason) {
			continue
		}
		if _, sent := e.Ack.Types(offset); sent == AckReject || sent == AckRelease && atLimit.MatchString(a.Reason) && e.Ack.mayBeLast(offset) {
			return &DeadLetters{Policy: a.Name}
		}
	}
	return nil
}

// mayBeLast reports whether the delivery of an offset can be the last one: it is not the first, and no other record of
// the line was delivered more often.
func (a *Ack) mayBeLast(offset int64) bool {
	own, known := Find(a.Delivery, offset)
	return !known || own.Count > 1 && !slices.ContainsFunc(a.Delivery, func(d Delivery) bool { return d.Count > own.Count })
}
