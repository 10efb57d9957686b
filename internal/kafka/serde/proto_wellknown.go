package serde

import (
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"
)

// shortForm says how a well-known message is shown instead of as an object with its fields.
type shortForm int

const (
	formNone      shortForm = iota
	formTimestamp           // "2026-01-15T09:30:00Z"
	formDuration            // "1.5s"
	formDecimal             // "12.50"
	formWrapper             // the value of its only field
	formValue               // the member of its oneof
)

// shortFormOf also checks the fields, because a registry may have any message under a well-known name.
func shortFormOf(message protoreflect.MessageDescriptor) shortForm {
	name := string(message.FullName())
	if name == "confluent.type.Decimal" &&
		hasKinds(message, protoreflect.BytesKind, protoreflect.Uint32Kind, protoreflect.Int32Kind) {
		return formDecimal
	}

	name, isWellKnown := strings.CutPrefix(name, "google.protobuf.")
	if !isWellKnown {
		return formNone
	}

	hasSecondsAndNanos := hasKinds(message, protoreflect.Int64Kind, protoreflect.Int32Kind)
	fields := message.Fields()
	switch {
	case name == "Timestamp" && hasSecondsAndNanos:
		return formTimestamp
	case name == "Duration" && hasSecondsAndNanos:
		return formDuration
	case name == "Value" && hasValueFields(message):
		return formValue
	case fields.Len() != 1 || (name != "Struct" && !strings.HasSuffix(name, "Value")):
		return formNone
	case fields.Get(0).HasPresence():
		return formNone
	}
	return formWrapper
}

func hasValueFields(message protoreflect.MessageDescriptor) bool {
	fields := message.Fields()
	return hasKinds(message, protoreflect.EnumKind, protoreflect.DoubleKind, protoreflect.StringKind,
		protoreflect.BoolKind, protoreflect.MessageKind, protoreflect.MessageKind) &&
		fields.Get(4).Message().Name() == "Struct" && fields.Get(5).Message().Name() == "ListValue"
}

func hasKinds(message protoreflect.MessageDescriptor, kinds ...protoreflect.Kind) bool {
	fields := message.Fields()
	if fields.Len() != len(kinds) {
		return false
	}
	for i, kind := range kinds {
		if field := fields.Get(i); field.Kind() != kind || field.IsList() {
			return false
		}
	}
	return true
}

// valueFieldIndexes says which field of google.protobuf.Value takes a kind of JSON.
var valueFieldIndexes = map[jsontext.Kind]int{
	jsontext.KindNull:        0,
	jsontext.KindNumber:      1,
	jsontext.KindString:      2,
	jsontext.KindTrue:        3,
	jsontext.KindFalse:       3,
	jsontext.KindBeginObject: 4,
	jsontext.KindBeginArray:  5,
}

// renderWellKnownOrFields writes the fields of a well-known message whose short form cannot express them.
func (r *protoRenderer) renderWellKnownOrFields(message protoreflect.MessageDescriptor, fields wireFields) error {
	declared := message.Fields()
	integerAt := func(index int) int64 {
		field := declared.Get(index)
		return int64(scalarBits(field, fields.valueOf(field)))
	}

	switch shortFormOf(message) {
	case formTimestamp:
		seconds, nanos := integerAt(0), integerAt(1)
		if seconds >= minUnixSeconds && seconds <= maxUnixSeconds && nanos >= 0 && nanos < int64(time.Second) {
			r.text = appendTime(r.text, time.Unix(seconds, nanos), time.RFC3339Nano)
			return nil
		}
	case formDuration:
		duration := &durationpb.Duration{Seconds: integerAt(0), Nanos: int32(integerAt(1))}
		if text, err := protojson.Marshal(duration); err == nil {
			r.text = append(r.text, text...)
			return nil
		}
	case formDecimal:
		unscaled, scale := fields.valueOf(declared.Get(0)), int64(int32(integerAt(2)))
		if isPrintableDecimal(unscaled, scale) {
			r.text = appendDecimal(r.text, unscaled, int(scale))
			return nil
		}
	case formWrapper, formValue:
		if field := findOnlyField(message, fields); field != nil {
			return r.renderField(field, fields.effectiveOccurrencesOf(field))
		}
		r.write("null")
		return nil
	}
	return r.renderFields(message, fields)
}

// findOnlyField returns the field that stands for a wrapper or a Value. It is nil for a Value in which none is set.
func findOnlyField(message protoreflect.MessageDescriptor, fields wireFields) protoreflect.FieldDescriptor {
	declared := message.Fields()
	for i := range declared.Len() {
		if field := declared.Get(i); declared.Len() == 1 || len(fields.effectiveOccurrencesOf(field)) > 0 {
			return field
		}
	}
	return nil
}

// editOnlyField edits a message that is shown as one of its fields.
func (e *messageEditor) editOnlyField(shown, edited *node) ([]byte, error) {
	objectWith := func(field protoreflect.FieldDescriptor, value *node) *node {
		member := *value
		member.name = string(field.Name())
		members := map[string]*node{member.name: &member}
		return &node{kind: jsontext.KindBeginObject, children: []*node{&member}, members: members}
	}

	var shownFields *node
	if field := findOnlyField(e.message, e.fields); field != nil && len(e.original) > 0 {
		shownFields = objectWith(field, shown)
	}

	editedField := e.message.Fields().Get(0)
	if shortFormOf(e.message) == formValue {
		editedField = e.message.Fields().Get(valueFieldIndexes[edited.kind])
	}

	e.hidesNames = true
	return e.editFields(shownFields, objectWith(editedField, edited))
}

// editFormatted edits a message that is shown as a string.
func (e *messageEditor) editFormatted(edited *node) ([]byte, error) {
	r := protoRenderer{output: output{maxSize: MaxDecodedBytes}}
	if err := r.renderFields(e.message, e.fields); err != nil {
		return nil, err
	}
	shownFields, err := parseTree(r.text)
	if err != nil {
		return nil, err
	}

	editedFields, err := expandFormatted(e.message, shownFields, edited)
	if err != nil {
		return nil, err
	}
	return e.editFields(shownFields, editedFields)
}

// expandFormatted turns the edited string for a message into an object with its fields. shownFields is that object for
// the original message.
func expandFormatted(message protoreflect.MessageDescriptor, shownFields, edited *node) (*node, error) {
	switch form := shortFormOf(message); {
	case edited.kind == jsontext.KindBeginObject:
		return edited, nil
	case form == formTimestamp:
		moment, err := edited.toTime(time.RFC3339Nano, time.Nanosecond)
		if err != nil {
			return nil, err
		}
		return objectWithFields(message, moment.Unix(), moment.Nanosecond())
	case form == formDuration:
		var duration durationpb.Duration
		if err := protojson.Unmarshal(edited.raw(), &duration); err != nil {
			return nil, errors.New(`must be a duration in seconds, such as "1.5s"`)
		}
		return objectWithFields(message, duration.Seconds, duration.Nanos)
	default:
		return expandDecimal(message, shownFields, edited)
	}
}

// expandDecimal keeps the scale and the precision, which each value has for itself, unless the number needs more.
func expandDecimal(message protoreflect.MessageDescriptor, shownFields, edited *node) (*node, error) {
	decimal, err := edited.toDecimal()
	if err != nil {
		return nil, err
	}

	precision, _ := shownFields.children[1].toInt(64) // the renderer has written both
	scale, _ := shownFields.children[2].toInt(32)
	isNew := shownFields.children[0].text == "" && scale == 0
	if isNew || decimal.exponent+int(scale) < 0 {
		scale = int64(decimal.scale)
	}

	unscaled, err := decimal.unscaled(int(scale))
	if err != nil {
		return nil, err
	}
	if precision > 0 { // readers round to it, and 0 means that they do not
		precision = max(precision, int64(countDigits(unscaled)))
	}

	value := appendBase64(nil, toTwosComplement(unscaled, 0))
	return objectWithFields(message, string(value), precision, scale)
}

// objectWithFields takes a number, or a string with JSON, for each field.
func objectWithFields(message protoreflect.MessageDescriptor, values ...any) (*node, error) {
	var members []string
	for index, value := range values {
		members = append(members, memberPrefix(string(message.Fields().Get(index).Name()))+fmt.Sprint(value))
	}
	return parseTree([]byte("{" + strings.Join(members, ",") + "}"))
}
