package serde_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math/big"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/ackproxy/ackproxy/internal/kafka/serde"
)

func TestDecodeWithoutSchema(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("a", 40)
	for _, c := range []struct {
		data   string
		format serde.Format
		text   string
	}{
		{data: "", format: serde.FormatText},
		{data: "48213", format: serde.FormatText, text: "48213"},
		{data: "a\tb\r\n\x1b[0m" + long, format: serde.FormatText, text: "a\tb\r\n\x1b[0m" + long},
		{data: `{broken \u00fc`, format: serde.FormatText, text: `{broken \u00fc`},
		{data: ` {"a": 1.50}`, format: serde.FormatJSON, text: ` {"a": 1.50}`},
		{data: `["M\u00fcller \u003cb\u003e a\/b \ud83d\ude00"]`, format: serde.FormatJSON, text: `["Müller <b> a/b 😀"]`},
		{data: `["\\u00fc \u0022 \u001b \ud83d"]`, format: serde.FormatJSON, text: `["\\u00fc \" \u001b \ud83d"]`},
		{data: long + "\x01" + long, format: serde.FormatBinary},
		{data: long + "\xff" + long, format: serde.FormatBinary},
		{data: long + "\xc3", format: serde.FormatBinary},
		{data: "\x00\x00\x00\x00\x00\x00\x00\x07", format: serde.FormatBinary},
	} {
		var decoder *serde.Decoder
		got := decoder.Decode(t.Context(), []byte(c.data))
		if got.Format != c.format || string(got.Text) != c.text || (got.Err != nil) != (c.format == serde.FormatBinary) {
			t.Errorf("Decode(%q) = %s %q, %v; want %s %q", c.data, got.Format, got.Text, got.Err, c.format, c.text)
		}

		text, err := decoder.SearchText(t.Context(), []byte(c.data))
		if string(text) != c.text || !errors.Is(err, got.Err) {
			t.Errorf("SearchText(%q) = %q, %v; want %q, %v", c.data, text, err, c.text, got.Err)
		}
	}
}

func TestNullAndMissingRegistry(t *testing.T) {
	t.Parallel()
	var decoder *serde.Decoder
	if got := decoder.Decode(t.Context(), nil); got.Format != serde.FormatNull || got.Err != nil {
		t.Errorf("null is decoded as %+v; want the format null", got)
	}

	got := decoder.Decode(t.Context(), []byte{0, 0, 0, 1, 2, 3})
	if got.Format != serde.FormatBinary || got.SchemaID != 258 || !errors.Is(got.Err, serde.ErrNoRegistry) {
		t.Errorf("without a registry, got %+v; want binary with the schema id 258, and ErrNoRegistry", got)
	}
}

func TestDecodeWithSchema(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	for _, c := range []struct {
		data   []byte
		format serde.Format
		id     int
		text   string
	}{
		{data: s.avroValue, format: serde.FormatAvro, id: s.avro.ID, text: avroOrderJSON},
		{data: s.protoValue, format: serde.FormatProtobuf, id: s.proto.ID, text: protoOrderJSON},
		{data: s.jsonValue, format: serde.FormatJSONSchema, id: s.json.ID,
			text: strings.Replace(jsonOrderText, `\u00f6`, "ö", 1)},
	} {
		got := s.decoder.Decode(t.Context(), c.data)
		if got.Format != c.format || got.SchemaID != c.id || string(got.Text) != c.text {
			t.Errorf("got %s %d %s, %v\nwant %s %d %s", got.Format, got.SchemaID, got.Text, got.Err, c.format, c.id, c.text)
		}

		cut := s.decoder.Decode(t.Context(), c.data[:len(c.data)-1])
		wantError(t, "a cut value in "+string(c.format), cut.Err, "does not match its schema")
	}
}

func TestAvroLogicalTypes(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	const id = "0f8fad5b-d9cb-469f-a165-70867728950e"
	for _, c := range []struct {
		schema string
		value  any
		text   string
	}{
		{schema: `"int","logicalType":"time-millis"`, value: 34200500, text: `"09:30:00.5"`},
		{schema: `"long","logicalType":"time-micros"`, value: 1, text: `"00:00:00.000001"`},
		{schema: `"int","logicalType":"date"`, value: -1, text: `"1969-12-31"`},
		{schema: `"long","logicalType":"timestamp-micros"`, value: -1, text: `"1969-12-31T23:59:59.999999Z"`},
		{schema: `"long","logicalType":"timestamp-nanos"`, value: 5, text: `"1970-01-01T00:00:00.000000005Z"`},
		{schema: `"long","logicalType":"local-timestamp-millis"`, value: 1000, text: `"1970-01-01T00:00:01"`},
		{schema: `"long","logicalType":"timestamp-millis"`, value: int64(1) << 62, text: `4611686018427387904`},
		{schema: `"fixed","name":"F","size":16,"logicalType":"uuid"`, value: id, text: `"` + id + `"`},
		{schema: `"fixed","name":"F","size":4,"logicalType":"decimal","precision":8,"scale":3`,
			value: big.NewRat(-1, 20), text: `"-0.050"`},
		{schema: `"bytes","logicalType":"decimal","precision":8`, value: big.NewRat(128, 1), text: `"128"`},
		{schema: `"bytes","logicalType":"decimal","precision":8`, value: big.NewRat(-128, 1), text: `"-128"`},
		{schema: `"bytes","logicalType":"big-decimal"`, value: big.NewRat(5, 4), text: `"1.25"`},
	} {
		schema := s.registry.AddAvro(`["null",{"type":` + c.schema + `}]`)
		want := schema.Encode(c.value)
		if got := s.show(t, want); got != c.text {
			t.Errorf("%s: %v is shown as %s; want %s", c.schema, c.value, got, c.text)
		}
		if got, err := s.edit(t, schema.Encode(nil), "null", c.text); !bytes.Equal(got, want) {
			t.Errorf("%s: %s is encoded as %x, %v; want %x", c.schema, c.text, got, err, want)
		}
	}
}

func TestProtobufBuiltinImportsAndMessageIndexes(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	text := `syntax = "proto3"; import "confluent/meta.proto"; import "confluent/types/decimal.proto";
		import "confluent/type/variant.proto";`
	for _, name := range strings.Fields("calendar_period color date datetime dayofweek decimal expr fraction interval " +
		"latlng money month phone_number postal_address quaternion timeofday") {
		text += `import "google/type/` + name + `.proto";`
	}
	schema := s.registry.Add(sr.TypeProtobuf, text+`message First {}
		message Second {
			map<string, string> labels = 1;
			message Price { confluent.type.Decimal net = 1 [(confluent.field_meta) = {rules: [{name: "positive"}]}]; }
		}`)

	const indexes = "\x04\x02\x00" // two indexes: 1 and 0
	value := schema.Frame([]byte(indexes + "\x0a\x08\x0a\x02\x04\xe2\x10\x04\x18\x02"))
	if got, want := s.show(t, value), `{"net":"12.50"}`; got != want {
		t.Errorf("got %s; want %s", got, want)
	}

	for edited, want := range map[string]string{
		"12.6":   "\x0a\x08\x0a\x02\x04\xec\x10\x04\x18\x02",
		"112.50": "\x0a\x08\x0a\x02\x2b\xf2\x10\x05\x18\x02", // a reader would round it to the old precision
		"1.255":  "\x0a\x08\x0a\x02\x04\xe7\x10\x04\x18\x03",
	} {
		if got, err := s.edit(t, value, "12.50", edited); !bytes.Equal(got, schema.Frame([]byte(indexes+want))) {
			t.Errorf("%s is encoded as %x, %v; want the message %x", edited, got, err, want)
		}
	}

	missing := s.decoder.Decode(t.Context(), schema.Frame([]byte("\x02\x04")))
	wantError(t, "a third message", missing.Err, "a message that the schema does not have")
}

func TestProtobufIsReadLikeItsParsersDo(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	schema := s.registry.AddProtobuf(`syntax = "proto2"; message M {
		optional int32 n = 1; optional M m = 2; repeated int32 list = 3; oneof o { int32 a = 4; int32 b = 5; }
		optional group G = 6 { required int32 x = 1; } }`)
	value := schema.Frame([]byte("\x00" +
		"\x08\x01\x08\x02\x0a\x00" + // the last scalar wins, and another wire type is unknown
		"\x12\x02\x08\x03\x12\x02\x18\x04" + // messages merge
		"\x18\x01\x1a\x02\x02\x03" + // a list may be packed or not
		"\x28\x01\x20\x02" + // the last member of a oneof wins
		"\x33\x08\x07\x34"))

	want := `{"n":2,"m":{"n":3,"m":null,"list":[4],"g":null},"list":[1,2,3],"a":2,"g":{"x":7}}`
	if got := s.show(t, value); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}

	edited, err := s.edit(t, value, `"x":7`, `"x":8`)
	if err != nil || !bytes.HasSuffix(edited, []byte("\x33\x08\x08\x34")) {
		t.Errorf("an edit in a group gave %x, %v; want the group with 8", edited, err)
	}
	_, err = s.edit(t, value, `"x":7`, ``)
	wantError(t, "removing a required field", err, "field g.x is missing")
}

func TestFields(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	plain := []byte(`{"a": {"n": 1.50, "s": "M\u00fcller", "z": null}, "m": [[1, 2], [3]], "x.y": true}`)
	for _, c := range []struct {
		data []byte
		path string
		want []string
	}{
		{data: plain, path: "a.n", want: []string{"1.50"}},
		{data: plain, path: "a.s", want: []string{"Müller"}},
		{data: plain, path: "a.z", want: []string{"null"}},
		{data: plain, path: "a", want: []string{`{"n":1.50,"s":"Müller","z":null}`}},
		{data: plain, path: "m", want: []string{"1", "2", "3"}},
		{data: plain, path: "m.1", want: []string{"3"}},
		{data: plain, path: "x.y", want: []string{"true"}},
		{data: plain, path: "n"},
		{data: plain, path: "a.n.x"},
		{data: []byte(`{"a":1} and more`), path: "a"},
		{data: []byte(`a`), path: "a"},
		{data: nil, path: "a"},
		{data: s.avroValue, path: "id", want: []string{"9007199254740993"}},
		{data: s.avroValue, path: "payment.cents", want: []string{"5"}},
		{data: s.avroValue, path: "payment.Refund.cents", want: []string{"5"}},
		{data: s.avroValue, path: "payment.Charge.cents"},
		{data: s.avroValue, path: "items.count", want: []string{"1", "2"}},
		{data: s.avroValue, path: "items.1.sku", want: []string{"b"}},
		{data: s.avroValue, path: "labels", want: []string{`{"k":"v"}`}},
		{data: s.protoValue, path: "gift", want: []string{"false"}},
		{data: s.protoValue, path: "customer.id", want: []string{"cus_1019"}},
		{data: s.jsonValue, path: "address.city", want: []string{"Köln"}},
	} {
		got, err := s.decoder.Fields(t.Context(), c.data, strings.Split(c.path, "."))
		if err != nil || !slices.Equal(got, c.want) {
			t.Errorf("%s in %q: got %q, %v; want %q", c.path, c.data, got, err, c.want)
		}
	}

	for _, data := range [][]byte{{0xff}, s.avroValue[:9]} {
		if _, err := s.decoder.Fields(t.Context(), data, []string{"id"}); err == nil {
			t.Errorf("Fields of %x has no error; want that of Decode", data)
		}
	}
}

func TestLimits(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	const levels = 10_000
	huge := bytes.Repeat([]byte("a"), 50<<20)
	deepJSON := []byte(strings.Repeat("[", levels) + strings.Repeat("]", levels))

	var deepProto []byte
	for range levels {
		deepProto = append(binary.AppendUvarint([]byte{0x0a}, uint64(len(deepProto))), deepProto...)
	}

	splitProto := append(binary.AppendUvarint([]byte{0x7a}, 4<<20), huge[:4<<20]...)
	for range 20 {
		splitProto = append(binary.AppendUvarint([]byte{0x0a, 0, 0x0a}, uint64(len(splitProto))), splitProto...)
	}

	avroList := s.registry.AddAvro(`{"type":"record","name":"L","fields":[{"name":"next","type":["null","L"]}]}`)
	endless := s.registry.Add(sr.TypeAvro, `{"type":"record","name":"L","fields":[{"name":"next","type":"L"}]}`)
	nulls := s.registry.AddAvro(`{"type":"array","items":"null"}`)
	protoList := s.registry.AddProtobuf(`syntax = "proto3"; message L { L next = 1; repeated int32 n = 2; }`)
	hugeSchema := s.registry.Add(sr.TypeAvro, `{"type":"int","doc":"`+string(huge[:5<<20])+`"}`)

	for name, c := range map[string]struct {
		data []byte
		want string
	}{
		"huge Avro":            {data: s.registry.AddAvro(`"string"`).Encode(string(huge)), want: "too large"},
		"huge Protobuf":        {data: protoList.Frame(append([]byte{0}, huge...)), want: "too large"},
		"deep Avro":            {data: avroList.Frame(append(bytes.Repeat([]byte{2}, levels), 0)), want: "levels deep"},
		"endless Avro":         {data: endless.Frame(nil), want: "levels deep"},
		"deep Protobuf":        {data: protoList.Frame(append([]byte{0}, deepProto...)), want: "levels deep"},
		"deep JSON Schema":     {data: s.json.Frame(deepJSON), want: "levels deep"},
		"2^62 nulls":           {data: nulls.Frame(binary.AppendVarint(nil, 1<<62)), want: "too many items"},
		"many fields":          {data: protoList.Frame([]byte("\x00" + strings.Repeat("\x10\x01", 1<<20))), want: "too many"},
		"merged at each level": {data: protoList.Frame(append([]byte{0}, splitProto...)), want: "too many"},
		"huge schema":          {data: hugeSchema.Frame([]byte{0}), want: "schema is too large"},
	} {
		wantError(t, name, s.decoder.Decode(t.Context(), c.data).Err, c.want)
	}

	hugeJSON := slices.Concat([]byte(`"`), huge, []byte(`"`))
	for want, data := range map[string][]byte{"shown cut": hugeJSON, "levels": deepJSON} {
		if text, err := s.decoder.SearchText(t.Context(), data); len(text) != len(data) {
			t.Errorf("a search gets %d of %d bytes, %v; want all", len(text), len(data), err)
		}
		if indented := s.decoder.Decode(t.Context(), data).Indented(); len(indented) != len(data) {
			t.Errorf("%d bytes are indented to %d; want them unchanged", len(data), len(indented))
		}
		_, err := s.decoder.Edit(t.Context(), data, []byte("[]"))
		wantError(t, "editing JSON beyond a limit", err, want)
	}

	for want, edited := range map[string][]byte{"larger than": huge, "levels deep": deepJSON} {
		_, err := s.decoder.Edit(t.Context(), s.avroValue, edited)
		wantError(t, "an edited text beyond a limit", err, want)
	}
}
