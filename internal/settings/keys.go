package settings

import (
	"encoding/json"
	"reflect"
	"strings"
)

// Key describes a setting, from the tags of its field.
type Key struct {
	Name    string // path; [] stands for an index in a list, NAME for a key in a mapping
	Default string
	Help    string
	Values  string // "a, b" or "1 to 5"; empty means any value
	List    bool   // a list of values
	Plain   bool   // an environment variable can hold it: a single value, or a list of single values
}

// Keys lists the settings of a struct, or of a pointer to one, in the order of the fields.
func Keys(in any) []Key { return collectKeys(reflect.Indirect(reflect.ValueOf(in)).Type(), "", true) }

func collectKeys(t reflect.Type, path string, plain bool) (all []Key) {
	for _, f := range yamlTaggedFields(reflect.New(t).Elem()) {
		k := Key{
			Name:    Join(path, f.name),
			Default: f.tag.Get("default"),
			Help:    f.tag.Get("help"),
			Values:  Bounds(f.tag),
			List:    f.value.Kind() == reflect.Slice,
		}

		elemType := f.value.Type()
		below := k.Name
		for ; elemType != reflect.TypeFor[json.RawMessage](); elemType = elemType.Elem() {
			if kind := elemType.Kind(); kind == reflect.Slice {
				below += "[]"
			} else if kind == reflect.Map {
				below += ".NAME"
			} else if kind != reflect.Pointer {
				break
			}
		}

		section := elemType.Kind() == reflect.Struct && len(yamlTaggedFields(reflect.New(elemType).Elem())) > 0
		isNested := section || f.value.Kind() == reflect.Map || elemType == reflect.TypeFor[json.RawMessage]()
		k.Plain = plain && !isNested

		if !section || k.Help != "" {
			all = append(all, k)
		}
		if section {
			all = append(all, collectKeys(elemType, below, plain && f.value.Kind() == reflect.Struct)...)
		}
	}

	return all
}

// Bounds returns the allowed values from the tag of a field.
func Bounds(tag reflect.StructTag) string {
	low := tag.Get("min")
	high := tag.Get("max")
	switch {
	case tag.Get("one") != "":
		return strings.ReplaceAll(tag.Get("one"), ",", ", ")
	case high != "":
		return low + " to " + high
	case low != "":
		return low + " or more"
	}
	return ""
}

// hintForUnknownKey returns the hint for an unknown key: the most similar key of the section, or a setting with this
// name in another section.
func (m *Mistakes) hintForUnknownKey(path, name string, names []string) string {
	best, minDistance := Closest(name, names)
	if minDistance <= max(2, len(name)/3) {
		return "the nearest known key is " + Join(path, best)
	}
	for _, k := range Keys(m.root) {
		if k.Plain && strings.HasSuffix("."+k.Name, "."+name) {
			return "the nearest known key is " + k.Name
		}
	}
	return "the nearest known key is " + Join(path, best) + ", the keys here are " + strings.Join(names, ", ")
}

// Closest returns the most similar candidate, and its distance from name.
func Closest(name string, candidates []string) (string, int) {
	best := ""
	minDistance := 1 << 30
	name = name[:min(len(name), 256)] // the cost grows with the length
	for _, c := range candidates {
		if d := editDistance(strings.ToLower(name), strings.ToLower(c)); d < minDistance {
			best = c
			minDistance = d
		}
	}
	return best, minDistance
}

// editDistance returns the number of single-character edits from a to b.
func editDistance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}

	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			cost := diagonal
			if a[i] != b[j] {
				cost++
			}
			diagonal = row[j+1]
			row[j+1] = min(cost, row[j]+1, row[j+1]+1)
		}
	}

	return row[len(b)]
}
