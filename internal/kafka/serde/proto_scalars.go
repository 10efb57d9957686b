package serde

import (
	"encoding/json/jsontext"
	"fmt"
	"math"
	"strconv"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
)

const nullValueEnum = "google.protobuf.NullValue"

// scalarBits returns the number in the value of a numeric field, and 0 for nil.
func scalarBits(field protoreflect.FieldDescriptor, value []byte) uint64 {
	switch wireTypeOf(field) {
	case protowire.Fixed32Type:
		bits, _ := protowire.ConsumeFixed32(value)
		return uint64(bits)
	case protowire.Fixed64Type:
		bits, _ := protowire.ConsumeFixed64(value)
		return bits
	default:
		bits, _ := protowire.ConsumeVarint(value)
		return bits
	}
}

// appendProtoScalar writes the zero value for nil. Unlike Protobuf's own JSON, it writes 64 bits as a number, so that
// all formats look alike.
func appendProtoScalar(out []byte, field protoreflect.FieldDescriptor, value []byte) []byte {
	kind := field.Kind()
	switch kind {
	case protoreflect.StringKind:
		return appendString(out, value)
	case protoreflect.BytesKind:
		return appendBase64(out, value)
	}

	bits := scalarBits(field, value)
	switch kind {
	case protoreflect.BoolKind:
		return strconv.AppendBool(out, bits != 0)
	case protoreflect.EnumKind:
		return appendProtoEnum(out, field.Enum(), protoreflect.EnumNumber(bits))
	case protoreflect.FloatKind:
		return appendFloat(out, float64(math.Float32frombits(uint32(bits))), 32)
	case protoreflect.DoubleKind:
		return appendFloat(out, math.Float64frombits(bits), 64)
	case protoreflect.Int32Kind, protoreflect.Sfixed32Kind:
		return strconv.AppendInt(out, int64(int32(bits)), 10)
	case protoreflect.Int64Kind, protoreflect.Sfixed64Kind:
		return strconv.AppendInt(out, int64(bits), 10)
	case protoreflect.Sint32Kind:
		return strconv.AppendInt(out, protowire.DecodeZigZag(bits&math.MaxUint32), 10)
	case protoreflect.Sint64Kind:
		return strconv.AppendInt(out, protowire.DecodeZigZag(bits), 10)
	case protoreflect.Uint32Kind:
		return strconv.AppendUint(out, bits&math.MaxUint32, 10)
	default:
		return strconv.AppendUint(out, bits, 10)
	}
}

func appendProtoEnum(out []byte, enum protoreflect.EnumDescriptor, number protoreflect.EnumNumber) []byte {
	if enum.FullName() == nullValueEnum {
		return append(out, "null"...)
	}
	if symbol := enum.Values().ByNumber(number); symbol != nil {
		return appendString(out, string(symbol.Name()))
	}
	return strconv.AppendInt(out, int64(number), 10)
}

// encodeProtoScalar returns a value without its tag and length.
func encodeProtoScalar(field protoreflect.FieldDescriptor, edited *node) ([]byte, error) {
	switch field.Kind() {
	case protoreflect.StringKind:
		return []byte(edited.text), edited.requireKind(jsontext.KindString)
	case protoreflect.BytesKind:
		return edited.toBytes()
	}

	bits, err := toScalarBits(field, edited)
	switch wireTypeOf(field) {
	case protowire.Fixed32Type:
		return protowire.AppendFixed32(nil, uint32(bits)), err
	case protowire.Fixed64Type:
		return protowire.AppendFixed64(nil, bits), err
	default:
		return protowire.AppendVarint(nil, bits), err
	}
}

func toScalarBits(field protoreflect.FieldDescriptor, edited *node) (uint64, error) {
	switch field.Kind() {
	case protoreflect.BoolKind:
		isTrue, err := edited.toBool()
		return protowire.EncodeBool(isTrue), err
	case protoreflect.EnumKind:
		number, err := toEnumNumber(field.Enum(), edited)
		return uint64(number), err
	case protoreflect.FloatKind:
		f, err := edited.toFloat(32)
		return uint64(math.Float32bits(float32(f))), err
	case protoreflect.DoubleKind:
		f, err := edited.toFloat(64)
		return math.Float64bits(f), err
	case protoreflect.Int32Kind, protoreflect.Sfixed32Kind:
		value, err := edited.toInt(32)
		return uint64(value), err
	case protoreflect.Int64Kind, protoreflect.Sfixed64Kind:
		value, err := edited.toInt(64)
		return uint64(value), err
	case protoreflect.Sint32Kind:
		value, err := edited.toInt(32)
		return protowire.EncodeZigZag(value), err
	case protoreflect.Sint64Kind:
		value, err := edited.toInt(64)
		return protowire.EncodeZigZag(value), err
	case protoreflect.Uint32Kind, protoreflect.Fixed32Kind:
		return edited.toUint(32)
	default:
		return edited.toUint(64)
	}
}

func toEnumNumber(enum protoreflect.EnumDescriptor, edited *node) (int64, error) {
	if enum.FullName() == nullValueEnum {
		return 0, edited.requireKind(jsontext.KindNull)
	}
	if edited.kind == jsontext.KindNumber && !enum.IsClosed() {
		return edited.toInt(32)
	}

	symbols := enum.Values()
	if symbol := symbols.ByName(protoreflect.Name(edited.text)); symbol != nil && edited.kind == jsontext.KindString {
		return int64(symbol.Number()), nil
	}

	var names []string
	for i := range symbols.Len() {
		names = append(names, string(symbols.Get(i).Name()))
	}
	return 0, fmt.Errorf("must be one of %s", listNames(names))
}

// isZeroValue reports whether a serializer would leave out the value of a field without presence.
func isZeroValue(field protoreflect.FieldDescriptor, value []byte) bool {
	if wireTypeOf(field) == protowire.BytesType {
		return len(value) == 0
	}
	return scalarBits(field, value) == 0
}
