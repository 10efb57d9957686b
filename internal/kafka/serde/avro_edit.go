package serde

import (
	"encoding/binary"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"uuid"
)

// avroEditor encodes edited JSON, and copies the bytes of each value that is unchanged.
type avroEditor struct {
	out       []byte
	encodings map[int][]byte
}

func (s *avroSchema) edit(payload []byte, shown, edited *node) ([]byte, error) {
	r := avroRenderer{encodings: map[int][]byte{}}
	if err := r.renderPayload(s.root, payload); err != nil {
		return nil, err
	}

	e := avroEditor{encodings: r.encodings}
	err := e.encodeValue(s.root, shown, edited)
	return e.out, err
}

// encodeValue takes nil as the shown form of a new value.
func (e *avroEditor) encodeValue(t *avroType, shown, edited *node) error {
	if edited.equals(shown) {
		e.out = append(e.out, e.encodings[shown.start]...)
		return nil
	}

	switch t.kind {
	case "null":
		return edited.requireKind(jsontext.KindNull)
	case "boolean":
		return e.encodeBoolean(edited)
	case "int":
		return e.encodeInteger(t, edited, 32)
	case "long":
		return e.encodeInteger(t, edited, 64)
	case "float":
		f, err := edited.toFloat(32)
		e.out = binary.LittleEndian.AppendUint32(e.out, math.Float32bits(float32(f)))
		return err
	case "double":
		f, err := edited.toFloat(64)
		e.out = binary.LittleEndian.AppendUint64(e.out, math.Float64bits(f))
		return err
	case "string":
		return e.encodeString(t, edited)
	case "bytes", "fixed":
		return e.encodeBytes(t, edited)
	case "enum":
		return e.encodeEnum(t, edited)
	case "record":
		return e.encodeRecord(t, shown, edited)
	case "array":
		return e.encodeArray(t, shown, edited)
	case "map":
		return e.encodeMap(t, shown, edited)
	default:
		return e.encodeUnion(t, shown, edited)
	}
}

func (e *avroEditor) writeLong(value int64) {
	e.out = binary.AppendVarint(e.out, value)
}

func (e *avroEditor) writeBytes(data []byte) {
	e.writeLong(int64(len(data)))
	e.out = append(e.out, data...)
}

func (e *avroEditor) encodeBoolean(edited *node) error {
	isTrue, err := edited.toBool()
	if isTrue {
		e.out = append(e.out, 1)
	} else {
		e.out = append(e.out, 0)
	}
	return err
}

func (e *avroEditor) encodeInteger(t *avroType, edited *node, bits int) error {
	if t.clock == nil || edited.kind == jsontext.KindNumber {
		value, err := edited.toInt(bits)
		e.writeLong(value)
		return err
	}

	moment, err := edited.toTime(t.clock.layout, t.clock.unit)
	if err != nil {
		return err
	}

	count, ok := t.clock.toCount(moment)
	if !ok {
		return fmt.Errorf("is outside the range of a %s", t.logical)
	}
	e.writeLong(count)
	return nil
}

func (e *avroEditor) encodeString(t *avroType, edited *node) error {
	if t.logical == "uuid" {
		if _, err := parseUUID(edited); err != nil {
			return err
		}
	}

	e.writeBytes([]byte(edited.text))
	return edited.requireKind(jsontext.KindString)
}

// parseUUID accepts only the form with hyphens, as Java does.
func parseUUID(edited *node) ([]byte, error) {
	id, err := uuid.Parse(edited.text)
	if err != nil || !strings.EqualFold(id.String(), edited.text) {
		return nil, errors.New("must be a UUID")
	}
	return id[:], nil
}

func (e *avroEditor) encodeBytes(t *avroType, edited *node) error {
	var data []byte
	var err error
	switch t.logical {
	case "decimal":
		data, err = encodeAvroDecimal(t, edited)
	case "big-decimal":
		data, err = encodeAvroBigDecimal(edited)
	case "uuid":
		data, err = parseUUID(edited)
	default:
		data, err = edited.toBytes()
	}

	switch {
	case err != nil:
		return err
	case t.kind == "bytes":
		e.writeBytes(data)
	case len(data) != t.size:
		return fmt.Errorf("must have %d bytes, not %d", t.size, len(data))
	default:
		e.out = append(e.out, data...)
	}
	return nil
}

func encodeAvroDecimal(t *avroType, edited *node) ([]byte, error) {
	decimal, err := edited.toDecimal()
	if err != nil {
		return nil, err
	}

	unscaled, err := decimal.unscaled(t.scale)
	if err != nil {
		return nil, err
	}
	if countDigits(unscaled) > t.precision {
		return nil, fmt.Errorf("is too large: it may have %d digits, including %d decimal places", t.precision, t.scale)
	}
	if t.size > maxDigits {
		return nil, errHugeDecimal
	}
	return toTwosComplement(unscaled, t.size), nil
}

func encodeAvroBigDecimal(edited *node) ([]byte, error) {
	decimal, err := edited.toDecimal()
	if err != nil {
		return nil, err
	}

	unscaled, err := decimal.unscaled(decimal.scale)
	if err != nil {
		return nil, err
	}

	var content avroEditor
	content.writeBytes(toTwosComplement(unscaled, 0))
	content.writeLong(int64(decimal.scale))
	return content.out, nil
}

func (e *avroEditor) encodeEnum(t *avroType, edited *node) error {
	index := slices.Index(t.symbols, edited.text)
	if index < 0 || edited.kind != jsontext.KindString {
		return fmt.Errorf("must be one of %s", listNames(t.symbols))
	}

	e.writeLong(int64(index))
	return nil
}

func (t *avroType) fieldNames() []string {
	var names []string
	for _, field := range t.fields {
		names = append(names, field.name)
	}
	return names
}

func (e *avroEditor) encodeRecord(t *avroType, shown, edited *node) error {
	if err := edited.requireKind(jsontext.KindBeginObject); err != nil {
		return err
	}
	if err := refuseUnknownNames(edited, t.fieldNames()); err != nil {
		return err
	}

	for _, field := range t.fields {
		member := edited.member(field.name)
		if member == nil {
			return inField(field.name, errors.New("is missing, and an Avro record needs all its fields"))
		}
		if err := e.encodeValue(field.typ, shown.member(field.name), member); err != nil {
			return inField(field.name, err)
		}
	}
	return nil
}

func (e *avroEditor) encodeArray(t *avroType, shown, edited *node) error {
	if err := edited.requireKind(jsontext.KindBeginArray); err != nil {
		return err
	}

	if len(edited.children) > 0 {
		e.writeLong(int64(len(edited.children)))
	}
	for i, origin := range pairItems(shown.items(), edited.children) {
		if err := e.encodeValue(t.element, itemAt(shown.items(), origin), edited.children[i]); err != nil {
			return inField(strconv.Itoa(i), err)
		}
	}
	e.writeLong(0)
	return nil
}

func (e *avroEditor) encodeMap(t *avroType, shown, edited *node) error {
	if err := edited.requireKind(jsontext.KindBeginObject); err != nil {
		return err
	}

	if len(edited.children) > 0 {
		e.writeLong(int64(len(edited.children)))
	}
	for _, member := range membersInShownOrder(shown, edited) {
		shownMember := shown.member(member.name)
		if shownMember == nil {
			e.writeBytes([]byte(member.name))
		} else {
			e.out = append(e.out, e.encodings[shownMember.nameStart]...)
		}

		if err := e.encodeValue(t.element, shownMember, member); err != nil {
			return inField(member.name, err)
		}
	}
	e.writeLong(0)
	return nil
}

func (e *avroEditor) encodeUnion(t *avroType, shown, edited *node) error {
	isNull := edited.kind == jsontext.KindNull
	if isNull || !t.isTagged {
		index := slices.IndexFunc(t.fields, func(branch avroField) bool { return (branch.typ.kind == "null") == isNull })
		if index < 0 {
			return fmt.Errorf("cannot be %s", describeKind(edited.kind))
		}

		e.writeLong(int64(index))
		return e.encodeValue(t.fields[index].typ, shown, edited)
	}

	index := -1
	if len(edited.members) == 1 {
		index = slices.Index(t.fieldNames(), edited.children[0].name)
	}
	if index < 0 {
		return fmt.Errorf(`is a union, so it must be {"BRANCH": value} with one of the branches %s`,
			listNames(t.fieldNames()))
	}

	branch := t.fields[index]
	e.writeLong(int64(index))
	err := e.encodeValue(branch.typ, shown.member(branch.name), edited.children[0])
	return inField(branch.name, err)
}
