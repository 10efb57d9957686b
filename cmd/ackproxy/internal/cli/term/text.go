package term

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/mattn/go-isatty"
)

// Columns returns the width of a terminal, and 0 for everything else.
func Columns(w io.Writer) int {
	if p, ok := w.(interface{ Unwrap() io.Writer }); ok {
		w = p.Unwrap()
	}
	if f, ok := w.(*os.File); ok && IsTerminal(f) {
		columns, _ := Size(f)
		return columns
	}
	return 0
}

// IsTerminal reports whether w is a terminal.
func IsTerminal(w io.Writer) bool {
	if p, ok := w.(interface{ Unwrap() io.Writer }); ok {
		w = p.Unwrap()
	}
	f, ok := w.(*os.File)
	return ok && isatty.IsTerminal(f.Fd())
}

// Visible makes text from clients and other sources safe for a terminal. It quotes text with line breaks, control
// characters or invisible characters.
func Visible(text string) string {
	if utf8.ValidString(text) && !strings.ContainsFunc(text, func(r rune) bool { return !strconv.IsPrint(r) }) {
		return text
	}
	return strconv.Quote(text)
}

// controlCharacters matches characters that control a terminal or are invisible, and that JSON does not escape.
var controlCharacters = regexp.MustCompile(`[\x7f-\x{9f}\x{200b}-\x{200f}\x{202a}-\x{202e}\x{2066}-\x{2069}]`)

// JoinFirst lists the first of some names, as Visible does, and counts the others.
func JoinFirst(names []string, limit int) string {
	var shown []string
	for _, name := range names[:min(len(names), limit)] {
		shown = append(shown, Visible(name))
	}
	text := strings.Join(shown, ", ")
	if more := len(names) - limit; more > 0 {
		return fmt.Sprintf("%s and %d more", text, more)
	}
	return text
}

// WriteJSON writes v as one line of JSON, without HTML escapes.
func WriteJSON(w io.Writer, v any) error {
	var line bytes.Buffer
	e := json.NewEncoder(&line)
	e.SetEscapeHTML(false)
	err := e.Encode(v)
	if err == nil {
		_, err = w.Write(controlCharacters.ReplaceAllFunc(line.Bytes(), func(c []byte) []byte {
			return fmt.Appendf(nil, `\u%04x`, bytes.Runes(c)[0])
		}))
	}
	return err
}
