// Package ruleedit adds rules to the text of a user's file, and removes them. All other bytes stay, so a rule that is
// added and removed again leaves no trace. Each edit is checked with the proxy's own parser. Start with Document.
package ruleedit

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/ackproxy/ackproxy/internal/rules"
	"github.com/ackproxy/ackproxy/internal/settings"
	"github.com/ackproxy/ackproxy/internal/settings/yamltree"
	"github.com/ackproxy/ackproxy/internal/util/files"
)

// maxValues limits the nodes of a text. The parser of rules has refused a larger one before.
const maxValues = 1 << 20

var errLayout = errors.New("its layout cannot be edited without changing other rules (write it as plain YAML with one list below rules:, or edit it by hand)")

// Document is a valid rules file. It never changes.
type Document struct {
	Bytes    []byte
	Rules    []rules.Rule
	warnings []*settings.Mistake
}

// ValidationErrors is the error for a text that is no valid rules file.
type ValidationErrors []*settings.Mistake

// Error names each error with its position.
func (e ValidationErrors) Error() string {
	var lines []string
	for _, m := range e {
		lines = append(lines, fmt.Sprintf("line %d, column %d: %s", max(m.Line, 1), max(m.Column, 1), m.Error()))
	}
	return strings.Join(lines, "; ")
}

// Parse reads a file as a proxy does.
func Parse(text []byte) (*Document, error) {
	if len(text) > rules.MaxFileBytes {
		return nil, fmt.Errorf("a rules file holds at most %s", settings.FormatSize(rules.MaxFileBytes))
	}
	all, m := rules.Parse(text)
	if len(m.All) > 0 {
		return nil, ValidationErrors(m.All)
	}
	return &Document{Bytes: text, Rules: all, warnings: m.Warnings}, nil
}

// Checksum returns what a proxy states once it has these rules.
func (d *Document) Checksum() string { return rules.Checksum(d.Bytes) }

func (d *Document) ruleIndex(name string) int {
	return slices.IndexFunc(d.Rules, func(r rules.Rule) bool { return r.Name == name })
}

// Rule returns the rule with a name, or nil.
func (d *Document) Rule(name string) *rules.Rule {
	if i := d.ruleIndex(name); i >= 0 {
		return &d.Rules[i]
	}
	return nil
}

// Has reports whether the document has just this rule.
func (d *Document) Has(e *Entry) bool { return reflect.DeepEqual(d.Rule(e.Name), &e.Rule) }

// Warnings returns what can have no effect in a rule, or more than is meant.
func (d *Document) Warnings(name string) (texts []string) {
	key := fmt.Sprintf("rules[%d]", d.ruleIndex(name))
	for _, w := range d.warnings {
		if strings.HasPrefix(w.Key, key) {
			texts = append(texts, name+strings.TrimPrefix(w.Error(), key))
		}
	}
	return texts
}

// With returns the document with a further rule at its end.
func (d *Document) With(e *Entry) (*Document, error) {
	return d.editAndVerify(append(slices.Clone(d.Rules), e.Rule), func(l ruleList) string { return l.withRule(e) })
}

// Without returns the document without a rule that it has.
func (d *Document) Without(name string) (*Document, error) {
	i := d.ruleIndex(name)
	return d.editAndVerify(slices.Delete(slices.Clone(d.Rules), i, i+1), func(l ruleList) string {
		return l.withoutRule(i)
	})
}

// Replace returns the document with a rule in the place of the one with its name.
func (d *Document) Replace(e *Entry) (*Document, error) {
	i := d.ruleIndex(e.Name)
	return d.editAndVerify(slices.Replace(slices.Clone(d.Rules), i, i+1, e.Rule), func(l ruleList) string {
		return l.withRuleReplaced(i, e)
	})
}

// ruleList is the list of rules in a text. Its methods return the whole new text.
type ruleList interface {
	withRule(*Entry) string
	withRuleReplaced(i int, e *Entry) string
	withoutRule(i int) string
}

func (d *Document) editAndVerify(want []rules.Rule, change func(ruleList) string) (*Document, error) {
	text, encode := normalizeEncoding(d.Bytes)
	l, found := findRuleList(text, len(d.Rules))
	if !found || !bytes.Equal(encode(text), d.Bytes) {
		return nil, errLayout
	}

	edited, err := Parse(encode(change(l)))
	if err != nil {
		return nil, fmt.Errorf("the result would not be valid: %w", err)
	}
	if len(want)+len(edited.Rules) > 0 && !reflect.DeepEqual(want, edited.Rules) {
		return nil, errLayout
	}
	return edited, nil
}

// normalizeEncoding returns a text in UTF-8 in which each line ends with \n, and the way back.
func normalizeEncoding(b []byte) (text string, encode func(string) []byte) {
	utf8, widen := files.Decode(b)
	text = string(utf8)
	lineEnd := "\n"
	if !strings.Contains(text, "\n") && strings.Contains(text, "\r") {
		lineEnd = "\r"
	} else if ends := strings.Count(text, "\r\n"); ends > 0 && ends == strings.Count(text, "\n") {
		lineEnd = "\r\n"
	}
	return strings.ReplaceAll(text, lineEnd, "\n"), func(text string) []byte {
		return widen([]byte(strings.ReplaceAll(text, "\n", lineEnd)))
	}
}

// findRuleList finds a list of so many rules.
func findRuleList(text string, ruleCount int) (l ruleList, found bool) {
	root, err := parseNode(text)
	if err != nil || root.Kind != yaml.MappingNode || len(root.Content) != 2 {
		return nil, false
	}

	key := root.Content[0]
	items := root.Content[1]
	isNull := items.Tag == "!!null"
	if (items.Kind != yaml.SequenceNode && !isNull) || len(items.Content) != ruleCount {
		return nil, false
	}

	inBraces := root.Style&yaml.FlowStyle != 0 || isJSON(text)
	if block, found := findBlockList(text, key, items); found && !inBraces {
		return block, true
	}
	if isNull {
		return nil, false
	}
	return findFlowList(text, items)
}

func isJSON(text string) bool { return json.Valid([]byte(strings.TrimPrefix(text, byteOrderMark))) }

func parseNode(text string) (*yaml.Node, error) {
	documents, err := yamltree.Parse(files.Text([]byte(text)), yamltree.NewBudget(maxValues))
	if err != nil {
		return nil, err
	}
	if len(documents) != 1 {
		return nil, errors.New("it is empty, or has several documents")
	}
	return documents[0].Content[0], nil
}

const byteOrderMark = "\ufeff"

// nodeOffset returns where a node begins, or -1.
func nodeOffset(text string, n *yaml.Node) int {
	lines := strings.SplitAfterN(text, "\n", n.Line+1)
	if n.Line < 1 || len(lines) < n.Line {
		return -1
	}

	line := strings.TrimPrefix(lines[n.Line-1], byteOrderMark)
	start := len(strings.Join(lines[:n.Line], "")) - len(line)
	column := 1
	for at := range line {
		if column == n.Column {
			return start + at
		}
		column++
	}
	return -1
}

// lineStart and lineEnd return the bounds of the line with an offset, without its line break.
func lineStart(text string, at int) int { return strings.LastIndexByte(text[:at], '\n') + 1 }

func lineEnd(text string, at int) int {
	if length := strings.IndexByte(text[at:], '\n'); length >= 0 {
		return at + length
	}
	return len(text)
}

// withLineAfter inserts a line behind the one with an offset.
func withLineAfter(text string, at int, line string) (newText string) {
	end := lineEnd(text, at)
	return text[:end] + "\n" + line + text[end:]
}

// withoutLines removes the lines with two offsets, and those between. They are not the first of the text.
func withoutLines(text string, first, last int) (newText string) {
	return text[:max(lineStart(text, first)-1, 0)] + text[lineEnd(text, last):]
}

func indentOf(line string) string { return line[:len(line)-len(strings.TrimLeft(line, " \t"))] }

// hasContent reports whether a line is more than space and a comment.
func hasContent(line string) bool {
	line = strings.TrimSpace(strings.TrimPrefix(line, byteOrderMark))
	return line != "" && line[0] != '#'
}

// Padded returns the document's bytes with spaces at their end, so that they have a length. That changes no rule.
func (d *Document) Padded(length int) []byte {
	_, encode := normalizeEncoding(d.Bytes)
	space := encode(" ")
	return append(slices.Clone(d.Bytes), bytes.Repeat(space, max(length-len(d.Bytes), 0)/len(space))...)
}

// Diff returns the lines that only one of two documents has, with - or + before them.
func Diff(before, after *Document) (lines []string) {
	split := func(d *Document) []string { return strings.Split(string(files.Text(d.Bytes)), "\n") }
	old := split(before)
	edited := split(after)
	for len(old) > 0 && len(edited) > 0 && old[0] == edited[0] {
		old = old[1:]
		edited = edited[1:]
	}

	for len(old) > 0 && len(edited) > 0 && old[len(old)-1] == edited[len(edited)-1] {
		old = old[:len(old)-1]
		edited = edited[:len(edited)-1]
	}

	for _, line := range old {
		if len(edited) > 0 && edited[0] == line {
			edited = edited[1:]
		} else {
			lines = append(lines, "-"+line)
		}
	}

	for _, line := range edited {
		lines = append(lines, "+"+line)
	}
	return lines
}
