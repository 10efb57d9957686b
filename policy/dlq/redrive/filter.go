package redrive

import (
	"encoding/csv"
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// Filter selects dead letters. The zero value selects all.
type Filter struct {
	terms  []filterTerm
	values *valueReader // nil in the zero value, and in the parts of a split filter
}

// filterTerm is one condition, key=value.
type filterTerm struct {
	text    string
	key     string
	values  []string // a dead letter must match one of them
	match   matcher
	negated bool // written with !=
	older   bool // a dead letter that does not match now will match later
}

// textFilterFields has the keys whose values are patterns.
var textFilterFields = map[string]func(*letter.Info) string{
	"topic":  func(i *letter.Info) string { return i.Topic },
	"group":  func(i *letter.Info) string { return i.Group },
	"reason": func(i *letter.Info) string { return string(i.Reason) },
	"message": func(i *letter.Info) string {
		return i.Message
	},
	"member": func(i *letter.Info) string { return i.Member },
	"client-id": func(i *letter.Info) string {
		return i.ClientID
	},
	"principal": func(i *letter.Info) string { return i.Principal },
	"payload": func(i *letter.Info) string {
		return string(i.Payload)
	},
	"id":  func(i *letter.Info) string { return i.ID },
	"key": func(i *letter.Info) string { return i.Key },
}

// numberFilterFields has the keys whose values are numbers.
var numberFilterFields = map[string]func(*letter.Info) int64{
	"partition": func(i *letter.Info) int64 { return int64(i.Partition) },
	"offset": func(i *letter.Info) int64 {
		return i.Offset
	},
	"hops": func(i *letter.Info) int64 { return int64(i.Hops) },
}

// Keys returns the keys that a filter can use.
func Keys() []string {
	keys := []string{"older", "newer", "template", "state", headerPrefix + "NAME", valueKey, valueKey + ".PATH"}
	for k := range textFilterFields {
		keys = append(keys, k)
	}
	for k := range numberFilterFields {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	return keys
}

// ParseFilter reads conditions of the form key=value. A dead letter must meet all of them. Text values are patterns
// with *, ? and [a-z], and must match the whole text. template takes a Row.Template, and state a Letter.State. older and
// newer take a duration such as 90m or a time such as 2026-01-15T09:30, and compare when the record was dead-lettered.
// key.in=a,b takes several values, as a line of CSV, of which one must match. header.NAME matches the value of any
// header with that name. value matches the decoded value, and value.PATH one of its fields: see SetDecoder.
// key!=value selects what key=value does not select. Conditions that no dead letter can meet are
// an error. All errors are joined.
func ParseFilter(conditions []string) (Filter, error) {
	f := Filter{values: newValueReader()}
	var errs []error
	for _, text := range conditions {
		t, err := parseTerm(text, f.values)
		if err != nil {
			errs = append(errs, fmt.Errorf("filter %q: %w", text, err))
		}
		f.terms = append(f.terms, t)
	}

	if errs != nil {
		return f, errors.Join(errs...)
	}
	f.joinPlaceTerms()
	f.putValueTermsLast()
	return f, f.checkSatisfiable()
}

// matcher reports whether a dead letter meets a condition.
type matcher = func(*deadLetter, time.Time) bool

// headerPrefix begins the key of a condition on a header.
const headerPrefix = "header."

func parseTerm(text string, values *valueReader) (filterTerm, error) {
	key, value, ok := strings.Cut(text, "=")
	if !ok {
		return filterTerm{}, errors.New("not of the form key=value")
	}

	key, negated := strings.CutSuffix(key, "!")
	key, isList := strings.CutSuffix(key, ".in")
	t := filterTerm{text: text, key: key, values: []string{value}, negated: negated}
	if key == "older" {
		limit, _ := parseAgeLimit(value) // parseValueMatcher reports the error
		t.older = limit.at.IsZero()      // no dead letter ever grows older than a fixed time
	}
	if negated && (key == "older" || key == "newer") {
		return t, errors.New("an age cannot be negated (older= and newer= are opposites)")
	}

	if isList {
		if key == "older" || key == "newer" {
			return t, fmt.Errorf("%s takes one age or time (write %[1]s=12h)", key)
		}

		reader := csv.NewReader(strings.NewReader(value))
		reader.TrimLeadingSpace = true
		reader.FieldsPerRecord = -1

		lines, err := reader.ReadAll()
		t.values = slices.Concat(lines...)
		// a stray comma would select all that lack the field
		if err != nil || len(t.values) == 0 || slices.Contains(t.values, "") {
			return t, fmt.Errorf(
				`not a list of values, or one is empty (write %s.in=a,b or, as in CSV, %[1]s.in="a,1","b ""2""")`, key)
		}
	}

	if isValueKey(key) {
		var err error
		t.match, err = values.newMatcher(t)
		return t, err
	}

	var alternatives []matcher
	for _, value := range t.values {
		match, err := parseValueMatcher(key, value)
		if err != nil {
			return t, err
		}
		alternatives = append(alternatives, match)
	}

	needsPayload := t.needsPayload()
	t.match = func(dead *deadLetter, now time.Time) bool {
		if negated && needsPayload && dead.lacksField(key) { // an unknown key or header may be the excluded one
			return false
		}
		return negated != slices.ContainsFunc(alternatives, func(match matcher) bool { return match(dead, now) })
	}
	return t, nil
}

// needsPayload reports whether the term is about the record's key, its value or one of the record's own headers.
func (t filterTerm) needsPayload() bool {
	name, isHeader := strings.CutPrefix(t.key, headerPrefix)
	return t.key == "key" || isValueKey(t.key) || (isHeader && len(letter.Original([]policy.RecordHeader{{Key: name}})) == 1)
}

// lacksField reports whether the dead letter has no copy of the record's key and value, or of the record's own headers.
func (dead *deadLetter) lacksField(filterKey string) bool {
	lacksHeaders := strings.HasPrefix(filterKey, headerPrefix) && dead.payloadRank == 1 && dead.isFromBroker()
	return dead.payloadRank == 0 || lacksHeaders
}

// splitByPayload separates the terms that can be checked only when the record has been read from its source topic.
func (f Filter) splitByPayload() (onReference, onPayload Filter) {
	for _, t := range f.terms {
		if t.needsPayload() {
			onPayload.terms = append(onPayload.terms, t)
		} else {
			onReference.terms = append(onReference.terms, t)
		}
	}
	return onReference, onPayload
}

func parseValueMatcher(key, value string) (matcher, error) {
	if name, isHeader := strings.CutPrefix(key, headerPrefix); isHeader && name != "" {
		matchesHeader := func(h policy.RecordHeader) bool {
			return h.Key == name && (value == string(h.Value) || matchesGlob(value, string(h.Value)))
		}
		return func(dead *deadLetter, _ time.Time) bool { return slices.ContainsFunc(dead.headers, matchesHeader) }, nil
	}
	if key == "state" {
		if !slices.Contains(states, value) {
			return nil, fmt.Errorf("there is no state %q (write one of %s)", value, strings.Join(states, ", "))
		}
		return func(dead *deadLetter, _ time.Time) bool { return dead.state() == value }, nil
	}
	if key == "template" {
		return func(dead *deadLetter, _ time.Time) bool { return messageTemplate(dead.Message) == value }, nil
	}

	if field := textFilterFields[key]; field != nil {
		if _, err := path.Match(value, ""); err != nil && key != "key" { // keys often have brackets and backslashes
			return nil, fmt.Errorf("%q is not a pattern", value)
		}
		return func(dead *deadLetter, _ time.Time) bool {
			return value == field(&dead.Info) || matchesGlob(value, field(&dead.Info))
		}, nil
	}

	if field := numberFilterFields[key]; field != nil {
		n, err := strconv.ParseInt(value, 10, 64)
		if err != nil {
			return nil, fmt.Errorf("%q is not a number", value)
		}
		return func(dead *deadLetter, _ time.Time) bool { return field(&dead.Info) == n }, nil
	}
	if key != "older" && key != "newer" {
		return nil, fmt.Errorf("there is no key %q (write one of %s)", key, strings.Join(Keys(), ", "))
	}

	limit, err := parseAgeLimit(value)
	if err != nil {
		return nil, err
	}

	return func(dead *deadLetter, now time.Time) bool {
		return !dead.Time.IsZero() && limit.isOlder(dead.Time, now) == (key == "older")
	}, nil
}

// matchesGlob reports whether a pattern matches a text. It replaces slashes, which appear in ids, principals and
// groups, because path.Match treats them as separators.
func matchesGlob(pattern, text string) bool {
	inner, hasPrefix := strings.CutPrefix(pattern, "*")
	inner, hasSuffix := strings.CutSuffix(inner, "*")
	if hasPrefix && hasSuffix && !strings.ContainsAny(inner, patternCharacters) { // far faster for a long value
		return strings.Contains(text, inner)
	}

	const other = "\x00"
	ok, err := path.Match(strings.ReplaceAll(pattern, "/", other), strings.ReplaceAll(text, "/", other))
	return err == nil && ok
}

// Match reports whether the filter selects a dead letter. Conditions on headers see no header, because info has none.
func (f Filter) Match(info *letter.Info, now time.Time) bool {
	return f.matchesDeadLetter(&deadLetter{Info: *info, payloadRank: rankComplete}, now)
}

func (f Filter) matchesDeadLetter(dead *deadLetter, now time.Time) bool {
	for _, t := range f.terms {
		if !t.match(dead, now) {
			return false
		}
	}
	return !dead.isExcluded
}

// Young reports whether the only reason for not selecting a dead letter is that it is not old enough yet.
func (f Filter) Young(info *letter.Info, now time.Time) (young bool) {
	return f.willMatchWhenOlder(&deadLetter{Info: *info, payloadRank: rankComplete}, now)
}

func (f Filter) willMatchWhenOlder(dead *deadLetter, now time.Time) (young bool) {
	if !slices.ContainsFunc(f.terms, func(t filterTerm) bool { return t.older }) {
		return false
	}

	for _, t := range f.terms {
		if t.match(dead, now) {
			continue
		}
		if !t.older || dead.Time.IsZero() {
			return false
		}
		young = true
	}
	return young
}

// String returns the conditions in a fixed order, so that equal filters have equal texts. It is empty for a filter that
// selects everything.
func (f Filter) String() string {
	var all []string
	for _, t := range f.terms {
		all = append(all, t.text)
	}
	slices.Sort(all)
	return strings.Join(slices.Compact(all), " ")
}
