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

func childObject(o object, key string) object {
	child, _ := o[key].(object)
	return child
}

// ensureChild is like childObject, but creates a missing object.
func ensureChild(o object, key string) object {
	if childObject(o, key) == nil {
		o[key] = object{}
	}
	return childObject(o, key)
}

// stringField returns a single value as text, or "".
func stringField(o object, key string) string {
	switch v := o[key].(type) {
	case string:
		return v
	case bool, json.Number:
		return fmt.Sprint(v)
	}
	return ""
}

// objectList returns the objects of a list. The API server will refuse anything else in it.
func objectList(list any) (all []object) {
	items, _ := list.([]any)
	for _, item := range items {
		if o, ok := item.(object); ok {
			all = append(all, o)
		}
	}
	return all
}

// filterByName returns the objects of a list that have this name.
func filterByName(list any, name string) []object {
	return slices.DeleteFunc(objectList(list), func(o object) bool { return stringField(o, "name") != name })
}

// lastOrNil returns the last object, or nil. Of several variables with one name, the last one counts.
func lastOrNil(all []object) object {
	if len(all) == 0 {
		return nil
	}
	return all[len(all)-1]
}

func prependToList(o object, key string, items ...any) { insertInList(o, key, 0, items...) }

// insertInList adds items to the list o[key] at an index, or at the end of a shorter list.
func insertInList(o object, key string, index int, items ...any) {
	list, _ := o[key].([]any)
	index = min(index, len(list))
	o[key] = slices.Concat(list[:index], items, list[index:])
}

// upsertInList adds an item at the end of the list o[key], or replaces the one that has the same value in the field id.
func upsertInList(o object, key, idField string, item object) {
	list, _ := o[key].([]any)
	for i, old := range list {
		if old, _ := old.(object); equalJSON(old[idField], item[idField]) {
			list[i] = item
			return
		}
	}
	o[key] = append(list, item)
}

func deepCopy(v any) any {
	switch v := v.(type) {
	case object:
		out := make(object, len(v))
		for key, value := range v {
			out[key] = deepCopy(value)
		}
		return out
	case []any:
		out := make([]any, len(v))
		for i, item := range v {
			out[i] = deepCopy(item)
		}
		return out
	}

	return v
}

// equalJSON compares two values. 1.0 and 1 are the same number.
func equalJSON(a, b any) bool {
	switch a := a.(type) {
	case object:
		b, ok := b.(object)
		return ok && maps.EqualFunc(a, b, equalJSON)
	case []any:
		b, ok := b.([]any)
		return ok && slices.EqualFunc(a, b, equalJSON)
	case json.Number:
		b, ok := b.(json.Number)
		x, _ := a.Float64()
		y, _ := b.Float64()
		isSameFloat := x == y && strings.ContainsAny(string(a+b), ".eE")
		return ok && (a == b || isSameFloat)
	}

	return a == b
}

// removeFromList removes objects from the list o[key], and the list if it becomes empty.
func removeFromList(o object, key string, unwanted func(object) bool) {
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

// nameMatcher returns a function that reports whether an object has one of the names.
func nameMatcher(names ...string) func(object) bool {
	return func(o object) bool { return slices.Contains(names, stringField(o, "name")) }
}

// toJSON writes a value as Helm's toJson does.
func toJSON(value any) string {
	out, _ := json.Marshal(value) // it has only what JSON was read into
	return string(out)
}
