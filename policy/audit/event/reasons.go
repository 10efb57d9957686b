package event

import (
	"regexp"
	"slices"
	"strings"
)

// Up to 0.7.0, policies stated some facts only in their reasons. This is the one file that reads those, for older logs
// and plugins. Its texts are from these releases, whatever the policies say today.

// Facts returns Cause and Rules. If the action has neither, it takes them from the reason of an older release.
func (a *Action) Facts() (cause string, rules []string) {
	if a.Cause != "" || a.Rules != nil {
		return a.Cause, a.Rules
	}

	switch {
	case a.Reason == "released, not rejected: the proxy did not see this member receive them":
		return CauseNotHeld, nil
	case strings.HasSuffix(a.Reason, ": the group's breaker is open: it rejects too much") && a.Action == "change":
		return CauseBreakerOpen, nil
	case strings.HasPrefix(a.Reason, "released, not rejected"), strings.HasPrefix(a.Reason, "no dead letter: "):
		return CauseNoDeadLetter, nil
	case a.hasLegacyDeadLetterCount() && legacyWrittenPattern.MatchString(a.Reason) &&
		!legacyClosedPattern.MatchString(a.Reason):
		return CauseDeadLetters, nil
	case a.hasLegacyDeadLetterCount():
		return CauseNoDeadLetter, nil
	case a.Name == "chaos" && a.Reason != "":
		for fault := range strings.SplitSeq(a.Reason, ", ") {
			rules = append(rules, strings.TrimPrefix(fault, "rule "))
		}
		return "", rules
	case a.Action == "pass":
		return "", parseDelayingRuleNames(a.Reason)
	}

	if name, isRule := strings.CutPrefix(a.Reason, "rule "); isRule && len(a.Ranges) > 0 {
		return "", []string{name}
	}
	return "", nil
}

// parseDelayingRuleNames reads the notes of the policy rules, which are joined with semicolons.
func parseDelayingRuleNames(reason string) (names []string) {
	const start, end = "; rule ", " delays the request; "
	notes := strings.Split(reason+"; ", end)
	for _, before := range notes[:len(notes)-1] {
		before = "; " + before
		if i := strings.LastIndex(before, start); i >= 0 {
			names = append(names, before[i+len(start):])
		}
	}
	return names
}

// The oldest logs only count the dead letters of a request.
var (
	legacyWrittenPattern   = regexp.MustCompile(`\d+ (produced|spooled)`)
	legacyUnwrittenPattern = regexp.MustCompile(`\d+ (skipped|forwarded|partitions without dead letters)`)
	legacyClosedPattern    = regexp.MustCompile(`\d+ (closed|partitions without dead letters)`)
	legacyAtLimitPattern   = regexp.MustCompile(`\d+ for a release at the delivery limit`)
)

func (a *Action) hasLegacyDeadLetterCount() bool {
	return a.Action == "pass" && strings.HasPrefix(a.Reason, "dead letters: ")
}

// DeadLettersUnnamed reports whether the event says that only some records of the request have dead letters, but not
// which.
func (e *Event) DeadLettersUnnamed() bool {
	return e.DeadLetters == nil && slices.ContainsFunc(e.Policy, func(a Action) bool {
		return a.hasLegacyDeadLetterCount() && legacyWrittenPattern.MatchString(a.Reason) &&
			legacyUnwrittenPattern.MatchString(a.Reason)
	})
}

// deadLetterFromLegacyReason finds a dead letter if a policy wrote one for every record of the request that needed one.
func (e *Event) deadLetterFromLegacyReason(offset int64) *DeadLetters {
	for i := range e.Policy {
		a := &e.Policy[i]
		if !a.hasLegacyDeadLetterCount() || !legacyWrittenPattern.MatchString(a.Reason) ||
			legacyUnwrittenPattern.MatchString(a.Reason) {
			continue
		}
		_, sent := e.Ack.Types(offset)
		releasedAtLimit := sent == AckRelease && legacyAtLimitPattern.MatchString(a.Reason) &&
			e.Ack.mayBeLastDelivery(offset)
		if sent == AckReject || releasedAtLimit {
			return &DeadLetters{Policy: a.Name}
		}
	}

	return nil
}

// mayBeLastDelivery reports whether the delivery of an offset can be the last one: it is not the first, and no other
// record of the line was delivered more often.
func (a *Ack) mayBeLastDelivery(offset int64) bool {
	delivery, known := Find(a.Delivery, offset)
	return !known || (delivery.Count > 1 && !slices.ContainsFunc(a.Delivery, func(d Delivery) bool {
		return d.Count > delivery.Count
	}))
}
