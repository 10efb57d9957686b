package render

import (
	"fmt"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// said describes each type of acknowledgement, with a colour.
var said = map[string]struct {
	style term.Style
	text  string
}{
	"accept": {term.Green, "accepted it"}, "release": {term.Yellow, "released it"}, "reject": {term.Red, "rejected it"},
	"renew": {term.Plain, "asked for more time"}, "gap": {term.Plain, "reported the offset as empty"},
}

// why describes the reasons for which a lease ends.
var why = map[string]string{
	"lock_timeout":      "The lock expired",
	"session_closed":    "The member closed its session",
	"connection_closed": "The connection was closed",
	"broker_closed":     "The broker closed the connection",
	"proxy_stopped":     "ackproxy was stopped",
	"redelivered":       "The member got it again",
	"leader_changed":    "The partition had moved to a new leader",
	"released":          "It was released",
}

// Steps returns the sentences about what happened during a delivery.
func Steps(s *story.Story, d *story.Delivery) []Sentence {
	all := []Sentence{}
	t := teller{of: s, hear: func(s Sentence) { all = append(all, s) }}
	for _, e := range entriesOf(d) {
		t.entry(e)
	}
	return all
}

// entry is what a story says at one time during a delivery: one step, or the sum of several that it omits.
type entry struct {
	delivery *story.Delivery
	steps    []story.Step
}

// entriesOf returns a bounded number of entries for the steps of a delivery.
func entriesOf(d *story.Delivery) []entry {
	var entries []entry
	for _, stretch := range d.FoldedSteps() {
		if stretch.Omitted {
			entries = append(entries, entry{d, stretch.Items})
			continue
		}
		for i := range stretch.Items {
			entries = append(entries, entry{d, stretch.Items[i : i+1]})
		}
	}
	return entries
}

func (t *teller) entry(e entry) {
	if len(e.steps) > 1 {
		t.omittedSteps(e.steps)
		return
	}
	t.step(e.delivery, &e.steps[0])
}

// step writes one event in a delivery.
func (t *teller) step(d *story.Delivery, s *story.Step) {
	switch s.Event.Type {
	case event.TypeAck:
		t.acknowledgement(d, s)
	case event.TypeDeadLetter:
		t.letter(s.At, s.DeadLetter)
	default:
		t.lapse(d, s)
	}
}

// letter writes where a dead letter went.
func (t *teller) letter(at time.Time, l *event.DeadLetters) {
	if l.State == event.LetterLost {
		t.row(at, term.Alarm, "Policy "+term.Visible(l.Policy)+" lost the dead letter", " from its spool.")
		return
	}
	if l.State == event.LetterExisting {
		t.row(at, term.Cyan, "Policy "+term.Visible(l.Policy)+" wrote no dead letter", ", because the record already is one.")
		return
	}
	where := " to "
	if l.State == event.LetterSpooled {
		where = " to its spool, for "
	}
	t.row(at, term.Cyan, "Policy "+term.Visible(l.Policy)+" wrote a dead letter", where+term.Visible(l.Topic)+withoutPayload(l)+".")
}

func (t *teller) acknowledgement(d *story.Delivery, s *story.Step) {
	e := s.Event
	says, ok := said[s.ClientAckType]
	if !ok {
		says.style, says.text = term.Alarm, "sent "+term.Visible(s.ClientAckType)
	}
	if e.Verdict.Reason == event.ReasonAlreadySettled {
		t.row(s.At, term.Cyan, "Already settled", ": "+term.Visible(e.Client())+" sent "+term.Visible(s.ClientAckType)+", and ackproxy left that out.")
		return
	}
	taken := ""
	if e.Verdict.State == "accepted" {
		taken = " The broker reported no error."
		if d.Overtaken && s.ForwardedAckType != event.AckRenew {
			taken += " But it had already made the next delivery, so this had no effect."
		}
	}
	if s.Late {
		says.style = term.Alarm
		if s.IsRepeatedAck {
			says.text += " in a second acknowledgement"
		} else {
			says.text += " too late"
		}
		if s.Held > 0 {
			says.text += ","
		}
	}
	t.row(s.At, says.style, term.Visible(e.Client())+" "+says.text, heldFor(d, s)+carrier(e)+"."+taken)
	for i := range e.Policy {
		if text := policyText(&e.Policy[i], s, t.of.Record.Offset); text != "" {
			t.row(time.Time{}, term.Cyan, text, "")
		}
	}
	if s.DeadLetter != nil && e.DeadLetters != nil {
		t.letter(time.Time{}, s.DeadLetter)
	}
	t.verdict(s)
}

// heldFor describes how long the member held the record, compared with the lock unless that was renewed.
func heldFor(d *story.Delivery, s *story.Step) string {
	switch {
	case s.Held <= 0:
		return ""
	case d.Lock > 0 && d.Lock != s.Held && !s.Renewed:
		return " after " + duration(s.Held) + " of " + duration(d.Lock)
	}
	return " after " + duration(s.Held)
}

func carrier(e *story.Event) string {
	switch {
	case e.Request.ClosesSession:
		return ", as it closed its session"
	case e.Request.Carrier == "share_fetch":
		return ", with its next fetch"
	case e.Request.Carrier == "txn_share_acknowledge":
		return ", in a transaction"
	}
	return ""
}

// lapse writes how a lease ended without an acknowledgement.
func (t *teller) lapse(d *story.Delivery, s *story.Step) {
	e := s.Event
	reason, ok := why[e.Lease.Reason]
	if !ok {
		reason = "The lease ended (" + term.Visible(e.Lease.Reason) + ")"
	}
	if s.Expired {
		reason = why[event.ReasonLockTimeout]
	}
	rest := heldFor(d, s) + "."
	if e.Lease.Reason == event.ReasonLeaderChanged { // the log does not know when
		rest = ", which does not know of this delivery."
	}
	if &d.Steps[0] == s && e.Lease.Reason != event.ReasonReleased {
		rest += " " + term.Visible(e.Client()) + " had not acknowledged the record."
	}
	if e.Lease.Reason != event.ReasonReleased || &d.Steps[0] == s {
		t.row(s.At, term.Red, reason, rest)
	}
	isArchived := t.of.State == story.Archived || t.of.State == story.DeadLettered
	if e.Type != event.TypePresumedArchived || d != t.of.Last || !isArchived { // otherwise the presumption was wrong
		return
	}
	rest = ": the delivery limit is %d."
	if t.of.AssumedLimit > 0 {
		rest = ", if the delivery limit is %d."
	}
	t.row(time.Time{}, term.Alarm, "That was its last delivery", fmt.Sprintf(rest, e.Lease.AssumedLimit))
}

// verdict writes the response of the broker, unless it was a plain success.
func (t *teller) verdict(s *story.Step) {
	e := s.Event
	switch v := &e.Verdict; v.State {
	case "accepted":
	case "refused":
		rest := "."
		hasMessage := v.ErrorMessage != nil && *v.ErrorMessage != ""
		switch {
		case s.Late:
			rest += " " + term.Visible(e.Client()) + " no longer held the record."
		case hasMessage && (s.ForwardedAckType == event.AckRenew || v.ErrorName != "INVALID_RECORD_STATE"):
			// For other acknowledgements, the message of that error says less than the sentences below.
			rest += fmt.Sprintf(" It said: %.300q", *v.ErrorMessage)
		case v.Scope == "request":
			rest += " The error applies to the whole request."
		case e.Ack.Records > 1:
			rest += fmt.Sprintf(" It refuses all %d records of the partition if the member does not hold one of them.", e.Ack.Records)
		}
		t.row(time.Time{}, term.Alarm, "The broker refused it: "+term.Visible(v.ErrorName), rest)
	case "not_sent":
		told := "."
		if v.ErrorName != "" {
			told = ". The client was told " + term.Visible(v.ErrorName) + "."
		}
		t.row(time.Time{}, term.Alarm, "The broker did not receive it", told)
	default:
		t.row(time.Time{}, term.Alarm, "No response was seen", " ("+term.Visible(words(v.Reason))+"). The broker may have applied it or not.")
	}
}

// policyText describes what a policy did with the record or its request. It is empty if the policy did something only
// to other records.
func policyText(a *event.Action, s *story.Step, offset int64) string {
	edit := story.EditAt(a, offset)
	if edit == nil && (len(a.Ranges) > 0 || a.Action == "dry_run") {
		return ""
	}
	text := "Policy " + term.Visible(a.Name)
	switch a.Action {
	case "dry_run":
		text += ", in a dry run, would " + would(a, edit)
	case "change":
		if s.ForwardedAckType == "" || s.ForwardedAckType == s.ClientAckType {
			return ""
		}
		text += " changed it to " + term.Visible(s.ForwardedAckType)
	case "withhold":
		if s.ForwardedAckType != "" {
			return ""
		}
		text += " withheld it"
	case "failed":
		return text + " failed: " + term.Visible(a.Error)
	case "answer":
		return "A policy responded to the client with " + term.Visible(a.ErrorName) + ". The broker did not send that"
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
			return "Policies took up to " + lasting(a.ForwardMs+a.ReplyMs)
		}
		return "Policies took " + lasting(a.ForwardMs+a.ReplyMs)
	}
	if a.Reason != "" {
		text += ": " + term.Visible(a.Reason)
	}
	return text
}

// would says what a dry run has left undone.
func would(a *event.Action, edit *event.EditRange) string {
	switch a.Would {
	case "change":
		return "change it to " + term.Visible(edit.To)
	case "delay":
		return "delay it by " + lasting(a.DelayMs)
	case "close":
		return "close the connection"
	case "answer":
		return "respond with an error"
	}
	return term.Visible(a.Would) + " it"
}
