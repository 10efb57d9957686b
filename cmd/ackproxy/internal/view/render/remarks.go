package render

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/inspect/story"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// offsetList collects ranges of offsets.
type offsetList struct {
	spans   []event.Span
	records event.Offset
}

func (o *offsetList) add(first, last event.Offset) {
	o.records += last - first + 1
	if n := len(o.spans) - 1; n >= 0 && o.spans[n].Last+1 == first {
		o.spans[n].Last = last
		return
	}
	o.spans = append(o.spans, event.Span{First: first, Last: last})
}

// format lists the offsets, or counts them if the list would be long.
func (o *offsetList) format(look term.Theme) string {
	const maxSpans = 3
	if len(o.spans) > maxSpans {
		return fmt.Sprintf("%d records (first offset %d)", o.records, o.spans[0].First)
	}

	var texts []string
	for _, s := range o.spans {
		if s.First == s.Last {
			texts = append(texts, fmt.Sprint(s.First))
		} else {
			texts = append(texts, fmt.Sprintf("%d%s%d", s.First, look.Dash, s.Last))
		}
	}
	return strings.Join(texts, ",")
}

// formatDeliveredOffsets formats the offsets of deliveries.
func (w *eventWriter) formatDeliveredOffsets(ranges []event.Delivery) string {
	var all offsetList
	for _, r := range ranges {
		all.add(r.First, r.Last)
	}
	return all.format(w.look)
}

// describePolicyChanges adds what the broker received instead of what the client sent.
func (w *eventWriter) describePolicyChanges(e *story.Event, row *eventRow) {
	byType := map[string]offsetList{}
	for i := range e.Policy {
		for _, r := range e.Policy[i].Ranges {
			if all := byType[r.To]; r.To != "" && e.Policy[i].Action == "change" {
				all.add(r.First, r.Last)
				byType[r.To] = all
			}
		}
	}

	for _, to := range slices.Sorted(maps.Keys(byType)) {
		all := byType[to]
		row.addRemark(term.Cyan, all.format(w.look)+" changed to "+term.Visible(to))
	}
}

// describeDeadLetters adds which records have dead letters. Those without their payload come first.
func (w *eventWriter) describeDeadLetters(e *story.Event, row *eventRow) {
	for i := range e.DeadLetters {
		deadLetters := &e.DeadLetters[i]
		all := offsetList{}
		for _, r := range deadLetters.Ranges {
			all.add(r.First, r.Last)
		}

		text := "dead letter for " + all.format(w.look)
		switch deadLetters.State {
		case event.LetterSpooled:
			text += " (spooled, not yet in its topic)"
		case event.LetterExisting:
			text += " (existing)"
		}

		if deadLetters.State == event.LetterLost {
			row.remarks = slices.Insert(row.remarks, 0, remark{style: term.Alarm, text: text + " lost"})
		} else if deadLetters.LacksPayload() {
			row.remarks = slices.Insert(row.remarks, 0, remark{
				style: term.Alarm,
				text:  text + missingPayloadClause(deadLetters),
			})
		} else {
			row.addRemark(term.Cyan, text)
		}
	}
}

// describeReplacedResponse says what the client got if policies kept the broker's response from it.
func describeReplacedResponse(e *story.Event) (text string) {
	for i := range e.Policy {
		switch a := &e.Policy[i]; {
		case a.Action == "answer":
			text = "client was told " + cmp.Or(term.Visible(a.ErrorName), fmt.Sprint("error ", a.ErrorCode))
		case a.Action == "close" && (a.At == "after" || a.At == "truncated"):
			return "client got no response"
		}
	}
	return text
}
