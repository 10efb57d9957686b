// Package suggest writes command lines that a user can paste into a shell. Their words may come from clients, so they
// can contain anything.
package suggest

import (
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Command returns the command line of ackproxy with these arguments.
func Command(args ...string) string { return ThisProgram().Command(args...) }

// Flag returns the words for a flag. A value that begins with a dash is joined to it.
func Flag(name, value string) []string {
	if strings.HasPrefix(value, "-") {
		return []string{name + "=" + value}
	}
	return []string{name, value}
}

func isPrintable(r rune) bool { return r != utf8.RuneError && strconv.IsPrint(r) }

// Filter returns the value of --filter that selects the dead letters whose field has this text. Such filters are
// patterns, so a character that cannot be printed becomes a question mark.
func Filter(key, text string) string {
	var pattern strings.Builder
	for _, r := range text {
		switch {
		case !isPrintable(r):
			r = '?'
		case strings.ContainsRune(`*?[\`, r):
			pattern.WriteByte('\\')
		}
		pattern.WriteRune(r)
	}
	return key + "=" + pattern.String()
}

// Arguments returns arguments and then flags, unless an argument would pass for a flag. All then come behind --.
func Arguments(arguments, flags []string) []string {
	if slices.ContainsFunc(arguments, func(s string) bool { return strings.HasPrefix(s, "-") }) {
		return slices.Concat(flags, []string{"--"}, arguments)
	}
	return slices.Concat(arguments, flags)
}
