package serde

import (
	"fmt"
	"strings"
	"time"

	"github.com/twmb/avro"
)

// avroType is a type of an Avro schema, with its references resolved.
type avroType struct {
	kind     string // a primitive type, or record, enum, fixed, array, map or union
	fullName string // of a named type; otherwise like kind
	logical  string // empty unless the logical type is valid
	clock    *avroClock

	fields    []avroField // of a record, or the branches of a union
	element   *avroType   // of an array or a map
	symbols   []string
	size      int
	precision int
	scale     int

	// isTagged is set for a union in which a value alone might not say which branch it has.
	isTagged bool
}

// avroField is a field of a record, or a branch of a union.
type avroField struct {
	name   string
	prefix string // the name as JSON, with its colon
	typ    *avroType
}

// avroClock describes a logical type that counts units of time since 1970, or since midnight.
type avroClock struct {
	unit   time.Duration
	layout string
}

const (
	day             = 24 * time.Hour
	localTimeLayout = "2006-01-02T15:04:05.999999999"
	timeOfDayLayout = "15:04:05.999999999"
)

func findAvroClock(logicalType string) *avroClock {
	units := map[string]time.Duration{"millis": time.Millisecond, "micros": time.Microsecond, "nanos": time.Nanosecond}
	layouts := map[string]string{
		"timestamp":       time.RFC3339Nano,
		"local-timestamp": localTimeLayout,
		"time":            timeOfDayLayout,
	}

	if logicalType == "date" {
		return &avroClock{unit: day, layout: time.DateOnly}
	}

	name, unit, _ := strings.CutLast(logicalType, "-")
	if layouts[name] == "" || units[unit] == 0 {
		return nil
	}
	return &avroClock{unit: units[unit], layout: layouts[name]}
}

// avroSchema implements schema.
type avroSchema struct {
	root *avroType
}

func (*avroSchema) format() Format { return FormatAvro }

func compileAvro(source schemaSource) (schema, error) {
	var cache avro.SchemaCache
	names := avro.WithLaxNames(nil) // the registry has accepted them
	for _, reference := range source.references {
		if _, err := cache.Parse(reference.text, names); err != nil {
			return nil, fmt.Errorf("reference %s: %w", reference.name, err)
		}
	}

	parsed, err := cache.Parse(source.text, names)
	if err != nil {
		return nil, err
	}

	named := avroNames{}
	root, err := named.resolve(parsed.Root(), "")
	if err != nil {
		return nil, err
	}
	return &avroSchema{root: root}, nil
}

// avroNames has the named types that a schema has defined so far, by their full names.
type avroNames map[string]*avroType

func (names avroNames) resolve(n *avro.SchemaNode, namespace string) (*avroType, error) {
	t := &avroType{kind: n.Type, fullName: n.Type, symbols: n.Symbols, size: n.Size}
	if n.OkLogicalType() {
		t.logical = n.LogicalType
		t.clock = findAvroClock(n.LogicalType)
		t.precision = n.Precision
		t.scale = n.Scale
	}

	var err error
	switch n.Type {
	case "null", "boolean", "int", "long", "float", "double", "string", "bytes":
	case "enum", "fixed":
		names.define(t, n)
	case "record", "error":
		t.kind = "record"
		names.define(t, n)
		err = names.resolveFields(t, n)
	case "array":
		t.element, err = names.resolve(n.Items, namespace)
	case "map":
		t.element, err = names.resolve(n.Values, namespace)
	case "union":
		err = names.resolveBranches(t, n, namespace)
	default:
		return names.lookUp(n.Type, namespace)
	}
	return t, err
}

func (names avroNames) define(t *avroType, n *avro.SchemaNode) {
	t.fullName = strings.TrimPrefix(n.Name, ".")
	if n.Namespace != "" && !strings.Contains(n.Name, ".") {
		t.fullName = n.Namespace + "." + n.Name
	}
	names[t.fullName] = t
}

func (names avroNames) lookUp(name, namespace string) (*avroType, error) {
	if t := names[namespace+"."+name]; t != nil && !strings.Contains(name, ".") {
		return t, nil
	}
	if t := names[strings.TrimPrefix(name, ".")]; t != nil {
		return t, nil
	}
	return nil, fmt.Errorf("the type %s is used before it is defined", name)
}

func (names avroNames) resolveFields(record *avroType, n *avro.SchemaNode) error {
	namespace, _ := record.splitName()
	for _, field := range n.Fields {
		t, err := names.resolve(&field.Type, namespace)
		if err != nil {
			return err
		}
		record.fields = append(record.fields, avroField{name: field.Name, prefix: memberPrefix(field.Name), typ: t})
	}
	return nil
}

// resolveBranches names each branch by its short name, unless another branch has the same.
func (names avroNames) resolveBranches(union *avroType, n *avro.SchemaNode, namespace string) error {
	var types []*avroType
	uses := map[string]int{}
	for _, branch := range n.Branches {
		t, err := names.resolve(&branch, namespace)
		if err != nil {
			return err
		}

		_, shortName := t.splitName()
		uses[shortName]++
		types = append(types, t)
	}

	for _, t := range types {
		_, name := t.splitName()
		if uses[name] > 1 {
			name = t.fullName
		}
		union.fields = append(union.fields, avroField{name: name, prefix: memberPrefix(name), typ: t})
	}
	union.isTagged = len(types)-uses["null"] > 1
	return nil
}

func (t *avroType) splitName() (namespace, shortName string) {
	namespace, shortName, hasNamespace := strings.CutLast(t.fullName, ".")
	if !hasNamespace {
		return "", t.fullName
	}
	return namespace, shortName
}

// toTime reports false for a count that the clock's layout cannot write.
func (c *avroClock) toTime(count int64) (t time.Time, ok bool) {
	var seconds, nanos int64
	if c.unit == day {
		seconds = count * int64(day/time.Second) // a date has 32 bits
	} else {
		perSecond := int64(time.Second / c.unit)
		seconds = count / perSecond
		nanos = count % perSecond * int64(c.unit)
	}

	if c.layout == timeOfDayLayout {
		return time.Unix(seconds, nanos), count >= 0 && seconds < int64(day/time.Second)
	}
	return time.Unix(seconds, nanos), seconds >= minUnixSeconds && seconds <= maxUnixSeconds
}

// toCount reports false for a time that 64 bits cannot count.
func (c *avroClock) toCount(t time.Time) (count int64, ok bool) {
	if c.layout == timeOfDayLayout {
		return int64(t.Sub(t.Truncate(day)) / c.unit), true
	}
	if c.unit == day {
		return t.Unix() / int64(day/time.Second), true
	}

	count = t.Unix()*int64(time.Second/c.unit) + int64(t.Nanosecond())/int64(c.unit)
	stored, _ := c.toTime(count)
	return count, stored.Equal(t)
}
