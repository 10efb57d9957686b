package settings

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
)

// Variables returns the value of an environment variable, or "" if it is not set.
type Variables func(name string) string

// ExpandJSON replaces variables in settings that are kept as JSON, for a later Read into the type of the struct like.
func ExpandJSON(in json.RawMessage, like any, vars Variables) (json.RawMessage, *Mistakes) {
	m := &Mistakes{Places: map[string]Place{}}
	if n, err := parseDocument(in); err == nil && n.kind == kindMapping { // Read reports everything else
		m.expandVariables(n, reflect.TypeOf(like), "", "", vars)

		warnings := m.Warnings // the text's own were given when it became JSON
		m.decodeAsRawJSON(n, reflect.ValueOf(&in).Elem(), "")
		m.Warnings = warnings
	}
	return in, m
}

// expandVariables replaces variables below n, which will be read into type t. expandTag is the field's tag "expand".
func (m *Mistakes) expandVariables(n *node, t reflect.Type, expandTag, key string, vars Variables) {
	switch kind := t.Kind(); {
	case kind == reflect.Slice && n.kind == kindList:
		for i, item := range n.items {
			m.expandVariables(item, t.Elem(), expandTag, fmt.Sprintf("%s[%d]", key, i), vars)
		}
	case kind == reflect.Slice, kind == reflect.Pointer:
		m.expandVariables(n, t.Elem(), expandTag, key, vars)
	case kind == reflect.Map:
		for _, p := range n.pairs {
			m.expandVariables(p.value, t.Elem(), expandTag, Join(key, p.name), vars)
		}
	case kind == reflect.Struct && n.kind == kindMapping:
		for _, f := range yamlTaggedFields(reflect.New(t).Elem()) {
			for _, p := range n.pairs {
				if p.name == f.name {
					m.expandVariables(p.value, f.value.Type(), cmp.Or(f.tag.Get("expand"), f.tag.Get("brokers")),
						Join(key, p.name), vars)
				}
			}
		}
	case n.kind != kindText || !strings.Contains(n.text, "${"):
	case expandTag == "path" && existingUnexpandedDirectory(n.text) != "":
		m.Warnings = append(m.Warnings, newMistake(n.Place, key,
			"a directory with the literal name "+existingUnexpandedDirectory(n.text)+" exists, and stays in use",
			"to use the variable, stop ackproxy and move the directory"))
	case expandTag != "" || t == reflect.TypeFor[HostPort]():
		n.substituteVariables(vars)
	}
}

// existingUnexpandedDirectory returns the path or its parent, if that is a directory with ${ in its name. Releases that
// replaced no variables created such directories, and they can hold the only copy of a dead letter.
func existingUnexpandedDirectory(path string) string {
	path = strings.TrimPrefix(path, "file:") // the short form of an audit sink
	for _, dir := range []string{path, filepath.Dir(path)} {
		if info, err := os.Stat(dir); err == nil && info.IsDir() && strings.Contains(dir, "${") {
			return dir
		}
	}
	return ""
}

var (
	reference      = regexp.MustCompile(`\$\$\{|\$\{[^}]*\}?`)
	validReference = regexp.MustCompile(`^\$\{([A-Za-z_][A-Za-z0-9_]*)\}$`)
)

// substituteVariables replaces the variables in a text. An empty one is refused, because ${DIR}/state would become
// /state.
func (n *node) substituteVariables(vars Variables) {
	n.text = reference.ReplaceAllStringFunc(n.text, func(written string) string {
		switch name := validReference.FindStringSubmatch(written); {
		case written == "$${":
			return "${"
		case n.problem != "":
		case name == nil:
			n.problem = fmt.Sprintf("%q is not a variable", written)
			n.hint = "write ${NAME}, or $${ for the text ${"
		case vars(name[1]) == "":
			n.problem = "the variable " + name[1] + " is not set, or empty"
			n.hint = "set it, or write $${ for the text ${"
		default:
			return vars(name[1])
		}

		return written
	})
	n.value = n.text
}
