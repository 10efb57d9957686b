package render

import (
	"fmt"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// ackTypeLabels describes each type of acknowledgement, with a colour.
var ackTypeLabels = map[string]struct {
	style term.Style
	text  string
}{
	"accept": {term.Green, "accepted it"}, "release": {term.Yellow, "released it"}, "reject": {term.Red, "rejected it"},
	"renew": {term.Plain, "renewed the lock"}, "gap": {term.Plain, "reported the offset as empty"},
}

// lapseReasonTexts describes the reasons for which a lease ends.
var lapseReasonTexts = map[string]string{
	"lock_timeout":      "The lock expired",
	"session_closed":    "The member closed its session",
	"connection_closed": "The connection was closed",
	"broker_closed":     "The broker closed the connection",
	"proxy_stopped":     "ackproxy was stopped",
	"redelivered":       "The member received the record again",
	"leader_changed":    "The partition had moved to a new leader",
	"released":          "The record was released",
}

// DescribeSteps returns the sentences about what happened during a delivery.
func DescribeSteps(s *story.Story, d *story.Delivery) []Sentence {
	all := []Sentence{}
	t := storyWriter{story: s, onSentence: func(s Sentence) { all = append(all, s) }}
	for _, e := range timelineEntries(d) {
		t.writeEntry(e)
	}
	return all
}

// timelineEntry is what a story says at one time during a delivery: one step, or the sum of several that it omits.
type timelineEntry struct {
	delivery *story.Delivery
	steps    []story.Step
}

// timelineEntries returns a bounded number of entries for the steps of a delivery.
func timelineEntries(d *story.Delivery) []timelineEntry {
	var entries []timelineEntry
	for _, stretch := range d.FoldedSteps() {
		if stretch.Omitted {
			entries = append(entries, timelineEntry{delivery: d, steps: stretch.Items})
			continue
		}
		for i := range stretch.Items {
			entries = append(entries, timelineEntry{delivery: d, steps: stretch.Items[i : i+1]})
		}
	}
	return entries
}

func (w *storyWriter) writeEntry(e timelineEntry) {
	if len(e.steps) > 1 {
		w.writeOmittedSteps(e.steps)
		return
	}
	w.writeStep(e.delivery, &e.steps[0])
}

// writeStep writes one event in a delivery.
func (w *storyWriter) writeStep(d *story.Delivery, s *story.Step) {
	switch s.Event.Type {
	case event.TypeAck:
		w.writeAck(d, s)
	case event.TypeDeadLetter:
		w.writeDeadLetter(s.At, s.DeadLetter)
	default:
		w.writeEndWithoutAck(d, s)
	}
}

// writeDeadLetter writes where a dead letter went.
func (w *storyWriter) writeDeadLetter(at time.Time, deadLetters *event.DeadLetters) {
	if deadLetters.State == event.LetterLost {
		w.writeRow(at, term.Alarm, english.Named("Policy", deadLetters.Policy)+" lost the dead letter",
			" from its spool.")
		return
	}
	if deadLetters.State == event.LetterExisting {
		w.writeRow(at, term.Cyan, english.Named("Policy", deadLetters.Policy)+" wrote no dead letter",
			", because the record already is one.")
		return
	}

	where := " to "
	if deadLetters.State == event.LetterSpooled {
		where = " to its spool, for "
	}

	w.writeRow(at, term.Cyan, english.Named("Policy", deadLetters.Policy)+" wrote a dead letter",
		where+english.Named("topic", deadLetters.Topic)+missingPayloadClause(deadLetters)+".")
}

func (w *storyWriter) writeAck(d *story.Delivery, s *story.Step) {
	e := s.Event
	label, ok := ackTypeLabels[s.ClientAckType]
	if !ok {
		label.style, label.text = term.Alarm, "sent "+term.Visible(s.ClientAckType)
	}
	if e.Verdict.Reason == event.ReasonAlreadySettled {
		w.writeRow(s.At, term.Cyan, "Already settled",
			": "+clientName(e)+" sent "+ackTypeName(s.ClientAckType)+", which ackproxy did not forward.")
		return
	}

	taken := ""
	if e.Verdict.State == "accepted" {
		taken = " The broker reported no error."
		if d.Overtaken && s.ForwardedAckType != event.AckRenew {
			taken += " But it had already redelivered the record, so this acknowledgement had no effect."
		}
	}

	if s.Late {
		label.style = term.Alarm
		label.text = "sent a late " + ackTypeName(s.ClientAckType)
		if s.IsRepeatedAck {
			label.text = "sent a second acknowledgement (" + ackTypeName(s.ClientAckType) + ")"
		}
		if d.Count > 0 {
			label.text += fmt.Sprint(" for delivery ", d.Count)
		}
	}

	w.writeRow(s.At, label.style, clientSubject(e)+" "+label.text,
		heldTimeClause(d, s)+ackRequestClause(e)+"."+taken)
	for i := range e.Policy {
		if text := policyText(&e.Policy[i], s, w.story.Record.Offset); text != "" {
			w.writeRow(time.Time{}, term.Cyan, text, "")
		}
	}

	if s.DeadLetter != nil && e.DeadLetters != nil {
		w.writeDeadLetter(time.Time{}, s.DeadLetter)
	}
	w.writeBrokerResult(s)
}

// heldTimeClause describes how long the member held the record, compared with the lock unless that was renewed.
func heldTimeClause(d *story.Delivery, s *story.Step) string {
	switch {
	case s.Held <= 0:
		return ""
	case d.Lock > 0 && d.Lock != s.Held && !s.Renewed:
		return " after " + formatDuration(s.Held) + " (lock: " + formatDuration(d.Lock) + ")"
	}
	return " after " + formatDuration(s.Held)
}

func ackRequestClause(e *story.Event) string {
	switch {
	case e.Request.ClosesSession:
		return ", as it closed its session"
	case e.Request.Carrier == "share_fetch":
		return ", in its next fetch request"
	case e.Request.Carrier == "txn_share_acknowledge":
		return ", in a transaction"
	}
	return ""
}

// writeEndWithoutAck writes how a lease ended without an acknowledgement.
func (w *storyWriter) writeEndWithoutAck(d *story.Delivery, s *story.Step) {
	e := s.Event
	reason, ok := lapseReasonTexts[e.Lease.Reason]
	if !ok {
		reason = "The delivery ended (" + term.Visible(e.Lease.Reason) + ")"
	}
	if s.Expired {
		reason = lapseReasonTexts[event.ReasonLockTimeout]
	}

	rest := heldTimeClause(d, s) + "."
	if e.Lease.Reason == event.ReasonLeaderChanged { // the log does not know when
		rest = ", which does not know of this delivery."
	}
	if &d.Steps[0] == s && e.Lease.Reason != event.ReasonReleased {
		rest += " " + clientSubject(e) + " had not acknowledged the record."
	}
	if e.Lease.Reason != event.ReasonReleased || &d.Steps[0] == s {
		w.writeRow(s.At, term.Red, reason, rest)
	}

	isArchived := w.story.State == story.Archived || w.story.State == story.DeadLettered
	if e.Type != event.TypePresumedArchived || d != w.story.Last || !isArchived { // otherwise the presumption was wrong
		return
	}

	rest = ": the delivery limit is %d."
	if w.story.AssumedLimit > 0 {
		rest = ", if the delivery limit is %d."
	}
	w.writeRow(time.Time{}, term.Alarm, "That was the last allowed delivery", fmt.Sprintf(rest, e.Lease.AssumedLimit))
}

// writeBrokerResult writes the response of the broker, unless it was a plain success.
func (w *storyWriter) writeBrokerResult(s *story.Step) {
	e := s.Event
	switch v := &e.Verdict; v.State {
	case "accepted":
	case "refused":
		rest := "."
		hasMessage := v.ErrorMessage != nil && *v.ErrorMessage != ""
		switch {
		case s.Late:
			rest += " " + clientSubject(e) + " no longer held the record."
		case hasMessage && (s.ForwardedAckType == event.AckRenew || v.ErrorName != "INVALID_RECORD_STATE"):
			// For other acknowledgements, the message of that error says less than the sentences below.
			rest += fmt.Sprintf(" Its message: %.300q", *v.ErrorMessage)
		case v.Scope == "request":
			rest += " The error applies to the whole request."
		case e.Ack.Records > 1:
			rest += fmt.Sprintf(" The broker refuses all %d records of the partition in a request if the member "+
				"does not hold one of them.",
				e.Ack.Records)
		}

		w.writeRow(time.Time{}, term.Alarm, "The broker refused the acknowledgement: "+term.Visible(v.ErrorName), rest)
	case "not_sent":
		suffix := "."
		if v.ErrorName != "" {
			suffix = ". The client was told " + term.Visible(v.ErrorName) + "."
		}
		w.writeRow(time.Time{}, term.Alarm, "The broker did not receive the acknowledgement", suffix)
	default:
		w.writeRow(time.Time{}, term.Alarm, "No response was seen",
			" ("+term.Visible(underscoresToSpaces(v.Reason))+
				"). The broker may or may not have applied the acknowledgement.")
	}
}

// policyText describes what a policy did with the record or its request. It is empty if the policy did something only
// to other records.
func policyText(a *event.Action, s *story.Step, offset int64) string {
	edit := story.EditAt(a, offset)
	if edit == nil && (len(a.Ranges) > 0 || a.Action == "dry_run") {
		return ""
	}

	text := english.Named("Policy", a.Name)
	switch a.Action {
	case "dry_run":
		text += ", in a dry run, would " + describeDryRunAction(a, edit)
	case "change":
		if s.ForwardedAckType == "" || s.ForwardedAckType == s.ClientAckType {
			return ""
		}
		text += " changed the acknowledgement to " + ackTypeName(s.ForwardedAckType)
	case "withhold":
		if s.ForwardedAckType != "" {
			return ""
		}
		text += " withheld the acknowledgement"
	case "failed":
		return text + " failed: " + term.Visible(a.Error)
	case "answer":
		return "A policy responded to the client with " + term.Visible(a.ErrorName) +
			". That error did not come from the broker"
	case "close":
		return "A policy closed the connection"
	case "pass":
		named := s.DeadLetter != nil && s.Event.DeadLetters != nil
		change := s.Event.ChangeAt(offset)
		retried := s.ForwardedAckType == event.AckRelease && change != nil && change.Name != a.Name
		isForOtherRecords := s.DeadLetter == nil && (s.ClientAckType != event.AckReject || retried)
		if a.CountsDeadLetters() && (named || isForOtherRecords) {
			return "" // the record's dead letter has a sentence of its own, or it has none
		}
	case "delay":
		if a.ReplyMs > 0 { // the event is made before that wait, which the end of an injected fault cuts short
			return "Policies took up to " + formatMillis(a.ForwardMs+a.ReplyMs)
		}
		return "Policies took " + formatMillis(a.ForwardMs+a.ReplyMs)
	}

	if a.Reason != "" {
		text += ": " + term.Visible(a.Reason)
	}
	return text
}

// describeDryRunAction says what a dry run has left undone.
func describeDryRunAction(a *event.Action, edit *event.EditRange) string {
	switch a.Would {
	case "change":
		return "change the acknowledgement to " + ackTypeName(edit.To)
	case "delay":
		return "delay the acknowledgement by " + formatMillis(a.DelayMs)
	case "close":
		return "close the connection"
	case "answer":
		return "respond with an error"
	}
	return term.Visible(a.Would) + " the acknowledgement"
}

func clientName(e *story.Event) string { return english.Named("client", e.Client()) }

func clientSubject(e *story.Event) string { return english.Named("Client", e.Client()) }

// ackTypeName returns a type of acknowledgement as Kafka's clients write it, as in "Release".
func ackTypeName(name string) string { return english.Capitalize(term.Visible(name)) }
