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

// KeysAfter returns the keys of a rule that came after a release, the newest first. A proxy that lacks one of them
// refuses the whole rules file. written reports whether the rule has a key.
func KeysAfter(known release.Release, written func(path string) bool) []Key {
	keys := slices.DeleteFunc(Keys(), func(key Key) bool { return known.Has(key.Since) || !written(key.Path) })
	slices.SortStableFunc(keys, func(a, b Key) int { return b.Since.Compare(a.Since) })
	return keys
}
