package ruleedit

import (
	"strings"

	"go.yaml.in/yaml/v4"
)

// flowList is a list in brackets, in YAML or JSON.
type flowList struct {
	text  string
	open  int // the offset after the opening bracket
	items []flowItem
}

type flowItem struct {
	start, end int
	comma      int // the offset of the comma after the item; 0 if it has none
}

// findFlowList finds the ends of the items, which the parser does not tell.
func findFlowList(text string, items *yaml.Node) (f flowList, found bool) {
	at := nodeOffset(text, items)
	if at < 0 || !strings.Contains(text[at:], "[") {
		return f, false
	}

	f = flowList{text: text, open: at + strings.IndexByte(text[at:], '[') + 1}
	depth := 0
	previous := byte('[')
	for at = f.open; at < len(text); at++ {
		c := text[at]
		start := at
		switch {
		case isSpace(c):
			continue
		case c == '#' && isSpace(text[at-1]):
			at = lineEnd(text, at)
			continue
		case depth == 0 && c == ']':
			return f, len(f.items) == len(items.Content)
		case depth == 0 && c == ',' && len(f.items) > 0:
			f.items[len(f.items)-1].comma = at
			previous = c
			continue
		case c == '[' || c == '{':
			depth++
		case c == ']' || c == '}':
			depth--
		case (c == '"' || c == '\'') && strings.IndexByte("[{,:", previous) >= 0:
			at = closingQuoteIndex(text, at)
		}

		if len(f.items) == 0 || f.items[len(f.items)-1].comma > 0 {
			f.items = append(f.items, flowItem{start: start})
		}

		f.items[len(f.items)-1].end = at + 1
		previous = c
	}

	return f, false
}

func isSpace(c byte) bool { return c == ' ' || c == '\t' || c == '\r' || c == '\n' }

func closingQuoteIndex(text string, open int) int {
	quote := text[open]
	for at := open + 1; at < len(text); at++ {
		isEscape := quote == '"' && text[at] == '\\'
		isDoubledQuote := quote == '\'' && strings.HasPrefix(text[at:], "''")
		if isEscape || isDoubledQuote {
			at++
		} else if text[at] == quote {
			return at
		}
	}
	return len(text)
}

// hasOwnLines reports whether an item shares its lines with nothing but its comma and a comment.
func (f flowList) hasOwnLines(item flowItem) bool {
	before := f.text[lineStart(f.text, item.start):item.start]
	after := strings.TrimSpace(f.text[item.end:lineEnd(f.text, item.end)])
	hasItsComma := item.comma == 0 || strings.HasPrefix(after, ",")
	return strings.TrimSpace(before) == "" && hasItsComma && !hasContent(strings.TrimPrefix(after, ","))
}

func (f flowList) formatEntry(e *Entry) string {
	if isJSON(f.text) {
		return e.formatJSON()
	}
	return e.YAML()
}

func (f flowList) withRuleReplaced(i int, e *Entry) (newText string) {
	return f.text[:f.items[i].start] + f.formatEntry(e) + f.text[f.items[i].end:]
}

func (f flowList) withRule(e *Entry) (newText string) {
	rule := f.formatEntry(e)
	if len(f.items) == 0 {
		return f.text[:f.open] + rule + f.text[f.open:]
	}

	last := f.items[len(f.items)-1]
	indent := indentOf(f.text[lineStart(f.text, last.start):])
	switch {
	case !f.hasOwnLines(last):
		return f.text[:last.end] + ", " + rule + f.text[last.end:]
	case last.comma > 0:
		return withLineAfter(f.text, last.end, indent+rule+",")
	}
	return withLineAfter(f.text[:last.end]+","+f.text[last.end:], last.end, indent+rule)
}

func (f flowList) withoutRule(i int) (newText string) {
	item := f.items[i]
	commaBefore := 0
	if i > 0 {
		commaBefore = f.items[i-1].comma
	}

	var text string
	switch {
	case f.hasOwnLines(item):
		text = withoutLines(f.text, item.start, item.end)
	case commaBefore > 0 && strings.Trim(f.text[commaBefore+1:item.start], " ") == "":
		return f.text[:commaBefore] + f.text[item.end:]
	case item.comma > 0:
		return f.text[:item.start] + f.text[item.end:item.comma] + strings.TrimLeft(f.text[item.comma+1:], " ")
	default:
		text = f.text[:item.start] + f.text[item.end:]
	}

	if item.comma == 0 && commaBefore > 0 { // JSON allows none behind the last item
		return text[:commaBefore] + text[commaBefore+1:]
	}
	return text
}
