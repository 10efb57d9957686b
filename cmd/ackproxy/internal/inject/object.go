package inject

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// object is a mapping, as encoding/json reads it with UseNumber.
type object = map[string]any

func child(o object, key string) object {
	c, _ := o[key].(object)
	return c
}

// ensureChild is like childObject, but creates a missing object.
func ensure(o object, key string) object {
	if child(o, key) == nil {
		o[key] = object{}
	}
	return child(o, key)
}

// text returns a single value as text, or "".
func text(o object, key string) string {
	switch v := o[key].(type) {
	case string:
		return v
	case bool, json.Number:
		return fmt.Sprint(v)
	}
	return ""
}

// objects returns the objects of a list. The API server will refuse anything else in it.
func objects(list any) (all []object) {
	items, _ := list.([]any)
	for _, item := range items {
		if o, ok := item.(object); ok {
			all = append(all, o)
		}
	}
	return all
}

// named returns the objects of a list that have this name.
func named(list any, name string) []object {
	return slices.DeleteFunc(objects(list), func(o object) bool { return text(o, "name") != name })
}

// last returns the last object, or nil. Of several variables with one name, the last one counts.
func last(all []object) object {
	if len(all) == 0 {
		return nil
	}
	return all[len(all)-1]
}

func prepend(o object, key string, items ...any) {
	list, _ := o[key].([]any)
	o[key] = slices.Concat(items, list)
}

// put adds an item at the end of the list o[key], or replaces the one that has the same value in the field id.
func put(o object, key, id string, item object) {
	list, _ := o[key].([]any)
	for i, old := range list {
		if old, _ := old.(object); equal(old[id], item[id]) {
			list[i] = item
			return
		}
	}
	o[key] = append(list, item)
}

func clone(v any) any {
	switch v := v.(type) {
	case object:
		out := make(object, len(v))
		for key, value := range v {
			out[key] = clone(value)
		}
		return out
	case []any:
		out := make([]any, len(v))
		for i, item := range v {
			out[i] = clone(item)
		}
		return out
	}
	return v
}

// equal compares two values. 1.0 and 1 are the same number.
func equal(a, b any) bool {
	switch a := a.(type) {
	case object:
		b, ok := b.(object)
		return ok && maps.EqualFunc(a, b, equal)
	case []any:
		b, ok := b.([]any)
		return ok && slices.EqualFunc(a, b, equal)
	case json.Number:
		b, ok := b.(json.Number)
		x, _ := a.Float64()
		y, _ := b.Float64()
		isSameFloat := x == y && strings.ContainsAny(string(a+b), ".eE")
		return ok && (a == b || isSameFloat)
	}
	return a == b
}

// drop removes objects from the list o[key], and the list if it becomes empty.
func drop(o object, key string, unwanted func(object) bool) {
	list, _ := o[key].([]any)
	kept := slices.DeleteFunc(slices.Clone(list), func(item any) bool {
		one, ok := item.(object)
		return ok && unwanted(one)
	})
	switch len(kept) {
	case len(list):
	case 0:
		delete(o, key)
	default:
		o[key] = kept
	}
}

// hasName returns a function that reports whether an object has one of the names.
func hasName(names ...string) func(object) bool {
	return func(o object) bool { return slices.Contains(names, text(o, "name")) }
}

// toJSON writes a value as Helm's toJson does.
func toJSON(value any) string {
	out, _ := json.Marshal(value) // it has only what JSON was read into
	return string(out)
}
