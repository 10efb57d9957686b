package audit

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ackproxy/ackproxy/internal/wiring"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/audit/event"
	"github.com/ackproxy/ackproxy/policy/audit/internal/tally"
)

const indexTemplate = "../../deploy/opensearch/index-template.json"

// everyType returns a whole log with audit events of every type and of many shapes, in both formats. It claims standard
// output.
func everyType(t *testing.T) (originals, envelopes []string) {
	t.Helper()
	var original, stdout buffer
	a := start(t, Config{
		Sinks: []Sink{{Type: Writer, W: &original}, {Type: Stdout, W: &stdout}}, Wiring: wiring.Audit{Envelope: true},
		Requests: true, DeliveryLimit: 5, Digest: Digest{Every: time.Hour},
	})

	a.Counted(fetchCount("2026-01-15", 29, true)) // an index must not take the first group for a date
	heartbeat := share(t)
	heartbeat.Kind = policy.GroupRequest

	for _, o := range append(goldenOutcomes(t), flood(t, 100, 100), heartbeat) {
		a.Observe(o)
	}

	a.Control(event.KindRules,
		Field{"rules", []map[string]any{{"match": "text"}, {"match": map[string]int{"partition": 1}}}})
	v := variety{rand.New(rand.NewPCG(1, 1)), t}
	for range 150 {
		v.tell(a)
	}

	stop(t, a)
	for typ := range tally.NumTypes {
		if !strings.Contains(original.String(), fmt.Sprintf(`%s"type":%q`, event.Prefix, typ)) {
			t.Fatalf("want an event of the type %s: add one to everyType", typ)
		}
	}
	return original.lines(), stdout.lines()
}

// releasedEvents returns what the programs of all releases have logged. It has the control events of a whole proxy.
func releasedEvents(t *testing.T) []string {
	t.Helper()
	files, _ := filepath.Glob("../../e2e/compat/testdata/*/audit.jsonl")
	if len(files) == 0 {
		t.Fatal("no audit logs of releases")
	}
	return fileLines(t, files...)
}

// jsonTypes returns the types of each field, by its path. As in an index, a list has the type of its elements, and null
// has none.
func jsonTypes(t *testing.T, lines []string) map[string][]string {
	t.Helper()
	types := map[string][]string{}
	var visit func(path string, value any)
	visit = func(path string, value any) {
		switch value := value.(type) {
		case nil:
			return
		case []any:
			for _, element := range value {
				visit(path, element)
			}
			return
		case map[string]any:
			for key, member := range value {
				visit(strings.TrimPrefix(path+"."+key, "."), member)
			}
		}

		typ := reflect.TypeOf(value).Kind().String()
		if path != "" && !slices.Contains(types[path], typ) {
			types[path] = append(types[path], typ)
		}
	}

	for _, line := range lines {
		var document any
		if err := json.Unmarshal([]byte(line), &document); err != nil {
			t.Fatalf("cannot parse the line: %v\n%s", err, line)
		}
		visit("", document)
	}
	return types
}

// mapping is the part of an index template that describes one field.
type mapping struct {
	Type             string
	Enabled, Dynamic *bool
	Properties       map[string]mapping
}

// typeOf returns the type of a field: "ignored" if the index does not parse it, and "" if its first value decides.
func (m mapping) typeOf(path string) string {
	if m.Enabled != nil && !*m.Enabled {
		return "ignored"
	}
	if path == "" {
		return m.Type
	}

	for name, property := range m.Properties {
		if path == name || strings.HasPrefix(path, name+".") {
			return property.typeOf(strings.TrimPrefix(path[len(name):], "."))
		}
	}

	if m.Dynamic != nil && !*m.Dynamic {
		return "ignored"
	}
	return ""
}

// parsedFields calls visit for each field with a parser of its own. Those accept several JSON types, which samples may
// not show.
func parsedFields(path string, typ reflect.Type, visit func(path string, typ reflect.Type)) {
	switch kind := typ.Kind(); {
	case typ == reflect.TypeFor[time.Time]():
	case kind == reflect.Interface || reflect.PointerTo(typ).Implements(reflect.TypeFor[json.Unmarshaler]()):
		visit(path[1:], typ)
	case kind == reflect.Pointer || kind == reflect.Slice || kind == reflect.Map:
		parsedFields(path, typ.Elem(), visit)
	case kind == reflect.Struct:
		for _, field := range reflect.VisibleFields(typ) {
			key, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			parsedFields(path+"."+cmp.Or(key, strings.ToLower(field.Name)), field.Type, visit)
		}
	}
}

func TestIndexTemplateCoversFieldsWithTwoTypes(t *testing.T) {
	text, err := os.ReadFile(indexTemplate)
	if err != nil {
		t.Fatal(err)
	}

	var file struct{ Template struct{ Mappings mapping } }
	if err := json.Unmarshal(text, &file); err != nil {
		t.Fatal(err)
	}

	mappings := file.Template.Mappings

	offsets := map[string]bool{} // the type long takes both of their forms
	parsedFields("", reflect.TypeFor[event.Event](), func(path string, typ reflect.Type) {
		offsets[path] = typ == reflect.TypeFor[event.Offset]() && mappings.typeOf(path) == "long"
		if !offsets[path] && mappings.typeOf(path) != "ignored" {
			t.Errorf("%s is a %s, which has several JSON types: map it in %s", path, typ, indexTemplate)
		}
	})

	originals, _ := everyType(t)
	for path, types := range jsonTypes(t,
		slices.Concat(originals, releasedEvents(t), fileLines(t, "testdata/edits.jsonl"))) {
		if len(types) > 1 && !offsets[path] && mappings.typeOf(path) != "ignored" {
			t.Errorf("%s has the types %v: give it one, or map it in %s", path, types, indexTemplate)
		}
	}
}
