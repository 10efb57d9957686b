package render

import (
	"fmt"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// frequencies counts texts, in the order in which they first occur.
type frequencies struct {
	texts  []string
	counts map[string]int
}

func (f *frequencies) add(text string) {
	if f.counts == nil {
		f.counts = map[string]int{}
	}
	if f.counts[text] == 0 {
		f.texts = append(f.texts, text)
	}
	f.counts[text]++
}

// String returns a list such as "12 released, 3 accepted".
func (f *frequencies) String() string {
	const maxTexts = 6
	var parts []string
	others := 0
	for i, text := range f.texts {
		if i < maxTexts {
			parts = append(parts, fmt.Sprintf("%d %s", f.counts[text], text))
		} else {
			others += f.counts[text]
		}
	}

	if others > 0 {
		parts = append(parts, english.Count(others, "other"))
	}
	return strings.Join(parts, ", ")
}

// describeRecipients names the first clients that received deliveries, and counts the others.
func describeRecipients(deliveries []*story.Delivery) string {
	const maxNames = 3
	var clients frequencies
	members := map[string]bool{}
	for _, d := range deliveries {
		clients.add(d.To.Client())
		members[d.To.Actor.MemberID] = true
	}

	names := english.NamedList("client", clients.texts, maxNames)
	if len(members) > len(clients.texts) { // pods often share a client id
		return english.Count(len(members), "different member") + " of " + names
	}
	return names
}

// deliveryEnds has the words for how a delivery ended.
var deliveryEnds = map[story.State]string{
	story.Accepted: "accepted",
	story.Released: "released",
	story.Lapsed:   "not acknowledged",
	story.Rejected: "rejected",
	story.Archived: "presumed archived",
	story.NoRecord: "reported as empty",
}

// OmittedDeliveries sums up deliveries that a story does not tell one by one.
func OmittedDeliveries(deliveries []*story.Delivery) Sentence {
	var ends frequencies
	for _, d := range deliveries {
		end, known := deliveryEnds[d.State]
		if !known {
			end = "with an unknown outcome"
		}
		ends.add(end)
	}

	first := deliveries[0].Began()
	last := deliveries[len(deliveries)-1].Began()
	return Sentence{
		At:   first,
		Lead: english.Count(len(deliveries), "more delivery"),
		Rest: " to " + describeRecipients(deliveries) + elapsedClause(first, last) + ": " + ends.String() + ".",
	}
}

// writeOmittedSteps sums up steps of one delivery that a story does not tell one by one.
func (w *storyWriter) writeOmittedSteps(steps []story.Step) {
	var kinds frequencies
	for i := range steps {
		kinds.add(stepName(&steps[i]))
	}

	first := &steps[0]
	took := elapsedClause(first.At, steps[len(steps)-1].At)
	if len(kinds.texts) == 1 && kinds.texts[0] == event.AckRenew {
		lead := fmt.Sprintf("%s renewed the lock another %s", clientSubject(first.Event),
			english.Count(len(steps), "time"))
		w.writeRow(first.At, term.Plain, lead, took+". The broker reported no error.")
		return
	}
	w.writeRow(first.At, term.Plain, english.Count(len(steps), "more event"), took+": "+kinds.String()+".")
}

// stepName names a step in a few words. An acknowledgement that simply succeeded has only its type.
func stepName(s *story.Step) string {
	if s.Event.Type != event.TypeAck {
		return underscoresToSpaces(strings.TrimPrefix(s.Event.Type, "share."))
	}

	name := term.Visible(s.ClientAckType)
	if s.Late {
		name = "late " + name
	}
	if s.ForwardedAckType != "" && s.ForwardedAckType != s.ClientAckType {
		name += " changed to " + term.Visible(s.ForwardedAckType)
	}
	if verdict := s.Event.Verdict.State; verdict != event.VerdictAccepted {
		name += " (" + term.Visible(underscoresToSpaces(verdict)) + ")"
	}

	return name
}

// elapsedClause says how long something took, after a comma. It is empty if that took no time.
func elapsedClause(first, last time.Time) string {
	if !last.After(first) {
		return ""
	}
	return ", over " + formatDuration(last.Sub(first))
}
