package topicname

import "strings"

// MaxLen is the length of the longest name that a broker accepts, in bytes.
const MaxLen = 249

// IsLegal reports whether a broker would accept the name for a topic. It uses no regular expression, because one that
// counts to MaxLen allocates 200 KiB in each sidecar.
func IsLegal(name string) bool {
	return name != "" && name != "." && name != ".." && len(name) <= MaxLen &&
		!strings.ContainsFunc(name, IsIllegalRune)
}

// IsIllegalRune reports whether no name of a topic can contain the character.
func IsIllegalRune(c rune) bool {
	switch {
	case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', '0' <= c && c <= '9', c == '.', c == '_', c == '-':
		return false
	}
	return true
}

// Sanitize makes text, such as a group's name, fit for a part of a topic's name. Illegal characters become underscores.
func Sanitize(text string) string {
	return strings.Map(func(c rune) rune {
		if IsIllegalRune(c) {
			return '_'
		}
		return c
	}, text)
}
