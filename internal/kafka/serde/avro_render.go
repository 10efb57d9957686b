package serde

import (
	"encoding/binary"
	"math"
	"strconv"
	"uuid"
)

var (
	errAvroShort   = mismatchError("it ends too early")
	errAvroLong    = mismatchError("bytes are left after the last field")
	errAvroRange   = mismatchError("a number, a length or an index is out of range")
	errHugeDecimal = mismatchError("a decimal has too many digits")
)

// avroRenderer writes Avro's binary encoding as JSON.
type avroRenderer struct {
	output
	rest []byte

	tagOffsets []int          // where the objects begin that only name the branch of a union, in ascending order
	encodings  map[int][]byte // the bytes of each value by its offset in the JSON; nil unless an edit needs them
}

func (s *avroSchema) render(payload []byte) ([]byte, error) {
	var r avroRenderer
	err := r.renderPayload(s.root, payload)
	return r.text, err
}

func (r *avroRenderer) renderPayload(t *avroType, payload []byte) error {
	var err error
	r.output, err = newOutput(payload)
	if err != nil {
		return err
	}

	r.rest = payload
	if err := r.renderValue(t); err != nil {
		return err
	}
	if len(r.rest) > 0 {
		return errAvroLong
	}
	return r.checkLimits()
}

func (r *avroRenderer) renderValue(t *avroType) error {
	if err := r.checkLimits(); err != nil {
		return err
	}

	offset := len(r.text)
	data := r.rest
	err := r.renderByKind(t)
	if r.encodings != nil {
		r.encodings[offset] = data[:len(data)-len(r.rest)]
	}
	return err
}

func (r *avroRenderer) renderByKind(t *avroType) error {
	switch t.kind {
	case "null":
		r.write("null")
		return nil
	case "boolean":
		return r.renderBoolean()
	case "int", "long":
		return r.renderInteger(t)
	case "float":
		return r.renderFloat(32)
	case "double":
		return r.renderFloat(64)
	case "string":
		return r.renderString()
	case "bytes", "fixed":
		return r.renderBytes(t)
	case "enum":
		return r.renderEnum(t)
	case "record":
		return r.renderRecord(t)
	case "array":
		return r.renderBlocks(t, '[', ']')
	case "map":
		return r.renderBlocks(t, '{', '}')
	default:
		return r.renderUnion(t)
	}
}

func (r *avroRenderer) readLong() (int64, error) {
	value, size := binary.Varint(r.rest)
	switch {
	case size == 0:
		return 0, errAvroShort
	case size < 0:
		return 0, errAvroRange
	}

	r.rest = r.rest[size:]
	return value, nil
}

func (r *avroRenderer) readIndex(count int) (int, error) {
	index, err := r.readLong()
	if err == nil && (index < 0 || index >= int64(count)) {
		return 0, errAvroRange
	}
	return int(index), err
}

func (r *avroRenderer) readFixed(size int64) ([]byte, error) {
	switch {
	case size < 0:
		return nil, errAvroRange
	case size > int64(len(r.rest)):
		return nil, errAvroShort
	}

	data := r.rest[:size]
	r.rest = r.rest[size:]
	return data, nil
}

func (r *avroRenderer) readBytes() ([]byte, error) {
	size, err := r.readLong()
	if err != nil {
		return nil, err
	}
	return r.readFixed(size)
}

func (r *avroRenderer) renderBoolean() error {
	data, err := r.readFixed(1)
	if err != nil {
		return err
	}
	if data[0] > 1 {
		return errAvroRange
	}

	r.text = strconv.AppendBool(r.text, data[0] == 1)
	return nil
}

func (r *avroRenderer) renderInteger(t *avroType) error {
	value, err := r.readLong()
	if err != nil {
		return err
	}
	if t.kind == "int" && value != int64(int32(value)) {
		return errAvroRange
	}

	if t.clock != nil {
		if moment, ok := t.clock.toTime(value); ok {
			r.text = appendTime(r.text, moment, t.clock.layout)
			return nil
		}
	}
	r.text = strconv.AppendInt(r.text, value, 10)
	return nil
}

func (r *avroRenderer) renderFloat(bits int) error {
	data, err := r.readFixed(int64(bits / 8))
	if err != nil {
		return err
	}

	var f float64
	if bits == 32 {
		f = float64(math.Float32frombits(binary.LittleEndian.Uint32(data)))
	} else {
		f = math.Float64frombits(binary.LittleEndian.Uint64(data))
	}
	r.text = appendFloat(r.text, f, bits)
	return nil
}

func (r *avroRenderer) renderString() error {
	data, err := r.readBytes()
	r.text = appendString(r.text, data)
	return err
}

func (r *avroRenderer) renderBytes(t *avroType) error {
	var data []byte
	var err error
	if t.kind == "fixed" {
		data, err = r.readFixed(int64(t.size))
	} else {
		data, err = r.readBytes()
	}
	if err != nil {
		return err
	}

	switch t.logical {
	case "decimal":
		return r.renderDecimal(data, int64(t.scale))
	case "big-decimal":
		return r.renderBigDecimal(data)
	case "uuid":
		r.text = appendString(r.text, uuid.UUID(data).String())
	default:
		r.text = appendBase64(r.text, data)
	}
	return nil
}

func (r *avroRenderer) renderDecimal(unscaled []byte, scale int64) error {
	if !isPrintableDecimal(unscaled, scale) {
		return errHugeDecimal
	}

	r.text = appendDecimal(r.text, unscaled, int(scale))
	return nil
}

func (r *avroRenderer) renderBigDecimal(data []byte) error {
	content := avroRenderer{rest: data}
	unscaled, err := content.readBytes()
	if err != nil {
		return err
	}

	scale, err := content.readLong()
	if err != nil {
		return err
	}
	return r.renderDecimal(unscaled, scale)
}

func (r *avroRenderer) renderEnum(t *avroType) error {
	index, err := r.readIndex(len(t.symbols))
	if err != nil {
		return err
	}

	r.text = appendString(r.text, t.symbols[index])
	return nil
}

func (r *avroRenderer) renderRecord(t *avroType) error {
	r.open('{')
	for _, field := range t.fields {
		r.beginItem()
		r.write(field.prefix)
		if err := r.renderValue(field.typ); err != nil {
			return err
		}
	}
	return r.close('}')
}

// renderBlocks writes an array or a map.
func (r *avroRenderer) renderBlocks(t *avroType, opening, closing byte) error {
	r.open(opening)
	for {
		count, err := r.readBlockCount()
		if err != nil {
			return err
		}
		if count == 0 {
			return r.close(closing)
		}

		for range count {
			if err := r.renderElement(t); err != nil {
				return err
			}
		}
	}
}

func (r *avroRenderer) readBlockCount() (int64, error) {
	count, err := r.readLong()
	switch {
	case err != nil || count >= 0:
		return count, err
	case count == math.MinInt64:
		return 0, errAvroRange
	}

	_, err = r.readLong() // a negative count is followed by the size of the block
	return -count, err
}

func (r *avroRenderer) renderElement(container *avroType) error {
	r.beginItem()
	if container.kind == "map" {
		keyOffset := len(r.text)
		key := r.rest
		if err := r.renderString(); err != nil {
			return err
		}
		if r.encodings != nil {
			r.encodings[keyOffset] = key[:len(key)-len(r.rest)]
		}
		r.write(":")
	}
	return r.renderValue(container.element)
}

func (r *avroRenderer) renderUnion(t *avroType) error {
	index, err := r.readIndex(len(t.fields))
	if err != nil {
		return err
	}

	branch := t.fields[index]
	if !t.isTagged || branch.typ.kind == "null" {
		return r.renderValue(branch.typ)
	}

	r.tagOffsets = append(r.tagOffsets, len(r.text))
	r.open('{')
	r.write(branch.prefix)
	if err := r.renderValue(branch.typ); err != nil {
		return err
	}
	return r.close('}')
}
