// Package username makes the name that a user claims fit for storing and printing. Start with Clean.
package username

import (
	"strings"
	"unicode"
)

// MaxBytes is the length of the longest name.
const MaxBytes = 128

// Clean returns a name as one line of printable UTF-8, cut to MaxBytes.
func Clean(name string) string {
	name = strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return -1
		}
		return r
	}, strings.TrimSpace(name))

	if len(name) > MaxBytes { // the copy frees the rest, and the cut may have split a character
		name = strings.ToValidUTF8(strings.Clone(name[:MaxBytes]), "")
	}
	return strings.TrimSpace(name)
}
