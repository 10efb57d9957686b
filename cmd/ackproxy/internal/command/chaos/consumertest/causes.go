package consumertest

import (
	"fmt"
	"slices"
	"time"

	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/chaos"
)

// This file says what the consumer did wrong. It states what the proxy and the evidence have shown, and guesses nothing
// about the consumer's code.

// cause explains a failed check.
type cause struct {
	sentence string
	details  []string
}

// addDetail adds a sentence about the given records that have a property. predicate follows "8 of them".
func (c *cause) addDetail(records []*recordState, has func(*recordState) bool, predicate string) {
	subject := "It"
	switch n := len(filterRecords(records, has)); {
	case n == 0:
		return
	case n < len(records):
		subject = fmt.Sprint(n, " of them")
		predicate = english.OneOrMany(n, "was ", "were ") + predicate
	case n > 1:
		subject = "All of them"
		predicate = "were " + predicate
	default:
		predicate = "was " + predicate
	}
	c.details = append(c.details, subject+" "+predicate+".")
}

func (s *recordState) isAccepted() bool { return !s.isRejectedOrArchived() }

// causeOfDrops explains why records were rejected or archived.
func causeOfDrops(dropped []*recordState) (c cause) {
	rejected := len(filterRecords(dropped, (*recordState).isRejected))
	released := len(filterRecords(dropped, func(e *recordState) bool {
		return e.isArchived() && e.lastHold().ackType == policy.Release
	}))
	others := len(dropped) - rejected - released

	switch max(rejected, released, others) {
	case rejected:
		c.sentence = fmt.Sprintf("The consumer rejected %s that it should have processed.",
			english.Count(rejected, "valid record"))
	case released:
		c.sentence = fmt.Sprintf("The consumer released %s on the last delivery attempt, so the broker archived %s.",
			english.Count(released, "valid record"), english.OneOrMany(released, "it", "them"))
	default:
		c.sentence = fmt.Sprintf("The consumer did not settle %s in any delivery attempt, so the broker archived %s.",
			english.Count(others, "valid record"), english.OneOrMany(others, "it", "them"))
	}

	c.addDetail(dropped, func(e *recordState) bool { return e.lastHold().withPoison },
		"delivered in the same batch as a poison record")
	c.addDetail(dropped, func(e *recordState) bool { return e.lastHold().gotSignal(chaos.Terminate) },
		"still held when the consumer got SIGTERM")
	return c
}

// causeOfLosses explains why settled records have no evidence of work.
func (w evidence) causeOfLosses(lost, all []*recordState) cause {
	accepted := filterRecords(lost, (*recordState).isAccepted)
	if len(accepted) == 0 {
		return causeOfDrops(lost)
	}

	c := cause{sentence: fmt.Sprintf("The consumer accepted %s for which it showed no finished work.",
		english.Count(len(accepted), "record"))}
	c.addDetail(accepted, func(e *recordState) bool { return e.lastHold().gotSignal(chaos.Terminate) },
		"accepted during the shutdown, after SIGTERM")
	c.addDetail(accepted, func(e *recordState) bool { return e.lastHold().ackFailed },
		"settled by an Accept that the broker applied, although the consumer got an error or no response")

	// Between frequent kills, many records are both redelivered and accepted just before a kill. That says nothing.
	isAboutRedeliveries := !slices.ContainsFunc(accepted, func(e *recordState) bool { return !e.lastHold().isRepeated })
	if isAboutRedeliveries {
		c.addRedeliveryDetails(accepted, "accepted")
	} else {
		c.addDetail(accepted, wasKilledAfterAccept, "accepted less than a second before the consumer was killed")
	}
	if isAboutRedeliveries && w.hasTimes() {
		c.details = append(c.details, fmt.Sprintf("In the whole test, it showed work after a redelivery for %s.",
			english.Count(w.countWorkAfterRedelivery(all), "record")))
	}

	if late := w.countWorkAfterAccept(all); 2*late > len(w.counts) {
		c.details = append(c.details, fmt.Sprintf("It showed the work on %d of %s only after it had sent the Accept.",
			late, english.Count(len(w.counts), "finished record")))
	}
	return c
}

func wasKilledAfterAccept(e *recordState) bool {
	h := e.lastHold()
	killedAt := h.process.signalAfter(chaos.Kill, h.deliveredAt)
	return h.ackType == policy.Accept && !killedAt.IsZero() && killedAt.Sub(h.ackedAt) < time.Second
}

// addRedeliveryDetails says how the delivery before the last one has ended. verb is what happened in the last one.
func (c *cause) addRedeliveryDetails(records []*recordState, verb string) {
	ending := func(e *recordState) string {
		if !e.lastHold().isRepeated {
			return ""
		}
		if len(e.holds) < 2 {
			return "after a delivery that had not reached the consumer"
		}

		switch h := e.holds[len(e.holds)-2]; {
		case h.gotSignal(chaos.Kill):
			return "after the consumer had been killed while it held the record"
		case h.gotSignal(chaos.Freeze):
			return "after the lock had expired during a freeze"
		case h.ackFailed:
			return "after an acknowledgement had failed"
		case h.ackType == policy.Release:
			return "after the consumer had released the record"
		case h.ackType == 0:
			return "after a delivery without an acknowledgement"
		}
		return "after an acknowledgement that the broker had not applied"
	}

	var endings []string
	for _, e := range records {
		if text := ending(e); text != "" && !slices.Contains(endings, text) {
			endings = append(endings, text)
		}
	}
	for _, text := range endings {
		c.addDetail(records, func(e *recordState) bool { return ending(e) == text }, verb+" on a redelivery, "+text)
	}
}

// hasTimes reports whether the evidence says when work was finished. Only printed lines do.
func (w evidence) hasTimes() bool { return len(w.lines) > 0 && !w.lines[0].notBefore.IsZero() }

func (w evidence) countWorkAfterRedelivery(all []*recordState) int {
	return w.countRecordsWithLine(all, func(e *recordState, line keyLine) bool {
		return slices.ContainsFunc(e.holds, func(h *hold) bool { return h.isRepeated && line.at.After(h.deliveredAt) })
	})
}

// countWorkAfterAccept uses the earliest time at which a line can have been printed, so a slow pipe accuses nobody.
func (w evidence) countWorkAfterAccept(all []*recordState) int {
	return w.countRecordsWithLine(all, func(e *recordState, line keyLine) bool {
		return e.lastHold().ackType == policy.Accept && line.notBefore.After(e.lastHold().ackedAt)
	})
}

// countRecordsWithLine counts the records whose last line of evidence passes a test.
func (w evidence) countRecordsWithLine(all []*recordState, test func(*recordState, keyLine) bool) int {
	lastLines := map[string]keyLine{}
	for _, line := range w.lines {
		lastLines[line.id] = line
	}
	return len(filterRecords(all, func(e *recordState) bool {
		line, isNamed := lastLines[e.ID]
		return isNamed && test(e, line)
	}))
}

// causeOfDuplicates explains the result of reprocessedRecords.
func causeOfDuplicates(again []*recordState) cause {
	records := slices.Compact(slices.Clone(again))
	c := cause{sentence: fmt.Sprintf("The consumer repeated its work on %s that it had already finished.",
		english.Count(len(records), "record"))}
	c.addRedeliveryDetails(records, "processed again")
	c.addDetail(records, func(e *recordState) bool { return e.deliveries == 1 }, "delivered only once")
	return c
}

// causeOfStall explains a time without a settled record.
func (t *trial) causeOfStall() cause {
	c := t.timings
	held := longestHold(t.tracker.entries, t.stoppedAt)
	stall, hold, lock := formatRoundedDuration(c.maxStall), formatRoundedDuration(held), c.lockDuration
	if held > lock {
		return cause{sentence: fmt.Sprintf(
			"The consumer settled nothing for %s, and held a record for as long as %s, although its lock lasts %s.",
			stall, hold, formatRoundedDuration(lock))}
	}

	return cause{sentence: fmt.Sprintf(
		"The consumer settled nothing for %s, although its longest hold, %s, was within the lock of %s.",
		stall, hold, formatRoundedDuration(lock))}
}

// earlyEnd is why a test ends before all records are settled.
type earlyEnd int

const (
	endedByExit earlyEnd = iota + 1
	endedWithoutFetch
	endedByStall
	endedTooSlow
)

// causeOfEarlyEnd explains why the consumer has not settled all records.
func (t *trial) causeOfEarlyEnd() (c cause) {
	unsettled := filterRecords(t.tracker.entries, (*recordState).isUnsettled)
	switch t.earlyEnd {
	case endedWithoutFetch:
		return cause{sentence: "The consumer never fetched a record of the test."}
	case endedByExit:
		c.sentence = fmt.Sprintf("The consumer was not running any more, with %s still unsettled.",
			english.Count(len(unsettled), "record"))
		if slices.ContainsFunc(unsettled, func(e *recordState) bool { return e.Poison && len(e.holds) > 0 }) {
			c.details = append(c.details, "It had received a poison record, and had not settled it.")
		}
	default:
		c.sentence = fmt.Sprintf("The consumer stopped making progress, with %s still unsettled.",
			english.Count(len(unsettled), "record"))
	}

	if slices.ContainsFunc(t.tracker.entries, func(e *recordState) bool { return e.lastHold().ackFailed }) {
		c.details = append(c.details, "It had got an error or no response for an acknowledgement.")
	}
	if fault := t.timings.lastFault; fault != "" {
		c.details = append(c.details, fmt.Sprintf("The last fault was %s, %s before the end of the test.",
			fault, formatRoundedDuration(t.stoppedAt.Sub(t.timings.lastFaultAt))))
	}
	return c
}

// causeOfSlowRecovery explains why some records took much longer than they usually do.
func causeOfSlowRecovery(records int, took, usual time.Duration) cause {
	return cause{sentence: fmt.Sprintf(
		"The consumer stayed slow after the last fault: it needed %s for %s, and needs %s without faults.",
		formatRoundedDuration(took), english.Count(records, "record"), formatRoundedDuration(usual))}
}
