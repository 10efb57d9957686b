package serde

import (
	"google.golang.org/protobuf/reflect/protoreflect"
)

// protoRenderer writes Protobuf's binary encoding as JSON, with the field names of the schema. A field that is not set
// has its zero value, or null if it has presence. Of a oneof, only the member that is set appears.
type protoRenderer struct {
	output
	stack     wireFields // of all messages that are open
	openBytes int        // the sum of their sizes
}

// maxOpenBytes bounds the memory for a message that occurs in parts at each level, where each level is a copy.
const maxOpenBytes = 8 * MaxEncodedBytes

func (s *protoSchema) render(payload []byte) ([]byte, error) {
	message, body, err := s.findMessage(payload)
	if err != nil {
		return nil, err
	}

	out, err := newOutput(body)
	if err != nil {
		return nil, err
	}

	r := protoRenderer{output: out, stack: make(wireFields, 0, 32)}
	if err := r.renderMessage(message, body); err != nil {
		return nil, err
	}
	return r.text, r.checkLimits()
}

func (r *protoRenderer) renderMessage(message protoreflect.MessageDescriptor, data []byte) error {
	r.openBytes += len(data)
	if r.openBytes > maxOpenBytes {
		return errTooLong
	}

	first := len(r.stack)
	stack, err := appendWireFields(r.stack, data)
	if err != nil {
		return err
	}
	r.stack = stack

	err = r.renderWellKnownOrFields(message, stack[first:])
	r.stack = r.stack[:first]
	r.openBytes -= len(data)
	return err
}

func (r *protoRenderer) renderFields(message protoreflect.MessageDescriptor, fields wireFields) error {
	r.open('{')
	declared := message.Fields()
	for i := range declared.Len() {
		field := declared.Get(i)
		occurrences := fields.effectiveOccurrencesOf(field)
		if len(occurrences) == 0 && isInOneof(field) {
			continue
		}

		r.beginItem()
		r.write(`"`)
		r.write(string(field.Name())) // an identifier, which needs no escapes
		r.write(`":`)
		if err := r.renderField(field, occurrences); err != nil {
			return err
		}
	}
	return r.close('}')
}

func isInOneof(field protoreflect.FieldDescriptor) bool {
	oneof := field.ContainingOneof()
	return oneof != nil && !oneof.IsSynthetic()
}

func (r *protoRenderer) renderField(field protoreflect.FieldDescriptor, occurrences wireFields) error {
	switch {
	case field.IsMap():
		return r.renderMap(field, occurrences)
	case field.IsList():
		return r.renderList(field, occurrences)
	case len(occurrences) == 0 && field.HasPresence():
		r.write("null")
		return nil
	default:
		return r.renderValue(field, occurrences.singularValue(field))
	}
}

func (r *protoRenderer) renderValue(field protoreflect.FieldDescriptor, value []byte) error {
	if err := r.checkLimits(); err != nil {
		return err
	}
	if message := field.Message(); message != nil {
		return r.renderMessage(message, value)
	}

	r.text = appendProtoScalar(r.text, field, value)
	return nil
}

func (r *protoRenderer) renderList(field protoreflect.FieldDescriptor, occurrences wireFields) error {
	r.open('[')
	err := occurrences.eachItem(field, func(item []byte) error {
		r.beginItem()
		return r.renderValue(field, item)
	})
	if err != nil {
		return err
	}
	return r.close(']')
}

func (r *protoRenderer) renderMap(field protoreflect.FieldDescriptor, occurrences wireFields) error {
	entries, err := occurrences.mapEntries(field)
	if err != nil {
		return err
	}

	r.open('{')
	for _, entry := range entries {
		r.beginItem()
		r.text = appendString(r.text, entry.name)
		r.write(":")
		if err := r.renderValue(field.MapValue(), entry.value); err != nil {
			return err
		}
	}
	return r.close('}')
}
