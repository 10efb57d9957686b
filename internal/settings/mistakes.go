package settings

import (
	"errors"
	"fmt"
	"strings"

	"github.com/ackproxy/ackproxy/policy"
)

// Mistake is a validation error, with its position in the text.
type Mistake struct {
	Place
	policy.ConfigError

	IsStrict bool // see WarnStrictly
}

func newMistake(at Place, key, problem, hint string) *Mistake {
	return &Mistake{Place: at, ConfigError: policy.ConfigError{Key: key, Problem: problem, Hint: hint}}
}

// Mistakes collects the validation errors and warnings of one text.
type Mistakes struct {
	All      []*Mistake
	Warnings []*Mistake       // they do not make the settings unusable
	Places   map[string]Place // position of each key in the text
	root     any              // pointer to all settings, for hints
	optional bool             // a setting may lack its value
}

// Add adds an error. hint says what to write instead, and may be empty.
func (m *Mistakes) Add(key, problem, hint string) {
	m.addUnlessFull(newMistake(m.Places[key], key, problem, hint))
}

// Warn adds a warning.
func (m *Mistakes) Warn(key, problem, hint string) {
	m.Warnings = append(m.Warnings, newMistake(m.Places[key], key, problem, hint))
}

// WarnStrictly adds a warning that is an error for the commands that check or write settings. A proxy still starts, so
// that an upgrade or a restart cannot take away its rules.
func (m *Mistakes) WarnStrictly(key, problem, hint string) {
	warning := newMistake(m.Places[key], key, problem, hint)
	warning.IsStrict = true
	m.Warnings = append(m.Warnings, warning)
}

// RefuseStrictWarnings turns the warnings of WarnStrictly into errors.
func (m *Mistakes) RefuseStrictWarnings() {
	var mild []*Mistake
	for _, warning := range m.Warnings {
		if warning.IsStrict {
			m.addUnlessFull(warning)
		} else {
			mild = append(mild, warning)
		}
	}
	m.Warnings = mild
}

// MaxMistakes limits the errors that are reported for a text. Checks search the list, so it must stay short.
const MaxMistakes = 100

func (m *Mistakes) isFull() bool { return len(m.All) > MaxMistakes }

func (m *Mistakes) addUnlessFull(one *Mistake) {
	if len(m.All) == MaxMistakes {
		one = newMistake(one.Place, "",
			fmt.Sprintf("there are more than %d mistakes", MaxMistakes), "correct these first")
	}
	if !m.isFull() {
		m.All = append(m.All, one)
	}
}

// Has reports whether there is an error in a key, or in a key below it.
func (m *Mistakes) Has(key string) bool {
	for _, one := range m.All {
		rest, ok := strings.CutPrefix(one.Key, key)
		endsAtSeparator := rest == "" || rest[0] == '.' || rest[0] == '['
		if ok && (key == "" || endsAtSeparator) {
			return true
		}
	}
	return false
}

// Written reports whether the text has this key.
func (m *Mistakes) Written(key string) bool {
	_, ok := m.Places[key]
	return ok
}

// Err joins the errors, each as *policy.ConfigError. It returns nil if there are none.
func (m *Mistakes) Err() error {
	var all []error
	for _, one := range m.All {
		all = append(all, &one.ConfigError)
	}
	return errors.Join(all...)
}

// InvalidValuef returns the error for an invalid value.
func InvalidValuef(hint, format string, args ...any) error {
	return &policy.ConfigError{Problem: fmt.Sprintf(format, args...), Hint: hint}
}

// PrefixErrorKey prefixes the key of an error. It returns a *policy.ConfigError, or joined ones.
func PrefixErrorKey(key string, err error) error {
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		var all []error
		for _, one := range joined.Unwrap() {
			all = append(all, PrefixErrorKey(key, one))
		}
		return errors.Join(all...)
	}

	var one *policy.ConfigError
	if errors.As(err, &one) {
		return &policy.ConfigError{Key: Join(key, one.Key), Problem: one.Problem, Hint: one.Hint}
	}
	return &policy.ConfigError{Key: key, Problem: err.Error()}
}

// Join joins two parts of a path. Either may be empty.
func Join(key, name string) string {
	if key == "" || name == "" {
		return key + name
	}
	return key + "." + name
}

// Explain splits the error for a value into problem and hint.
func Explain(err error) (problem, hint string) {
	var one *policy.ConfigError
	if errors.As(err, &one) {
		return one.Problem, one.Hint
	}
	return err.Error(), ""
}
