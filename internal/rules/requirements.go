package rules

import (
	"reflect"
	"slices"

	"github.com/ackproxy/ackproxy/internal/util/release"
)

// Key is a key of a rule.
type Key struct {
	Name  string
	Path  string // as in do.pause
	Since release.Release
}

// Keys returns all keys that a rule can have.
func Keys() []Key { return collectYAMLKeys(reflect.TypeFor[Rule](), "") }

func collectYAMLKeys(section reflect.Type, prefix string) []Key {
	var keys, nested []Key
	for _, field := range reflect.VisibleFields(section) {
		name := field.Tag.Get("yaml")
		if name == "" {
			continue
		}

		keys = append(keys, Key{Name: name, Path: prefix + name, Since: release.Parse(field.Tag.Get("since"))})
		value := field.Type
		if value.Kind() == reflect.Pointer {
			value = value.Elem()
		}
		if value.Kind() == reflect.Struct {
			nested = append(nested, collectYAMLKeys(value, prefix+name+".")...)
		}
	}

	return append(keys, nested...)
}

// Requirement is a key or a value for which an earlier release refuses the whole rules file.
type Requirement struct {
	Text  string
	Since release.Release
}

// Requirements returns what a rule requires of a release, the newest first. written reports whether the rule has a key.
func (r *Rule) Requirements(written func(path string) bool) (all []Requirement) {
	if written("do.ease") && !r.Do.Pause {
		all = append(all, Requirement{Text: "ease without pause", Since: release.SlowStart})
	}
	if r.LimitsFetches() {
		all = append(all, Requirement{Text: "type: fetch", Since: release.FetchRules})
	}

	for _, key := range Keys() {
		if written(key.Path) && key.Since != release.Rules {
			all = append(all, Requirement{Text: key.Name, Since: key.Since})
		}
	}

	slices.SortStableFunc(all, func(a, b Requirement) int { return b.Since.Compare(a.Since) })
	return all
}
