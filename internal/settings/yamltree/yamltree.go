// Package yamltree parses YAML and JSON into nodes, within limits that keep time and memory in proportion to the text.
// Start with Parse.
package yamltree

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"
	"go.yaml.in/yaml/v4/plugin/loaderlimits"
)

// Error is an error in a text. Lines and columns count from 1.
type Error struct {
	Line, Column  int
	Problem, Hint string
}

// Error returns the position, the problem and the hint.
func (e *Error) Error() string {
	text := fmt.Sprintf("line %d, column %d: %s", e.Line, e.Column, e.Problem)
	if e.Hint != "" {
		text += " (" + e.Hint + ")"
	}
	return text
}

// version12 matches the directive %YAML 1.2 at the start of a text. The library accepts only 1.1.
var version12 = regexp.MustCompile(`\A((?:[ \t]*(?:#.*)?\n)*%YAML[ \t]+1\.)2`)

// Parse returns the documents of a text that are not empty. The text is a result of files.Text. The error is an *Error.
// Parse takes what the text uses from the budget. If only the lenient parser can read the text, tolerated is the first
// place that the standard parser refuses.
func Parse(text []byte, budget *Budget) (documents []*yaml.Node, tolerated *Error, err error) {
	if json.Valid(text) && utf8.Valid(text) {
		documents, err = parseJSON(text, budget.values)
		return documents, nil, err
	}
	if err := checkEstimatedValueCount(text, budget.values); err != nil {
		return nil, nil, err
	}

	c := checker{budget: budget, notUTF8: !utf8.Valid(text)}
	if c.notUTF8 { // harmless in a comment
		text = bytes.ToValidUTF8(text, []byte(string(utf8.RuneError)))
	}
	if bytes.Contains(text, []byte("%YAML")) {
		text = version12.ReplaceAll(text, []byte("${1}1"))
	}

	documents, err = loadStrict(text)
	if err != nil {
		e := explainSyntaxError(err, text)
		if !strings.HasPrefix(e.Problem, "not valid YAML") {
			return nil, nil, e
		}
		if documents, err = loadLenient(text); err != nil {
			return nil, nil, e
		}
		tolerated = e
	}

	for _, document := range documents {
		if err := c.checkTreeLimits(document.Content[0], nil, 0); err != nil {
			return nil, nil, err
		}
	}

	documents = slices.DeleteFunc(documents, func(d *yaml.Node) bool {
		return d.Content[0].Tag == "!!null" && d.Content[0].Value == ""
	})
	return documents, tolerated, nil
}

func loadStrict(text []byte) (documents []*yaml.Node, err error) {
	loader, err := yaml.NewLoader(bytes.NewReader(text),
		yaml.WithPlugin(loaderlimits.New(loaderlimits.DepthValue(MaxDepth))))
	for err == nil {
		document := new(yaml.Node)
		err = loader.Load(document)
		if errors.Is(err, io.EOF) {
			return documents, nil
		}
		documents = append(documents, document)
	}
	return nil, err
}

// explainSyntaxError converts an error of the library, and adds a hint for the usual causes.
func explainSyntaxError(err error, text []byte) *Error {
	var cause *yaml.LoadError
	if !errors.As(err, &cause) {
		return &Error{Line: 1, Column: 1, Problem: "not valid YAML: " + err.Error(), Hint: ""}
	}

	e := &Error{
		Line:    max(1, cause.Mark.Line),
		Column:  max(1, cause.Mark.Column),
		Problem: "not valid YAML: " + cause.Message,
		Hint:    "",
	}

	if cause.Stage == yaml.ReaderStage { // the reader knows no lines
		at := bytes.IndexFunc(text, isForbiddenControlChar)
		e.Line = lineNumberAt(text, max(0, at))
	}

	if last := lineNumberAt(text, len(bytes.TrimRight(text, "\n"))); e.Line > last &&
		strings.Contains(cause.Message, "node content") {
		return &Error{
			Line:    last,
			Column:  1,
			Problem: "not valid YAML: the text ends inside a list or mapping",
			Hint:    "close each [ and {",
		}
	}

	var previous []byte
	for range e.Line - 1 {
		previous, text, _ = bytes.Cut(text, []byte("\n"))
	}

	line, _, _ := bytes.Cut(text, []byte("\n"))
	switch {
	case strings.Contains(cause.Message, "exceeded max depth"):
		return tooDeepError(e.Line, e.Column)
	case bytes.HasPrefix(bytes.TrimLeft(line, " "), []byte("\t")):
		e.Hint = "indent with spaces, not with tabs"
	case bytes.HasPrefix(line, []byte("```")):
		e.Hint = "remove the ``` of Markdown"
	case bytes.ContainsRune(line, '\u00a0'), bytes.ContainsRune(previous, '\u00a0'):
		e.Hint = "this line or the one before has a no-break space: write an ordinary one"
	case bytes.Contains(line, []byte("${")):
		e.Hint = "inside [ ] and { }, write a value with ${NAME} in quotes"
	case strings.Contains(cause.Message, "unknown anchor"), strings.Contains(cause.ContextMsg, "alias"):
		e.Hint = "define the anchor before its alias, or write text that begins with * in quotes"
	case cause.ContextMark.Line > 0 && cause.ContextMark.Line != e.Line:
		e.Hint = fmt.Sprintf("the value begins in line %d", cause.ContextMark.Line)
	}

	return e
}

func isForbiddenControlChar(r rune) bool {
	isSpace := r == '\t' || r == '\n' || r == '\r'
	return (r < ' ' && !isSpace) || (r >= 0x7f && r < 0xa0)
}

func lineNumberAt(text []byte, offset int) int { return 1 + bytes.Count(text[:offset], []byte("\n")) }
