package serde

import (
	"cmp"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// The functions in this file take the bytes of an original value, the JSON that was shown for it, and the edited JSON.
// For a new value, the first two are nil.

func (s *protoSchema) edit(payload []byte, shown, edited *node) ([]byte, error) {
	message, body, err := s.findMessage(payload)
	if err != nil {
		return nil, err
	}

	editedBody, err := editMessage(message, body, shown, edited)
	if err != nil {
		return nil, err
	}

	indexes := payload[:len(payload)-len(body)]
	return slices.Concat(indexes, editedBody), nil
}

func editProtoValue(field protoreflect.FieldDescriptor, original []byte, shown, edited *node) ([]byte, error) {
	switch {
	case edited.equals(shown) && original != nil:
		return original, nil
	case field.Message() != nil:
		return editMessage(field.Message(), original, shown, edited)
	default:
		return encodeProtoScalar(field, edited)
	}
}

func editMessage(message protoreflect.MessageDescriptor, original []byte, shown, edited *node) ([]byte, error) {
	fields, err := appendWireFields(nil, original)
	if err != nil {
		return nil, err
	}

	e := messageEditor{message: message, original: original, fields: fields}
	switch shortFormOf(message) {
	case formNone:
		return e.editFields(shown, edited)
	case formWrapper, formValue:
		return e.editOnlyField(shown, edited)
	default:
		return e.editFormatted(edited)
	}
}

// messageEditor replaces the occurrences of changed fields in a message. All others stay, also the unknown ones.
type messageEditor struct {
	message    protoreflect.MessageDescriptor
	original   []byte
	fields     wireFields
	hidesNames bool // the user has seen a short form, so errors leave out the names of its fields

	replacements []replacement
}

// replacement has the bytes that take the place of original[start:end].
type replacement struct {
	start, end int32
	data       []byte
}

func (e *messageEditor) editFields(shown, edited *node) ([]byte, error) {
	if err := e.checkNames(edited); err != nil {
		return nil, err
	}

	declared := e.message.Fields()
	for i := range declared.Len() {
		field := declared.Get(i)
		name := string(field.Name())
		err := e.editField(field, shown.member(name), edited.member(name))
		if err != nil && e.hidesNames {
			return nil, err
		}
		if err != nil {
			return nil, inField(name, err)
		}
	}
	return e.applyReplacements(), nil
}

func (e *messageEditor) checkNames(edited *node) error {
	if err := edited.requireKind(jsontext.KindBeginObject); err != nil {
		return err
	}

	var names []string
	setMembers := map[protoreflect.OneofDescriptor]string{}
	declared := e.message.Fields()
	for i := range declared.Len() {
		field := declared.Get(i)
		name := string(field.Name())
		names = append(names, name)
		if !isInOneof(field) || isCleared(field, edited.member(name)) {
			continue
		}

		oneof := field.ContainingOneof()
		if rival := setMembers[oneof]; rival != "" {
			return inField(name, fmt.Errorf("cannot be set together with %s: both are in the oneof %s", rival, oneof.Name()))
		}
		setMembers[oneof] = name
	}
	return refuseUnknownNames(edited, names)
}

// isCleared reports whether the JSON of a field says that it is not set.
func isCleared(field protoreflect.FieldDescriptor, value *node) bool {
	if value == nil {
		return true
	}

	isNullEnum := field.Enum() != nil && field.Enum().FullName() == nullValueEnum
	isAnyValue := field.Message() != nil && shortFormOf(field.Message()) == formValue
	return value.kind == jsontext.KindNull && field.HasPresence() && !isNullEnum && !isAnyValue
}

func (e *messageEditor) editField(field protoreflect.FieldDescriptor, shown, edited *node) error {
	if edited.equals(shown) {
		return nil
	}

	occurrences := e.fields.effectiveOccurrencesOf(field)
	if isCleared(field, edited) {
		if field.Cardinality() == protoreflect.Required {
			return errors.New("is missing, and the schema requires it")
		}
		e.replace(field, nil)
		return nil
	}

	var data []byte
	var err error
	switch {
	case field.IsMap():
		data, err = editProtoMap(field, occurrences, shown, edited)
	case field.IsList():
		data, err = editProtoList(field, occurrences, shown, edited)
	default:
		data, err = editSingular(field, occurrences, shown, edited)
	}
	e.replace(field, data)
	return err
}

// replace puts data where the field occurs first, or where a serializer would write the field.
func (e *messageEditor) replace(field protoreflect.FieldDescriptor, data []byte) {
	occurrences := e.fields.occurrencesOf(field)
	for _, occurrence := range occurrences {
		e.replacements = append(e.replacements, replacement{start: occurrence.start, end: occurrence.end, data: data})
		data = nil
	}
	if len(data) == 0 {
		return
	}

	at := int32(len(e.original))
	for _, other := range e.fields {
		if other.number > field.Number() {
			at = min(at, other.start)
		}
	}
	e.replacements = append(e.replacements, replacement{start: at, end: at, data: data})
}

func (e *messageEditor) applyReplacements() []byte {
	slices.SortStableFunc(e.replacements, func(a, b replacement) int {
		return cmp.Or(cmp.Compare(a.start, b.start), cmp.Compare(a.end, b.end))
	})

	var out []byte
	var copied int32
	for _, r := range e.replacements {
		out = append(out, e.original[copied:r.start]...)
		out = append(out, r.data...)
		copied = r.end
	}
	return append(out, e.original[copied:]...)
}

func editSingular(field protoreflect.FieldDescriptor, occurrences wireFields, shown, edited *node) ([]byte, error) {
	value, err := editProtoValue(field, occurrences.singularValue(field), shown, edited)
	if err != nil {
		return nil, err
	}
	if !field.HasPresence() && isZeroValue(field, value) {
		return nil, nil
	}
	return appendOccurrence(nil, field.Number(), wireTypeOf(field), value), nil
}

func editProtoList(field protoreflect.FieldDescriptor, occurrences wireFields, shown, edited *node) ([]byte, error) {
	if err := edited.requireKind(jsontext.KindBeginArray); err != nil {
		return nil, err
	}

	var originals [][]byte
	err := occurrences.eachItem(field, func(item []byte) error {
		originals = append(originals, item)
		return nil
	})
	if err != nil {
		return nil, err
	}

	isPacked := field.IsPacked()
	if len(occurrences) > 0 {
		isPacked = occurrences[0].isPacked(field)
	}

	var out []byte
	for i, origin := range pairItems(shown.items(), edited.children) {
		var original []byte
		if origin >= 0 {
			original = originals[origin]
		}

		item, err := editProtoValue(field, original, itemAt(shown.items(), origin), edited.children[i])
		if err != nil {
			return nil, inField(strconv.Itoa(i), err)
		}
		if isPacked {
			out = append(out, item...)
		} else {
			out = appendOccurrence(out, field.Number(), wireTypeOf(field), item)
		}
	}

	if isPacked && len(out) > 0 {
		return appendOccurrence(nil, field.Number(), protowire.BytesType, out), nil
	}
	return out, nil
}

func editProtoMap(field protoreflect.FieldDescriptor, occurrences wireFields, shown, edited *node) ([]byte, error) {
	if err := edited.requireKind(jsontext.KindBeginObject); err != nil {
		return nil, err
	}

	entries, err := occurrences.mapEntries(field)
	if err != nil {
		return nil, err
	}
	originals := map[string]mapEntry{}
	for _, entry := range entries {
		originals[entry.name] = entry
	}

	var out []byte
	for _, member := range membersInShownOrder(shown, edited) {
		entry, err := editMapEntry(field, originals[member.name], shown.member(member.name), member)
		if err != nil {
			return nil, inField(member.name, err)
		}
		out = appendOccurrence(out, field.Number(), protowire.BytesType, entry)
	}
	return out, nil
}

func editMapEntry(field protoreflect.FieldDescriptor, original mapEntry, shown, edited *node) ([]byte, error) {
	if edited.equals(shown) {
		return original.message, nil
	}

	var err error
	e := messageEditor{original: original.message}
	if shown == nil {
		e.original, err = encodeMapKey(field.MapKey(), edited.name)
		if err != nil {
			return nil, err
		}
	}
	e.fields, err = appendWireFields(nil, e.original)
	if err != nil {
		return nil, err
	}

	valueField := field.MapValue()
	value, err := editProtoValue(valueField, original.value, shown, edited)
	if err != nil {
		return nil, err
	}
	e.replace(valueField, appendOccurrence(nil, valueField.Number(), wireTypeOf(valueField), value))
	return e.applyReplacements(), nil
}

// encodeMapKey accepts only the spelling that is shown, so two names cannot be the same key.
func encodeMapKey(field protoreflect.FieldDescriptor, name string) ([]byte, error) {
	if field.Kind() == protoreflect.StringKind {
		return appendOccurrence(nil, field.Number(), protowire.BytesType, []byte(name)), nil
	}

	errInvalid := fmt.Errorf("is not a valid key, because the keys of this map have the type %s", field.Kind())
	key, err := parseTree([]byte(name))
	if err != nil {
		return nil, errInvalid
	}

	value, err := encodeProtoScalar(field, key)
	if err != nil || string(appendProtoScalar(nil, field, value)) != name {
		return nil, errInvalid
	}
	return appendOccurrence(nil, field.Number(), wireTypeOf(field), value), nil
}
