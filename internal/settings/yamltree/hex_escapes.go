package yamltree

import (
	"bytes"
	"regexp"

	"go.yaml.in/yaml/v4"
)

// hexEscapeInWord matches a text in double quotes such as "D:\xdata" or "CORP\xfer". Its escape gives a printable
// character, so the value does not show the mistake. Programs that write such escapes use capitals or digits.
var hexEscapeInWord = regexp.MustCompile(`^"(?:[^"\\]|\\.)*[\w:]\\x[a-f]{2}[a-z]`)

// checkHexEscapes returns an *Error for the first text with a backslash that was probably not meant as an escape.
func checkHexEscapes(document *yaml.Node, text []byte) error {
	if !bytes.Contains(text, []byte(`\x`)) {
		return nil
	}

	var lines [][]rune // columns count characters
	for line := range bytes.Lines(text) {
		lines = append(lines, bytes.Runes(line))
	}

	for pending := []*yaml.Node{document}; len(pending) > 0; pending = pending[1:] {
		n := pending[0]
		pending = append(pending, n.Content...)
		if n.Style&yaml.DoubleQuotedStyle == 0 || n.Line > len(lines) {
			continue
		}

		source := lines[n.Line-1]
		source = source[min(n.Column-1, len(source)):]
		source = source[:min(4*len(n.Value)+2, len(source))] // a long line must not be read again for each value
		if hexEscapeInWord.MatchString(string(source)) {
			return &Error{Line: n.Line, Column: n.Column, Problem: `\x and two letters become one character`, Hint: BackslashHint}
		}
	}
	return nil
}
