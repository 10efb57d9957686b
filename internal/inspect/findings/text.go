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

// maxListedNames is how many names a sentence lists.
const maxListedNames = 4

func topicName(name string) string { return english.Named("topic", name) }

func groupName(name string) string { return english.Named("group", name) }

func topicNames(names []string) string { return english.NamedList("topic", names, maxListedNames) }

func proxyNames(names []string) string { return english.NamedList("proxy", names, maxListedNames) }

func sortedKeys(set map[string]bool) []string { return slices.Sorted(maps.Keys(set)) }

// bareName returns the unquoted name of a record, a request or an error, or a name in a field.
// It is quoted only if it could pass for something else.
func bareName(text string) string {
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

// ackTypeName returns a type of acknowledgement as Kafka's clients write it, as in "Release".
func ackTypeName(name string) string { return english.Capitalize(bareName(name)) }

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

// joinFirstFew is like english.JoinWithAnd, but ends a long list with "and N others".
func joinFirstFew(phrases []string) string {
	const maxItems = 4
	if len(phrases) > maxItems {
		phrases = append(phrases[:maxItems-1:maxItems-1], english.GroupedCount(int64(len(phrases)-maxItems+1), "other"))
	}
	return english.JoinWithAnd(phrases)
}

// clientDisplayName names a client in a sentence. Without an id, it stands for all clients of the proxy.
func clientDisplayName(v *ledger.View, c ledger.ClientKey) string {
	switch {
	case c.ID == "":
		return "the consumer behind " + english.Named("proxy", c.Proxy)
	case v.LoneProxy:
		return english.Named("client", c.ID)
	}
	return english.Named("client", c.ID) + " on " + english.Quote(c.Proxy)
}

// clientNameWithProxy identifies a client in a field, whose value must not depend on the number of proxies.
func clientNameWithProxy(c ledger.ClientKey) string {
	if c.ID == "" {
		return bareName(c.Proxy)
	}
	return bareName(c.ID) + " on " + bareName(c.Proxy)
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
