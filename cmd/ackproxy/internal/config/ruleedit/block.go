package ruleedit

import (
	"fmt"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v4"
)

// emptyList follows the colon of a block without rules.
const emptyList = " []"

var (
	dashLine       = regexp.MustCompile(`^ *-(\s|$)`)
	documentMarker = regexp.MustCompile(`^(---|\.\.\.)(\s|$)`)
	// noRules matches what can follow the colon of a block without rules.
	noRules = regexp.MustCompile(`^( \[\]| +(~|null|Null|NULL))?`)
	// formerLine matches the comment that keeps any of those but emptyList while the block has rules.
	formerLine = regexp.MustCompile(`\n *# ackproxy restores "rules:( +\S+)?" when no rule is left`)
)

// blockList is a list with a dash before each rule, or "rules:" without any, which becomes one.
type blockList struct {
	text       string
	key        int   // the offset of the word rules
	afterColon int   // the offset after its colon
	dashes     []int // the start of the first line of each rule
	items      []*yaml.Node
}

func findBlockList(text string, key, items *yaml.Node) (b blockList, found bool) {
	b = blockList{text: text, key: nodeOffset(text, key), items: items.Content}
	if b.key < 0 || !strings.Contains(text[b.key:], ":") {
		return b, false
	}

	b.afterColon = b.key + strings.IndexByte(text[b.key:], ':') + 1
	if len(items.Content) == 0 {
		return b, items.Kind == yaml.ScalarNode || strings.HasPrefix(text[b.afterColon:], emptyList)
	}
	if items.Style&yaml.FlowStyle != 0 {
		return b, false
	}

	for _, item := range items.Content {
		start := lineStart(text, max(nodeOffset(text, item), 0))
		for start > 0 && !dashLine.MatchString(text[start:]) { // a dash can have a line of its own
			start = lineStart(text, start-1)
		}
		if start == 0 {
			return b, false
		}
		b.dashes = append(b.dashes, start)
	}

	return b, true
}

// lastMatchingLineStart returns the start of the last line of a rule that passes a test.
func (b blockList) lastMatchingLineStart(ruleIndex int, matches func(line string) bool) int {
	last := b.dashes[ruleIndex]
	end := len(b.text)
	if ruleIndex+1 < len(b.dashes) {
		end = b.dashes[ruleIndex+1]
	}

	at := last
	for line := range strings.Lines(b.text[last:end]) {
		if documentMarker.MatchString(line) {
			break
		}
		if matches(line) {
			last = at
		}
		at += len(line)
	}

	return last
}

func (b blockList) withRule(e *Entry) (newText string) {
	if len(b.dashes) == 0 {
		indent := indentOf(b.text[lineStart(b.text, b.key):]) + "  "
		former := noRules.FindString(b.text[b.afterColon:])
		opened := b.text[:b.afterColon] + b.text[b.afterColon+len(former):]
		lines := indent + "- " + e.YAML()
		if former != emptyList {
			lines = fmt.Sprintf("%s# ackproxy restores \"rules:%s\" when no rule is left\n%s", indent, former, lines)
		}
		return withLineAfter(opened, b.afterColon, lines)
	}

	last := len(b.dashes) - 1
	indent := indentOf(b.text[b.dashes[last]:])
	belongs := func(line string) bool { // a comment inside the rule stays with it
		return hasContent(line) || (strings.TrimSpace(line) != "" && len(indentOf(line)) > len(indent))
	}
	return withLineAfter(b.text, b.lastMatchingLineStart(last, belongs), indent+"- "+e.YAML())
}

// withRuleReplaced keeps the comments of the rule: one at the end of the new line, and any others above it.
func (b blockList) withRuleReplaced(i int, e *Entry) (newText string) {
	start, end := b.dashes[i], lineEnd(b.text, b.lastMatchingLineStart(i, hasContent))
	indent := indentOf(b.text[start:])
	var above string
	for line := range strings.Lines(b.text[start:end]) {
		if !hasContent(line) && strings.TrimSpace(line) != "" {
			above += line
		}
	}

	rule := indent + "- " + e.YAML()
	for n, comment := range lineComments(b.items[i]) {
		if n == 0 {
			rule += " " + comment
		} else {
			above += indent + comment + "\n"
		}
	}
	return b.text[:start] + above + rule + b.text[end:]
}

func lineComments(n *yaml.Node) (all []string) {
	if n.LineComment != "" {
		all = append(all, n.LineComment)
	}
	for _, child := range n.Content {
		all = append(all, lineComments(child)...)
	}
	return all
}

func (b blockList) withoutRule(i int) (newText string) {
	text := withoutLines(b.text, b.dashes[i], b.lastMatchingLineStart(i, hasContent))
	if len(b.dashes) > 1 {
		return text
	}
	rest := text[b.afterColon:]
	former := emptyList
	if kept := formerLine.FindStringSubmatch(rest); kept != nil {
		rest = strings.Replace(rest, kept[0], "", 1)
		former = kept[1]
	}
	return text[:b.afterColon] + former + rest
}
