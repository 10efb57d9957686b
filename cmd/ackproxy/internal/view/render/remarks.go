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

// offsets collects ranges of offsets.
type offsets struct {
	spans   []event.Span
	records event.Offset
}

func (o *offsets) add(first, last event.Offset) {
	o.records += last - first + 1
	if n := len(o.spans) - 1; n >= 0 && o.spans[n].Last+1 == first {
		o.spans[n].Last = last
		return
	}
	o.spans = append(o.spans, event.Span{First: first, Last: last})
}

// format lists the offsets, or counts them if the list would be long.
func (o *offsets) format(look term.Theme) string {
	const maxSpans = 3
	if len(o.spans) > maxSpans {
		return fmt.Sprintf("%d records from %d", o.records, o.spans[0].First)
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

// delivered formats the offsets of deliveries.
func (w *eventWriter) delivered(ranges []event.Delivery) string {
	var all offsets
	for _, r := range ranges {
		all.add(r.First, r.Last)
	}
	return all.format(w.look)
}

// changes adds what the broker received instead of what the client sent.
func (w *eventWriter) changes(e *story.Event, t *told) {
	byType := map[string]offsets{}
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
		t.add(term.Cyan, all.format(w.look)+" sent as "+term.Visible(to))
	}
}

// deadLetters adds which records have dead letters. Those without their payload come first.
func (w *eventWriter) deadLetters(e *story.Event, t *told) {
	for i := range e.DeadLetters {
		l := &e.DeadLetters[i]
		all := offsets{}
		for _, r := range l.Ranges {
			all.add(r.First, r.Last)
		}
		text := "dead letter " + all.format(w.look)
		if l.State == event.LetterSpooled || l.State == event.LetterExisting {
			text += " " + l.State
		}
		if l.State == event.LetterLost {
			t.rest = slices.Insert(t.rest, 0, remark{term.Alarm, text + " lost"})
		} else if l.LacksPayload() {
			t.rest = slices.Insert(t.rest, 0, remark{term.Alarm, text + withoutPayload(l)})
		} else {
			t.add(term.Cyan, text)
		}
	}
}

// toldInstead says what the client got if policies kept the broker's response from it.
func toldInstead(e *story.Event) (text string) {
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
