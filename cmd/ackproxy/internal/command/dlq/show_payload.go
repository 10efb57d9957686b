package dlq

import (
	"bytes"
	"encoding/json/jsontext"
	"fmt"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli"
	"github.com/ackproxy/ackproxy/cmd/ackproxy/internal/cli/term"
	"github.com/ackproxy/ackproxy/internal/kafka/serde"
	"github.com/ackproxy/ackproxy/internal/util/english"
)

// payloadOptions say how "dlq show" prints keys and values.
type payloadOptions struct {
	decoder   *serde.Decoder
	onlyValue *valueChoice // nil without --value-only
}

// decodedKeyValue is the JSON form of a decoded key and value.
type decodedKeyValue struct {
	KeyFormat   serde.Format   `json:"key_format"`
	KeySchemaID int            `json:"key_schema_id,omitzero"`
	KeyJSON     jsontext.Value `json:"key_json,omitzero"`
	KeyError    string         `json:"key_error,omitzero"`

	ValueFormat   serde.Format   `json:"value_format"`
	ValueSchemaID int            `json:"value_schema_id,omitzero"`
	ValueJSON     jsontext.Value `json:"value_json,omitzero"`
	ValueError    string         `json:"value_error,omitzero"`

	key, value serde.Decoded
}

func (i *inspection) decodeKeyValue(record *kgo.Record) decodedKeyValue {
	key := i.payloads.decoder.Decode(cli.ContextOf(i.cmd), record.Key)
	value := i.payloads.decoder.Decode(cli.ContextOf(i.cmd), record.Value)
	return decodedKeyValue{
		KeyFormat:   key.Format,
		KeySchemaID: key.SchemaID,
		KeyJSON:     jsonOf(key),
		KeyError:    errorTextOf(key),

		ValueFormat:   value.Format,
		ValueSchemaID: value.SchemaID,
		ValueJSON:     jsonOf(value),
		ValueError:    errorTextOf(value),

		key:   key,
		value: value,
	}
}

// jsonOf leaves out plain JSON, which the output has as text. It also leaves out JSON with a repeated name or half of a
// surrogate pair, for which strict parsers would refuse the whole line.
func jsonOf(decoded serde.Decoded) jsontext.Value {
	if decoded.SchemaID == 0 || !decoded.IsJSON() || !jsontext.Value(decoded.Text).IsValid() {
		return nil
	}
	return decoded.Text
}

func errorTextOf(decoded serde.Decoded) string {
	if decoded.Err == nil {
		return ""
	}
	return decoded.Err.Error()
}

var schemaFormatNames = map[serde.Format]string{
	serde.FormatAvro:       "Avro",
	serde.FormatProtobuf:   "Protobuf",
	serde.FormatJSONSchema: "JSON Schema",
}

// longBytes is the size of a LongSerializer's output, which often begins like the wire format.
const longBytes = 8

// formatDecoded is like formatBytes, for a key or value that may have a schema.
func formatDecoded(data []byte, decoded serde.Decoded) string {
	switch {
	case decoded.SchemaID == 0 && decoded.IsJSON() && !decoded.HidesByteOrderMark(data):
		return formatBytes(onOneLine(decoded.Text))
	case decoded.SchemaID == 0, decoded.Err != nil && len(data) == longBytes:
		return formatBytes(data)
	case decoded.Err != nil:
		cause := term.Visible(decoded.Err.Error())
		return fmt.Sprintf("(schema %d, not decoded: %s) %s", decoded.SchemaID, cause, formatBytes(data))
	}

	shown, remark := cutForPrinting(onOneLine(decoded.Text))
	text := escapeInvisible(strings.ToValidUTF8(string(shown), "")) // the cut may have split a character
	return fmt.Sprintf("(%s, schema %d) %s%s", schemaFormatNames[decoded.Format], decoded.SchemaID, text, remark)
}

// onOneLine takes JSON, in which tabs and line breaks can only be white space.
func onOneLine(json []byte) []byte {
	if !bytes.ContainsAny(json, "\t\r\n") {
		return json
	}

	compact := jsontext.Value(bytes.Clone(json))
	if err := compact.Compact(); err != nil {
		return json
	}
	return compact
}

// escapeInvisible makes JSON safe for a terminal. Unlike term.Visible, it leaves it JSON with the same value.
func escapeInvisible(json string) string {
	var out strings.Builder
	for _, char := range json {
		switch {
		case char == '\r': // only white space, which could overwrite a line
		case char == '\n' || char == '\t' || unicode.IsPrint(char):
			out.WriteRune(char)
		default:
			for _, unit := range utf16.AppendRune(nil, char) {
				fmt.Fprintf(&out, `\u%04x`, unit)
			}
		}
	}
	return out.String()
}

func cutForPrinting(data []byte) (shown []byte, remark string) {
	if len(data) <= serde.MaxPrintedBytes {
		return data, ""
	}

	rest := english.Count(len(data)-serde.MaxPrintedBytes, "more byte")
	return data[:serde.MaxPrintedBytes], fmt.Sprintf(" (%s: use -o json)", rest)
}

// formatBytes returns data as one line that is safe for a terminal. Remarks are in parentheses.
func formatBytes(data []byte) string {
	if data == nil {
		return "(null)"
	}
	shown, remark := cutForPrinting(data)

	isBinary := func(r rune) bool { return unicode.IsControl(r) && !strings.ContainsRune("\t\n\r\a\x1b", r) }
	if !utf8.Valid(data) || bytes.ContainsFunc(data, isBinary) {
		return fmt.Sprintf("(hex) %x%s", shown, remark)
	}

	text := strings.ToValidUTF8(string(shown), "") // the cut may have split a character
	isAmbiguous := text == "" || text != strings.TrimSpace(text) || strings.ContainsAny(text[:1], `("`)
	if isAmbiguous {
		return strconv.Quote(text) + remark
	}
	return term.Visible(text) + remark
}
