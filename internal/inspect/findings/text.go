package findings

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/ackproxy/ackproxy/internal/inspect/ledger"
	"github.com/ackproxy/ackproxy/internal/util/english"
	"github.com/ackproxy/ackproxy/internal/util/micros"
)

// displayName returns a name that a client has chosen, for use in a sentence. It is quoted if it could pass for
// something else there.
func displayName(text string) string {
	const longest = 300 // Kafka's own names have 249 characters at most
	if len(text) > longest {
		text = strings.ToValidUTF8(text[:longest], "") + "..."
	}
	odd := func(r rune) bool { return r == ' ' || r == '"' || !strconv.IsPrint(r) }
	if text == "" || !utf8.ValidString(text) || strings.ContainsFunc(text, odd) {
		return strconv.Quote(text)
	}
	return text
}

// quoteIfUnprintable returns a text from outside for use in a sentence. It is quoted if it has characters that cannot
// be printed.
func quoteIfUnprintable(text string) string {
	if !utf8.ValidString(text) || strings.ContainsFunc(text, func(r rune) bool { return !strconv.IsPrint(r) }) {
		return strconv.Quote(text)
	}
	return text
}

// FormatDuration returns a length of time with the precision that a reader wants, as in "167 ms" and "19 min 41 s".
func FormatDuration(d time.Duration) string {
	twoUnits := func(large int64, largeUnit string, small int64, smallUnit string) string {
		if small == 0 {
			return fmt.Sprintf("%d %s", large, largeUnit)
		}
		return fmt.Sprintf("%d %s %d %s", large, largeUnit, small, smallUnit)
	}

	switch seconds := int64(d.Round(time.Second) / time.Second); {
	case d < time.Millisecond:
		return "<1 ms"
	case d.Round(time.Millisecond) < time.Second:
		return fmt.Sprintf("%d ms", d.Round(time.Millisecond).Milliseconds())
	case seconds < 100:
		return strconv.FormatFloat(math.Round(d.Seconds()*10)/10, 'f', -1, 64) + " s"
	case seconds < 3600:
		return twoUnits(seconds/60, "min", seconds%60, "s")
	default:
		return twoUnits(seconds/3600, "h", seconds/60%60, "min")
	}
}

func formatMicros(d micros.Duration) string { return FormatDuration(d.Std()) }

// formatPercent returns a share, as in "25 %". Only nothing is 0 %, and only all is 100 %.
func formatPercent(share float64) string {
	switch {
	case share > 0 && share < 0.001:
		return "<0.1 %"
	case share > 0 && share < 0.01, share > 0.99 && share < 1:
		return fmt.Sprintf("%.1f %%", min(share*100, 99.9))
	}
	return fmt.Sprintf("%.0f %%", share*100)
}

// joinWithAnd joins phrases, as in "a, b and c".
func joinWithAnd(phrases []string) string {
	if len(phrases) < 2 {
		return strings.Join(phrases, "")
	}
	last := len(phrases) - 1
	return strings.Join(phrases[:last], ", ") + " and " + phrases[last]
}

// joinFirstFew is like joinWithAnd, but ends a long list with "and N others".
func joinFirstFew(phrases []string) string {
	const maxItems = 4
	if len(phrases) > maxItems {
		phrases = append(phrases[:maxItems-1:maxItems-1], english.GroupedCount(int64(len(phrases)-maxItems+1), "other"))
	}
	return joinWithAnd(phrases)
}

// clientDisplayName names a client in a sentence.
func clientDisplayName(v *ledger.View, c ledger.ClientKey) string {
	if v.LoneProxy && c.ID != "" {
		return displayName(c.ID)
	}
	return clientNameWithProxy(c)
}

// clientNameWithProxy identifies a client in a field, whose value must not depend on the number of proxies.
func clientNameWithProxy(c ledger.ClientKey) string {
	if c.ID == "" {
		return displayName(c.Proxy)
	}
	return displayName(c.ID) + " on " + displayName(c.Proxy)
}

// sortedDisplayNames returns the keys of a set for a sentence.
func sortedDisplayNames(set map[string]bool) []string {
	return displayNames(slices.Sorted(maps.Keys(set)))
}

// displayNames returns names for a sentence.
func displayNames(texts []string) (all []string) {
	for _, text := range texts {
		all = append(all, displayName(text))
	}
	return all
}

// presentOrPast returns the words for what goes on, or for what has ended.
func presentOrPast(s ledger.Span, present, past string) string {
	if s.Ongoing {
		return present
	}
	return past
}

// formatTimeOmittingToday returns a time, with its date unless that is the one of now.
func formatTimeOmittingToday(at, now time.Time) string {
	if at.Local().Format(time.DateOnly) == now.Local().Format(time.DateOnly) {
		return at.Local().Format(time.TimeOnly)
	}
	return at.Local().Format(time.DateTime)
}

// formatTimeOfDay returns a time as the timeline shows it.
func formatTimeOfDay(at micros.Time) string { return at.Std().Format(time.TimeOnly) }

// joinSentences leaves out the empty ones.
func joinSentences(sentences ...string) string {
	return strings.Join(slices.DeleteFunc(slices.Clone(sentences), func(s string) bool { return s == "" }), " ")
}
