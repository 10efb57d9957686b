package settings

import (
	"reflect"
	"regexp"
	"strings"

	"github.com/ackproxy/ackproxy/internal/settings/yamltree"
)

// This file finds characters that a user did not mean to write. Most come from a backslash that YAML and JSON take for
// an escape, as in "C:\temp\new" and "User:CORP\tom".

var (
	// controlCharacter includes the results of \L and \P.
	controlCharacter    = regexp.MustCompile(`[\p{Cc}\x{2028}\x{2029}]`)
	inTypographicQuotes = regexp.MustCompile(`^[“”„‘’‚].*[“”‘’]$`)
	escapeInsideWord    = regexp.MustCompile(`\S` + controlCharacter.String() + `\pL`)
)

// UnusualSpaces come with text that is pasted from a page or a chat. The first, a no-break space, is also YAML's \_.
const UnusualSpaces = "\u00a0\u202f\u200b\ufeff"

// CheckName returns an error if a path, name or principal has a control character. The error does not repeat the text.
func CheckName(text string) error {
	found := controlCharacter.FindString(text)
	switch {
	case found == "":
		return nil
	case found == "\n" && strings.Index(text, "\n") == len(text)-1:
		return InvalidValuef("write the text, or its variable, on one line; a block must begin with |- or >-",
			"ends with a line break")
	}
	return InvalidValuef(yamltree.BackslashHint, "has the control character %+q", found)
}

// checkControlCharacters checks a single value. Only a verbatim value keeps the spaces around it.
func (m *Mistakes) checkControlCharacters(n *node, tag reflect.StructTag, key string, isVerbatim bool) error {
	if tag.Get("controls") != "" {
		m.warnOfUnintendedEscape(n, key)
		return nil
	}

	text := n.text
	if !isVerbatim {
		text = strings.TrimSpace(text)
	}
	if inTypographicQuotes.MatchString(text) {
		return InvalidValuef("write straight quotes, or none", "is in typographic quotes, which would be part of it")
	}
	if strings.ContainsAny(text, UnusualSpaces) && len(m.Warnings) < MaxMistakes {
		m.Warn(key, "has a no-break or zero-width space",
			`type the text again, and write a text that has \_ in single quotes`)
	}
	return CheckName(text)
}

// warnOfUnintendedEscape is for a text that may have any character, such as the key of a record.
func (m *Mistakes) warnOfUnintendedEscape(n *node, key string) {
	if n.mayHaveEscapes && escapeInsideWord.MatchString(n.text) && len(m.Warnings) < MaxMistakes {
		m.Warn(key, "has an invisible character inside a word", yamltree.BackslashHint)
	}
}
