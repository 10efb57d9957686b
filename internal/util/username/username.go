// Package username makes the name that a user claims fit for storing and printing. Start with Clean.
package username

import (
	"strings"
	"unicode"
)

// MaxBytes is the length of the longest name.
const MaxBytes = 128

// Clean returns a name as one line of printable UTF-8, cut to MaxBytes.
func Clean(name string) string { return CleanText(name, MaxBytes) }

// CleanText is Clean for other text of a user, with its own limit.
func CleanText(text string, maxBytes int) string {
	text = strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return -1
		}
		return r
	}, strings.TrimSpace(text))

	if len(text) > maxBytes { // the copy frees the rest, and the cut may have split a character
		text = strings.ToValidUTF8(strings.Clone(text[:maxBytes]), "")
	}
	return strings.TrimSpace(text)
}
