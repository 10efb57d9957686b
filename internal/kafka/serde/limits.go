package serde

import (
	"errors"
	"fmt"
)

// Limits, which bound the time and memory that one value can cost.
const (
	// MaxShownBytes is the longest Text that callers show whole. Edit refuses an original with a longer one.
	MaxShownBytes = 256 << 10
	// MaxPrintedBytes is where a list of values in a terminal cuts each. Edit refuses a text that was cut there.
	MaxPrintedBytes = 16 << 10
	// MaxEditedBytes limits an edited text. White space in JSON does not count.
	MaxEditedBytes = 2 * MaxShownBytes
	// MaxEncodedBytes is the largest Avro or Protobuf value that is decoded. Text and JSON have no such limit.
	MaxEncodedBytes = 8 << 20
	// MaxDecodedBytes limits the JSON of an Avro or Protobuf value.
	MaxDecodedBytes = 16 << 20
	// MaxDepth limits the nesting of objects and arrays.
	MaxDepth = 100
	// MaxSchemaBytes limits a schema together with its references.
	MaxSchemaBytes = 2 << 20
	// MaxSchemaReferences limits the direct and indirect references of a schema.
	MaxSchemaReferences = 200
)

var (
	errTooDeep  = fmt.Errorf("the data is nested more than %d levels deep", MaxDepth)
	errTooLarge = fmt.Errorf("the data is too large to decode (the limit is %d MiB)", MaxEncodedBytes>>20)
	errTooLong  = errors.New("the data has too many items to decode")
)

// output is the JSON of a value while it is written, with the limits that apply to it.
type output struct {
	text    []byte
	maxSize int
	depth   int
}

func newOutput(payload []byte) (output, error) {
	if len(payload) > MaxEncodedBytes {
		return output{}, errTooLarge
	}

	// Nulls and defaults take no bytes, so without this ratio a tiny value could cost as much as the largest.
	const maxGrowth = 1024
	maxSize := min(MaxShownBytes+maxGrowth*int64(len(payload)), MaxDecodedBytes)
	return output{text: make([]byte, 0, 128+len(payload)*3/2), maxSize: int(maxSize)}, nil
}

func (o *output) checkLimits() error {
	switch {
	case o.depth > MaxDepth:
		return errTooDeep
	case len(o.text) > o.maxSize:
		return errTooLong
	}
	return nil
}

func (o *output) open(bracket byte) {
	o.depth++
	o.text = append(o.text, bracket)
}

func (o *output) close(bracket byte) error {
	err := o.checkLimits()
	o.depth--
	o.text = append(o.text, bracket)
	return err
}

// beginItem writes the comma before each item or member but the first.
func (o *output) beginItem() {
	if last := o.text[len(o.text)-1]; last != '{' && last != '[' {
		o.text = append(o.text, ',')
	}
}

func (o *output) write(text string) {
	o.text = append(o.text, text...)
}
