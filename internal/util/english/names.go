package english

import (
	"fmt"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Quote sets off a name in a sentence. Clients choose their names, so quotes and characters that cannot be printed are
// escaped as in Go, and a very long name is cut. The web UI shows what is between the quotes as code.
func Quote(name string) string {
	const longest = 300 // Kafka's own names have 249 characters at most
	if len(name) > longest {
		name = strings.ToValidUTF8(name[:longest], "") + "..."
	}
	return strconv.Quote(name)
}

// Named returns a name after its kind, as in: topic "orders".
func Named(kind, name string) string { return kind + " " + Quote(name) }

// NamedList returns names after their kind, as in: proxies "a" and "b". It counts the names beyond limit.
func NamedList(kind string, names []string, limit int) string {
	return singularOrPlural(len(names), kind) + " " + QuotedList(names, limit)
}

// QuotedList is like NamedList, without the kind.
func QuotedList(names []string, limit int) string {
	var phrases []string
	for _, name := range names[:min(len(names), limit)] {
		phrases = append(phrases, Quote(name))
	}
	if more := len(names) - limit; more > 0 {
		phrases = append(phrases, fmt.Sprint(more, " more"))
	}
	return JoinWithAnd(phrases)
}

// JoinWithAnd joins phrases, as in "a, b and c".
func JoinWithAnd(phrases []string) string {
	if len(phrases) < 2 {
		return strings.Join(phrases, "")
	}
	last := len(phrases) - 1
	return strings.Join(phrases[:last], ", ") + " and " + phrases[last]
}

// Capitalize makes a phrase the start of a sentence. The phrase must not begin with a bare name.
func Capitalize(phrase string) string {
	if phrase == "" {
		return ""
	}
	first, size := utf8.DecodeRuneInString(phrase)
	return string(unicode.ToUpper(first)) + phrase[size:]
}
