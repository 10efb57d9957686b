// Package serde turns the keys and values of records into text for people, and an edited text back into bytes. It knows
// text, JSON, and Avro, Protobuf and JSON Schema in Confluent's wire format.
package serde

import (
	"context"
	"errors"
)

// Format says how a key or value is encoded.
type Format string

// The values of Format.
const (
	FormatNull       Format = "null"
	FormatText       Format = "text"
	FormatJSON       Format = "json"
	FormatAvro       Format = "avro"
	FormatProtobuf   Format = "protobuf"
	FormatJSONSchema Format = "json_schema"
	FormatBinary     Format = "binary" // it could not be decoded
)

// Decoded is a key or value as people read it.
type Decoded struct {
	Format   Format
	SchemaID int    // 0 if the data is not in the wire format
	Text     []byte // JSON if IsJSON says so; it may share the memory of the data
	Err      error  // why the data could not be decoded; the format is then FormatBinary
}

// IsJSON reports whether Text is JSON.
func (d Decoded) IsJSON() bool {
	return d.Format != FormatNull && d.Format != FormatText && d.Format != FormatBinary
}

// Decoder decodes keys and values. It is safe for concurrent use. A nil Decoder has no schema registry.
type Decoder struct{}

// Decode returns the readable form of a key or value.
func (d *Decoder) Decode(_ context.Context, data []byte) Decoded {
	return Decoded{Format: FormatText, Text: data}
}

// SearchText returns the Text and Err of Decode. It is for searches, so it does not check whether a text is JSON.
func (d *Decoder) SearchText(_ context.Context, data []byte) ([]byte, error) {
	return data, nil
}

// Edit encodes the edited form of what Decode has returned for original.
func (d *Decoder) Edit(_ context.Context, _, _ []byte) ([]byte, error) {
	return nil, errors.ErrUnsupported
}

// Fields returns the values at a path in a text of SearchText, as a filter compares them.
func (d *Decoder) Fields(_ context.Context, _ []byte, _ []string) ([]string, error) {
	return nil, errors.ErrUnsupported
}
