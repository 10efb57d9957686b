// Package english formats numbers and names with their nouns, for messages. Start with [Count] and [Named].
package english

import (
	"fmt"
	"strconv"
	"strings"
)

type integer interface{ int | int32 | int64 | uint64 }

// Count returns a number with its noun, as in "1 record" and "1200 batches".
func Count[N integer](n N, noun string) string { return fmt.Sprint(n, " ", singularOrPlural(n, noun)) }

// GroupedCount is like Count, with commas between the thousands, as in "1,200 batches".
func GroupedCount(n int64, noun string) string {
	return GroupDigits(n) + " " + singularOrPlural(n, noun)
}

// GroupDigits returns a number with commas between the thousands.
func GroupDigits(n int64) string {
	text := strconv.FormatInt(n, 10)
	for i := len(text) - 3; i > 0 && text[i-1] != '-'; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

// OneOrMany chooses the form of a verb, or of an irregular noun, for n things.
func OneOrMany[N integer](n N, one, many string) string {
	if n == 1 {
		return one
	}
	return many
}

// singularOrPlural returns the singular or the plural of a noun. It knows only the endings that ackproxy's messages
// have.
func singularOrPlural[N integer](n N, noun string) string {
	switch {
	case n == 1:
		return noun
	case strings.HasSuffix(noun, "ry"), strings.HasSuffix(noun, "xy"):
		return strings.TrimSuffix(noun, "y") + "ies"
	case strings.HasSuffix(noun, "ch"):
		return noun + "es"
	}
	return noun + "s"
}
