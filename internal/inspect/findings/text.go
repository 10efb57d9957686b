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

// name returns a name that a client has chosen, for use in a sentence. It is quoted if it could pass for something
// else there.
func name(text string) string {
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

// visible returns a text from outside for use in a sentence. It is quoted if it has characters that cannot be printed.
func visible(text string) string {
	if !utf8.ValidString(text) || strings.ContainsFunc(text, func(r rune) bool { return !strconv.IsPrint(r) }) {
		return strconv.Quote(text)
	}
	return text
}

// Duration returns a length of time with the precision that a reader wants, as in "167 ms" and "19 min 41 s".
func Duration(d time.Duration) string {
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

func duration(d micros.Duration) string { return Duration(d.Std()) }

// percent returns a share, as in "25 %". Only nothing is 0 %, and only all is 100 %.
func percent(share float64) string {
	switch {
	case share > 0 && share < 0.001:
		return "<0.1 %"
	case share > 0 && share < 0.01, share > 0.99 && share < 1:
		return fmt.Sprintf("%.1f %%", min(share*100, 99.9))
	}
	return fmt.Sprintf("%.0f %%", share*100)
}

// list joins phrases, as in "a, b and c".
func list(phrases []string) string {
	if len(phrases) < 2 {
		return strings.Join(phrases, "")
	}
	last := len(phrases) - 1
	return strings.Join(phrases[:last], ", ") + " and " + phrases[last]
}

// joinFirstFew is like joinWithAnd, but ends a long list with "and N others".
func few(phrases []string) string {
	const most = 4
	if len(phrases) > most {
		phrases = append(phrases[:most-1:most-1], english.GroupedCount(int64(len(phrases)-most+1), "other"))
	}
	return list(phrases)
}

// titleOf names a client in a sentence.
func titleOf(v *ledger.View, c ledger.ClientKey) string {
	if v.LoneProxy && c.ID != "" {
		return name(c.ID)
	}
	return titleWithProxy(c)
}

// titleWithProxy identifies a client in a field, whose value must not depend on the number of proxies.
func titleWithProxy(c ledger.ClientKey) string {
	if c.ID == "" {
		return name(c.Proxy)
	}
	return name(c.ID) + " on " + name(c.Proxy)
}

// names returns the keys of a set for a sentence.
func names(set map[string]bool) []string { return quoted(slices.Sorted(maps.Keys(set))) }

// quoted returns names for a sentence.
func quoted(texts []string) (all []string) {
	for _, text := range texts {
		all = append(all, name(text))
	}
	return all
}

// tense returns the words for what goes on, or for what has ended.
func tense(s ledger.Span, present, past string) string {
	if s.Ongoing {
		return present
	}
	return past
}

// moment returns a time, with its date unless that is the one of now.
func moment(at, now time.Time) string {
	if at.Local().Format(time.DateOnly) == now.Local().Format(time.DateOnly) {
		return at.Local().Format(time.TimeOnly)
	}
	return at.Local().Format(time.DateTime)
}

// clock returns a time as the timeline shows it.
func clock(at micros.Time) string { return at.Std().Format(time.TimeOnly) }
