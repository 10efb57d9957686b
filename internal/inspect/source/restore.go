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

// looksLikeOriginalEvent reports whether a text has the outline of one whole line as ackproxy writes it. It does not
// parse, because it runs for every line. A false negative costs only time.
func looksLikeOriginalEvent(line []byte) bool {
	if !auditline.HasCanonicalPrefix(line) || bytes.Count(line, []byte("{")) != bytes.Count(line, []byte("}")) ||
		bytes.Contains(line[len(lineStart):], []byte(`v":1,`)) {
		return false
	}
	end := line[len(line)-3:]
	endsWithNumberField := end[1] == '}' && end[0] >= '0' && end[0] <= '9'
	if end[1] == ']' || endsWithNumberField { // how ackproxy's events usually end
		return true
	}
	// a collector's fields
	return !bytes.Contains(line, []byte(`,"time":"`)) && !bytes.Contains(line, []byte(`,"stream":"`))
}

// restoreCanonicalEvent writes a line again with the order of keys, the spacing and the times of ackproxy, and without
// the fields that a collector has added. It returns nil if the result is no event.
func restoreCanonicalEvent(object []byte, fields map[string]json.RawMessage) []byte {
	var line bytes.Buffer
	if json.Compact(&line, object) != nil || !auditline.HasCanonicalPrefix(line.Bytes()) ||
		!isValidEvent(line.Bytes()) {
		known := map[string]any{}
		for _, key := range eventShape.keys {
			var value any
			d := json.NewDecoder(bytes.NewReader(fields[key]))
			d.UseNumber()
			if d.Decode(&value) == nil {
				known[key] = value
			}
		}

		line.Reset()
		eventShape.writeOrderedJSON(&line, known)
		if !isValidEvent(line.Bytes()) {
			return nil
		}
	}

	return line.Bytes()
}

// timestampToUTC converts a time with a zone. Other text stays, and makes the line unreadable: its zone would be a
// guess.
func timestampToUTC(text string) string {
	text = strings.Replace(text, " ", "T", 1)
	for _, zone := range []string{"-07:00", "-0700", "-07"} {
		if t, err := time.Parse("2006-01-02T15:04:05"+zone, text); err == nil {
			return t.UTC().Format("2006-01-02T15:04:05.000000Z")
		}
	}
	return text
}

func isValidEvent(line []byte) bool {
	_, err := event.Parse(line)
	return err == nil
}

// jsonShape has the order of the keys in a part of a line. It is the order of the fields in package event.
type jsonShape struct {
	keys     []string
	children map[string]jsonShape
	isTime   bool
}

var eventShape = jsonShapeForType(reflect.TypeFor[event.Event]())

func jsonShapeForType(t reflect.Type) (s jsonShape) {
	switch {
	case t == reflect.TypeFor[time.Time]():
		s.isTime = true
	case t == reflect.TypeFor[event.Forwarded]():
		return jsonShapeForType(reflect.TypeFor[event.Range]())
	case t.Kind() == reflect.Pointer, t.Kind() == reflect.Slice:
		return jsonShapeForType(t.Elem())
	case t.Kind() == reflect.Struct:
		s.children = map[string]jsonShape{}
		for _, f := range reflect.VisibleFields(t) {
			key, _, _ := strings.Cut(cmp.Or(f.Tag.Get("json"), strings.ToLower(f.Name)), ",")
			s.keys, s.children[key] = append(s.keys, key), jsonShapeForType(f.Type)
		}
	}

	return s
}

// writeOrderedJSON writes a value. Keys that the shape lacks come last.
func (s jsonShape) writeOrderedJSON(out *bytes.Buffer, value any) {
	comma := func(i int) { out.WriteString(","[:min(i, 1)]) }
	switch v := value.(type) {
	case map[string]any:
		keys := slices.SortedFunc(maps.Keys(v), func(a, b string) int {
			return cmp.Or(cmp.Compare(uint(slices.Index(s.keys, a)), uint(slices.Index(s.keys, b))), cmp.Compare(a, b))
		})
		out.WriteByte('{')
		for i, key := range keys {
			comma(i)
			jsonShape{}.writeOrderedJSON(out, key)
			out.WriteByte(':')
			s.children[key].writeOrderedJSON(out, v[key])
		}
		out.WriteByte('}')
	case []any:
		out.WriteByte('[')
		for i, item := range v {
			comma(i)
			s.writeOrderedJSON(out, item)
		}
		out.WriteByte(']')
	case json.Number: // some stores know only floating-point numbers
		out.WriteString(strings.TrimSuffix(v.String(), ".0"))
	default:
		if text, ok := v.(string); ok && s.isTime {
			v = timestampToUTC(text)
		}
		e := json.NewEncoder(out)
		e.SetEscapeHTML(false)
		_ = e.Encode(v) // it was decoded from JSON
		out.Truncate(out.Len() - len("\n"))
	}
}
