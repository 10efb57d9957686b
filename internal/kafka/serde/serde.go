// Package serde turns the keys and values of records into text for people, and an edited text back into bytes. It knows
// text, JSON, and Avro, Protobuf and JSON Schema in Confluent's wire format.
//
// Libraries fetch and compile the schemas. The package walks the encoded bytes itself, because an edit copies the bytes
// of each unchanged field, and a library's decoder does not say where they are.
package serde

import (
	"context"
	"encoding/binary"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"math"
)

// Format says how a key or value is encoded.
type Format string

// The values of Format.
const (
	FormatNull       Format = "null"
	FormatText       Format = "text"
	FormatJSON       Format = "json" // an object, an array or a string; a bare number such as 48213 is text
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

// Indented returns the whole Text, with one field on each line if it is JSON of at most MaxShownBytes. Numbers and
// strings stay as they are written.
func (d Decoded) Indented() []byte {
	if !d.IsJSON() || len(d.Text) > MaxShownBytes {
		return d.Text
	}

	indented, err := jsontext.AppendFormat(nil, d.Text, lenientJSON, jsontext.PreserveRawStrings(true),
		jsontext.WithIndent("  "))
	if err != nil {
		return d.Text
	}
	return indented
}

// Errors of data that could not be decoded.
var (
	ErrNoRegistry = errors.New("no schema registry is configured")
	ErrBinary     = errors.New("the data is neither text nor in Confluent's wire format")
)

// HidesByteOrderMark reports whether the data of a Decoded begins with one, and its Text does not.
func (d Decoded) HidesByteOrderMark(data []byte) bool {
	return d.Format == FormatJSON && len(trimBOM(data)) < len(data)
}

// Decoder decodes keys and values. It is safe for concurrent use. A nil Decoder has no schema registry.
type Decoder struct {
	schemas     *schemaCache
	registryErr error // why there are no schemas
}

// NewDecoder returns a Decoder that fetches each schema when it first needs it. If the settings are wrong, only the
// values that need a schema fail.
func NewDecoder(registry Registry) *Decoder {
	client, err := newRegistryClient(registry)
	if err != nil {
		return NewDecoderWithoutRegistry(err)
	}
	return &Decoder{schemas: newSchemaCache(client.loadSchema)}
}

// NewDecoderWithoutRegistry returns a Decoder for which each value that needs a schema fails with cause.
func NewDecoderWithoutRegistry(cause error) *Decoder {
	return &Decoder{registryErr: cause}
}

// schema is a compiled schema. A payload is the data behind the schema id.
type schema interface {
	format() Format
	// render returns the payload as JSON.
	render(payload []byte) ([]byte, error)
	// edit returns the payload with the changes between the JSON of render and its edited form.
	edit(payload []byte, shown, edited *node) ([]byte, error)
}

// headerSize is the length of the magic byte and the schema id.
const headerSize = 5

// schemaID returns 0 for data that is not in the wire format. Ids are positive, so a small number of Kafka's
// LongSerializer has none.
func schemaID(data []byte) int {
	if len(data) < headerSize || data[0] != 0 {
		return 0
	}

	id := binary.BigEndian.Uint32(data[1:])
	if id > math.MaxInt32 {
		return 0
	}
	return int(id)
}

func (d *Decoder) findSchema(ctx context.Context, id int) (schema, error) {
	switch {
	case d == nil:
		return nil, ErrNoRegistry
	case d.registryErr != nil:
		return nil, d.registryErr
	}
	return d.schemas.get(ctx, id)
}

// Decode returns the readable form of a key or value. JSON with more than MaxDepth levels counts as text.
func (d *Decoder) Decode(ctx context.Context, data []byte) Decoded {
	if data == nil {
		return Decoded{Format: FormatNull}
	}
	if id := schemaID(data); id != 0 {
		return d.decodeWithSchema(ctx, id, data[headerSize:])
	}
	if !isText(data) {
		return Decoded{Format: FormatBinary, Err: ErrBinary}
	}

	body := trimBOM(data)
	if !isPlainJSON(body) {
		return Decoded{Format: FormatText, Text: data}
	}
	return Decoded{Format: FormatJSON, Text: unescapeJSON(body)}
}

func (d *Decoder) decodeWithSchema(ctx context.Context, id int, payload []byte) Decoded {
	schema, err := d.findSchema(ctx, id)
	if err != nil {
		return Decoded{Format: FormatBinary, SchemaID: id, Err: err}
	}

	text, err := schema.render(payload)
	if err != nil {
		return Decoded{Format: FormatBinary, SchemaID: id, Err: err}
	}
	return Decoded{Format: schema.format(), SchemaID: id, Text: text}
}

// SearchText returns the Text and Err of Decode. It is for searches, so it checks whether a text is JSON only if it has
// escapes that hide characters. Without these it does not allocate.
func (d *Decoder) SearchText(ctx context.Context, data []byte) ([]byte, error) {
	if isText(data) && indexNeedlessEscape(data) < 0 {
		return data, nil
	}

	decoded := d.Decode(ctx, data)
	return decoded.Text, decoded.Err
}

// mismatchError says that a payload was not written with its schema.
func mismatchError(problem string) error {
	return fmt.Errorf("the data does not match its schema: %s", problem)
}
