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

	"github.com/ackproxy/ackproxy/internal/util/files"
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

// BackslashHint is the advice for a backslash that was not meant as an escape.
const BackslashHint = `in double quotes, a backslash begins an escape: write the text in single quotes, as in ` +
	`'CORP\tom', or double each backslash`

// version12 matches the directive %YAML 1.2 at the start of a text. The library accepts only 1.1.
var version12 = regexp.MustCompile(`\A((?:[ \t]*(?:#.*)?\n)*%YAML[ \t]+1\.)2`)

// Parse returns the documents of a text that are not empty. The text is a result of files.Text. The error is an *Error.
// Parse takes what the text uses from the budget.
func Parse(text []byte, budget *Budget) (documents []*yaml.Node, err error) {
	return ParseOr(nil, text, budget)
}

// ParseOr is like Parse, for a file of a program that accepts more than valid YAML. load parses as that program does.
func ParseOr(load func([]byte) ([]*yaml.Node, error), text []byte, budget *Budget) (documents []*yaml.Node, err error) {
	if err := files.CheckText(text); err != nil {
		return nil, &Error{Line: lineNumberAt(text, bytes.IndexByte(text, 0)), Column: 1, Problem: err.Error()}
	}
	if json.Valid(text) && utf8.Valid(text) {
		return parseJSON(text, budget.values)
	}
	if err := checkEstimatedValueCount(text, budget.values); err != nil {
		return nil, err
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
		if load == nil || !strings.HasPrefix(e.Problem, "not valid YAML") {
			return nil, e
		}
		if documents, err = load(text); err != nil {
			return nil, e
		}
	}

	for _, document := range documents {
		if err := c.checkTreeLimits(document.Content[0], nil, 0); err != nil {
			return nil, err
		}
		if load != nil {
			continue // the other program reads the text as we do
		}
		if err := checkHexEscapes(document, text); err != nil {
			return nil, err
		}
	}

	documents = slices.DeleteFunc(documents, func(d *yaml.Node) bool {
		return d.Content[0].Tag == "!!null" && d.Content[0].Value == ""
	})
	return documents, nil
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
		Hint:    "close each [ and {, check the indentation, and write text that has punctuation in single quotes",
	}
	if strings.Contains(cause.Message, "unknown anchor") { // the library repeats the text, which may be a secret
		e.Problem = "not valid YAML: unknown anchor"
	}

	if cause.Stage == yaml.ReaderStage { // the reader knows no lines
		at := bytes.IndexFunc(text, isForbiddenControlChar)
		e.Line = lineNumberAt(text, max(0, at))
		e.Hint = "remove the invisible character from this line"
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

	previous := lineAt(text, e.Line-1)
	line := lineAt(text, e.Line)
	switch {
	case strings.Contains(cause.Message, "exceeded max depth"):
		return tooDeepError(e.Line, e.Column)
	case strings.Contains(cause.Message, "escape"), strings.Contains(cause.Message, "hex"):
		e.Hint = BackslashHint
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
	case bytes.Contains(lineAt(text, cause.ContextMark.Line), []byte(`\"`)): // as in "C:\"
		e.Hint = BackslashHint
	case cause.ContextMark.Line > 0 && cause.ContextMark.Line != e.Line:
		e.Hint = fmt.Sprintf("the value begins in line %d: %s", cause.ContextMark.Line, e.Hint)
	}

	return e
}

// lineAt returns the line with a number, or nil.
func lineAt(text []byte, number int) []byte {
	for line := range bytes.Lines(text) {
		number--
		if number == 0 {
			return line
		}
	}
	return nil
}

func isForbiddenControlChar(r rune) bool {
	isSpace := r == '\t' || r == '\n' || r == '\r'
	return (r < ' ' && !isSpace) || (r >= 0x7f && r < 0xa0)
}

func lineNumberAt(text []byte, offset int) int { return 1 + bytes.Count(text[:offset], []byte("\n")) }
