package redrive

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// enumFilterValues has the keys with a fixed set of values. In dead letters of other tools, they are empty.
var enumFilterValues = map[string][]string{
	"reason": {string(letter.ClientReject), string(letter.ReleaseAtLimit), string(letter.LockExpiredAtLimit),
		string(letter.ByPolicy)},
	"payload": {string(letter.Full), string(letter.Refetched), string(letter.Unavailable), string(letter.Omitted)},
}

// checkSatisfiable returns an error if no dead letter can match. A run with such a filter would look like a success.
func (f Filter) checkSatisfiable() error {
	for _, t := range f.terms {
		if err := t.checkValuesPossible(); err != nil {
			return fmt.Errorf("filter %q: %w", t.text, err)
		}
		for _, other := range f.terms {
			if t.contradicts(other) {
				return fmt.Errorf("no dead letter can match both %q and %q (to choose several values, write %s.in=A,B)",
					t.text, other.text, t.key)
			}
		}
	}

	return f.checkAgeRangeNotEmpty()
}

// checkValuesPossible refuses values that the key never has.
func (t filterTerm) checkValuesPossible() error {
	known := enumFilterValues[t.key]
	for _, value := range t.values {
		if known != nil && value != "" && !slices.ContainsFunc(known, func(one string) bool {
			return matchesGlob(value, one)
		}) {
			return fmt.Errorf("there is no %s %q (write one of %s; the application's own text is in message)",
				t.key, value, strings.Join(known, ", "))
		}
		n, _ := strconv.ParseInt(value, 10, 64)
		unknownPlace := n == -1 && t.key != "hops"
		if numberFilterFields[t.key] != nil && n < 0 && !unknownPlace {
			return errors.New("the number must not be negative")
		}
	}

	return nil
}

// contradicts reports whether two terms are sure to have no value in common.
func (t filterTerm) contradicts(other filterTerm) bool {
	if t.key != other.key || t.key == "older" || t.key == "newer" {
		return false
	}
	if t.negated {
		return false
	}
	if other.negated {
		return !slices.ContainsFunc(t.values, func(value string) bool { return !slices.Contains(other.values, value) })
	}
	// A record can have several headers with one name, and a path can lead into an array.
	if strings.HasPrefix(t.key, headerPrefix) || strings.HasPrefix(t.key, valueKey+".") {
		return false
	}

	for _, a := range t.values {
		if slices.ContainsFunc(other.values, func(b string) bool { return filterValuesMayOverlap(t.key, a, b) }) {
			return false
		}
	}
	return true
}

const patternCharacters = `*?[]\`

// filterValuesMayOverlap reports whether a dead letter may match two values of a key. Of two patterns, it compares only
// the ends.
func filterValuesMayOverlap(key, a, b string) bool {
	switch {
	case key == "template":
		return a == b
	case numberFilterFields[key] != nil:
		x, _ := strconv.ParseInt(a, 10, 64) // parseValueMatcher has checked both
		y, _ := strconv.ParseInt(b, 10, 64)
		return x == y
	case a == b || matchesGlob(a, b) || matchesGlob(b, a):
		return true
	case isLiteralPattern(a) || isLiteralPattern(b):
		return false
	}

	prefixA, suffixA := literalPrefixAndSuffix(a)
	prefixB, suffixB := literalPrefixAndSuffix(b)
	samePrefix := strings.HasPrefix(prefixA, prefixB) || strings.HasPrefix(prefixB, prefixA)
	sameSuffix := strings.HasSuffix(suffixA, suffixB) || strings.HasSuffix(suffixB, suffixA)
	return samePrefix && sameSuffix
}

func isLiteralPattern(value string) bool {
	_, err := path.Match(value, "")
	return err != nil || !strings.ContainsAny(value, patternCharacters)
}

func literalPrefixAndSuffix(pattern string) (prefix, suffix string) {
	return pattern[:strings.IndexAny(pattern, patternCharacters)],
		pattern[strings.LastIndexAny(pattern, patternCharacters)+1:]
}

// checkAgeRangeNotEmpty refuses an empty range of ages.
func (f Filter) checkAgeRangeNotEmpty() error {
	now := time.Now()
	cutoff := func(t filterTerm) time.Time {
		limit, _ := parseAgeLimit(t.values[0]) // parseValueMatcher has checked it
		return limit.cutoff(now)
	}

	for _, older := range f.terms {
		for _, newer := range f.terms {
			if older.key == "older" && newer.key == "newer" && !cutoff(newer).Before(cutoff(older)) {
				return fmt.Errorf("no dead letter can be older than %s and newer than %s "+
					"(give newer the longer time, or the earlier date)", older.values[0], newer.values[0])
			}
		}
	}
	return nil
}
