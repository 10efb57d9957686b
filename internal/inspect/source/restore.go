package source

import (
	"bytes"
	"cmp"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/internal/auditformat/auditline"
	"github.com/ackproxy/ackproxy/policy/audit/event"
)

// untouched reports whether a text has the outline of one whole line as ackproxy writes it. It does not parse, because it runs for every line. A false negative costs only time.
func untouched(line []byte) bool {
	if !auditline.InOrder(line) || bytes.Count(line, []byte("{")) != bytes.Count(line, []byte("}")) || bytes.Contains(line[len(lineStart):], []byte(`v":1,`)) {
		return false
	}
	end := line[len(line)-3:]
	endsWithNumberField := end[1] == '}' && end[0] >= '0' && end[0] <= '9'
	if end[1] == ']' || endsWithNumberField { // how ackproxy's events usually end
		return true
	}
	return !bytes.Contains(line, []byte(`,"time":"`)) && !bytes.Contains(line, []byte(`,"stream":"`)) // a collector's fields
}

// restore writes a line again with the order of keys, the spacing and the times of ackproxy, and without the fields that
// a collector has added. It returns nil if the result is no event.
func restore(object []byte, members map[string]json.RawMessage) []byte {
	var line bytes.Buffer
	if json.Compact(&line, object) != nil || !auditline.InOrder(line.Bytes()) || !parses(line.Bytes()) {
		known := map[string]any{}
		for _, key := range eventShape.keys {
			var value any
			d := json.NewDecoder(bytes.NewReader(members[key]))
			d.UseNumber()
			if d.Decode(&value) == nil {
				known[key] = value
			}
		}
		line.Reset()
		eventShape.write(&line, known)
		if !parses(line.Bytes()) {
			return nil
		}
	}
	return line.Bytes()
}

// inUTC converts a time with a zone. Other text stays, and makes the line unreadable: its zone would be a guess.
func inUTC(text string) string {
	text = strings.Replace(text, " ", "T", 1)
	for _, zone := range []string{"-07:00", "-0700", "-07"} {
		if t, err := time.Parse("2006-01-02T15:04:05"+zone, text); err == nil {
			return t.UTC().Format("2006-01-02T15:04:05.000000Z")
		}
	}
	return text
}

func parses(line []byte) bool {
	_, err := event.Parse(line)
	return err == nil
}

// shape has the order of the keys in a part of a line. It is that of the fields in package event.
type shape struct {
	keys   []string
	below  map[string]shape
	isTime bool
}

var eventShape = shapeOf(reflect.TypeFor[event.Event]())

func shapeOf(t reflect.Type) (s shape) {
	switch {
	case t == reflect.TypeFor[time.Time]():
		s.isTime = true
	case t == reflect.TypeFor[event.Forwarded]():
		return shapeOf(reflect.TypeFor[event.Range]())
	case t.Kind() == reflect.Pointer, t.Kind() == reflect.Slice:
		return shapeOf(t.Elem())
	case t.Kind() == reflect.Struct:
		s.below = map[string]shape{}
		for _, f := range reflect.VisibleFields(t) {
			key, _, _ := strings.Cut(cmp.Or(f.Tag.Get("json"), strings.ToLower(f.Name)), ",")
			s.keys, s.below[key] = append(s.keys, key), shapeOf(f.Type)
		}
	}
	return s
}

// write writes a value. Keys that the shape lacks come last.
func (s shape) write(out *bytes.Buffer, value any) {
	comma := func(i int) { out.WriteString(","[:min(i, 1)]) }
	switch v := value.(type) {
	case map[string]any:
		keys := slices.SortedFunc(maps.Keys(v), func(a, b string) int {
			return cmp.Or(cmp.Compare(uint(slices.Index(s.keys, a)), uint(slices.Index(s.keys, b))), cmp.Compare(a, b))
		})
		out.WriteByte('{')
		for i, key := range keys {
			comma(i)
			shape{}.write(out, key)
			out.WriteByte(':')
			s.below[key].write(out, v[key])
		}
		out.WriteByte('}')
	case []any:
		out.WriteByte('[')
		for i, item := range v {
			comma(i)
			s.write(out, item)
		}
		out.WriteByte(']')
	case json.Number: // some stores know only floating-point numbers
		out.WriteString(strings.TrimSuffix(v.String(), ".0"))
	default:
		if text, ok := v.(string); ok && s.isTime {
			v = inUTC(text)
		}
		e := json.NewEncoder(out)
		e.SetEscapeHTML(false)
		_ = e.Encode(v) // it was decoded from JSON
		out.Truncate(out.Len() - len("\n"))
	}
}
