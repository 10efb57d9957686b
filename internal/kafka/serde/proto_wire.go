package serde

import (
	"cmp"
	"slices"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// maxWireFields limits the fields of the messages that are open at once, because each takes more memory than bytes.
const maxWireFields = 1 << 19

var errProtoWire = mismatchError("it is not a valid Protobuf message")

// wireField is one occurrence of a field in an encoded message.
type wireField struct {
	number   protowire.Number
	wireType protowire.Type
	start    int32 // of the tag in the message
	end      int32
	value    []byte // without the tag, the length, and the end of a group
}

// wireFields are the fields of one message, sorted by number, and then in the order of the encoding.
type wireFields []wireField

// appendWireFields splits a message into its fields.
func appendWireFields(fields wireFields, message []byte) (wireFields, error) {
	first := len(fields)
	for start := 0; start < len(message); {
		if len(fields) >= maxWireFields {
			return nil, errTooLong
		}

		number, wireType, tagSize := protowire.ConsumeTag(message[start:])
		if tagSize < 0 {
			return nil, errProtoWire
		}

		value, size := consumeValue(number, wireType, message[start+tagSize:])
		if size < 0 {
			return nil, errProtoWire
		}

		end := start + tagSize + size
		field := wireField{number: number, wireType: wireType, start: int32(start), end: int32(end), value: value}
		fields = append(fields, field)
		start = end
	}

	slices.SortStableFunc(fields[first:], func(a, b wireField) int { return cmp.Compare(a.number, b.number) })
	return fields, nil
}

// consumeValue returns a negative size for invalid data.
func consumeValue(number protowire.Number, wireType protowire.Type, data []byte) (value []byte, size int) {
	switch wireType {
	case protowire.BytesType:
		return protowire.ConsumeBytes(data)
	case protowire.StartGroupType:
		return protowire.ConsumeGroup(number, data)
	}

	size = protowire.ConsumeFieldValue(number, wireType, data)
	return data[:max(size, 0)], size
}

func wireTypeOf(field protoreflect.FieldDescriptor) protowire.Type {
	switch field.Kind() {
	case protoreflect.StringKind, protoreflect.BytesKind, protoreflect.MessageKind:
		return protowire.BytesType
	case protoreflect.GroupKind:
		return protowire.StartGroupType
	case protoreflect.FloatKind, protoreflect.Fixed32Kind, protoreflect.Sfixed32Kind:
		return protowire.Fixed32Type
	case protoreflect.DoubleKind, protoreflect.Fixed64Kind, protoreflect.Sfixed64Kind:
		return protowire.Fixed64Type
	default:
		return protowire.VarintType
	}
}

// isPacked reports whether an occurrence has several items of a repeated field.
func (f wireField) isPacked(field protoreflect.FieldDescriptor) bool {
	itemType := wireTypeOf(field)
	isPackable := field.IsList() && itemType != protowire.BytesType && itemType != protowire.StartGroupType
	return isPackable && f.wireType == protowire.BytesType
}

// occurrencesOf leaves out an occurrence with another wire type, which parsers treat as an unknown field.
func (fields wireFields) occurrencesOf(field protoreflect.FieldDescriptor) wireFields {
	number := field.Number()
	start, _ := slices.BinarySearchFunc(fields, number, func(f wireField, number protowire.Number) int {
		return cmp.Compare(f.number, number)
	})

	end := start
	for end < len(fields) && fields[end].number == number {
		end++
	}

	found := fields[start:end]
	isUnknown := func(f wireField) bool { return f.wireType != wireTypeOf(field) && !f.isPacked(field) }
	if slices.ContainsFunc(found, isUnknown) {
		return slices.DeleteFunc(slices.Clone(found), isUnknown)
	}
	return found
}

// effectiveOccurrencesOf also leaves out the occurrences that a later member of the same oneof has replaced.
func (fields wireFields) effectiveOccurrencesOf(field protoreflect.FieldDescriptor) wireFields {
	found := fields.occurrencesOf(field)
	oneof := field.ContainingOneof()
	if oneof == nil || len(found) == 0 {
		return found
	}

	for i := range oneof.Fields().Len() {
		rival := oneof.Fields().Get(i)
		rivals := fields.occurrencesOf(rival)
		if rival.Number() == field.Number() || len(rivals) == 0 {
			continue
		}
		for len(found) > 0 && found[0].start < rivals[len(rivals)-1].start {
			found = found[1:]
		}
	}
	return found
}

// singularValue returns the value of a field that is not repeated: the last scalar, or all messages merged.
func (occurrences wireFields) singularValue(field protoreflect.FieldDescriptor) []byte {
	if len(occurrences) == 0 {
		return nil
	}
	if len(occurrences) == 1 || field.Message() == nil {
		return occurrences[len(occurrences)-1].value
	}

	var merged []byte
	for _, occurrence := range occurrences {
		merged = append(merged, occurrence.value...)
	}
	return merged
}

// valueOf returns nil for a field that is not set.
func (fields wireFields) valueOf(field protoreflect.FieldDescriptor) []byte {
	return fields.occurrencesOf(field).singularValue(field)
}

// eachItem calls visit with each item of a repeated field, whether it is packed or not.
func (occurrences wireFields) eachItem(field protoreflect.FieldDescriptor, visit func(item []byte) error) error {
	for _, occurrence := range occurrences {
		if !occurrence.isPacked(field) {
			if err := visit(occurrence.value); err != nil {
				return err
			}
			continue
		}

		for rest := occurrence.value; len(rest) > 0; {
			item, size := consumeValue(occurrence.number, wireTypeOf(field), rest)
			if size < 0 {
				return errProtoWire
			}
			if err := visit(item); err != nil {
				return err
			}
			rest = rest[size:]
		}
	}
	return nil
}

// appendOccurrence is the reverse of consumeValue, with the tag.
func appendOccurrence(out []byte, number protowire.Number, wireType protowire.Type, value []byte) []byte {
	out = protowire.AppendTag(out, number, wireType)
	switch wireType {
	case protowire.BytesType:
		return protowire.AppendBytes(out, value)
	case protowire.StartGroupType:
		return protowire.AppendGroup(out, number, value)
	default:
		return append(out, value...)
	}
}

// mapEntry is an entry of a map field.
type mapEntry struct {
	name    string // the key, as the name of a member in JSON
	message []byte
	value   []byte
}

// mapEntries returns the entries in the order of the encoding. A repeated key has its last value.
func (occurrences wireFields) mapEntries(field protoreflect.FieldDescriptor) ([]mapEntry, error) {
	entries := make([]mapEntry, 0, len(occurrences))
	indexes := make(map[string]int, len(occurrences))
	var parts wireFields
	for _, occurrence := range occurrences {
		var err error
		parts, err = appendWireFields(parts[:0], occurrence.value)
		if err != nil {
			return nil, err
		}

		key := parts.valueOf(field.MapKey())
		if field.MapKey().Kind() != protoreflect.StringKind {
			key = appendProtoScalar(nil, field.MapKey(), key)
		}

		entry := mapEntry{name: string(key), message: occurrence.value, value: parts.valueOf(field.MapValue())}
		if !utf8.ValidString(entry.name) {
			entry.name = string([]rune(entry.name)) // as appendString writes it
		}
		if index, isRepeated := indexes[entry.name]; isRepeated {
			entries[index] = entry
			continue
		}
		indexes[entry.name] = len(entries)
		entries = append(entries, entry)
	}
	return entries, nil
}
