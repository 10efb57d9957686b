package serde_test

import (
	"bytes"
	"fmt"
	"math/big"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/ackproxy/ackproxy/internal/kafka/serde"
)

func TestUnchangedTextGivesTheOriginal(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	for _, original := range [][]byte{s.avroValue, s.protoValue, s.jsonValue, []byte(jsonOrderText + "\n"),
		[]byte("\ufeff{}"), []byte("one"), []byte("one\ntwo\n"), []byte("one\r\ntwo\nthree"), []byte("\ufeffone"), {}} {
		shown := string(s.decoder.Decode(t.Context(), original).Indented())
		saved := strings.TrimSuffix(strings.ReplaceAll(shown, "\r", ""), "\n") + "\n"
		windows := "\ufeff" + strings.ReplaceAll(strings.TrimPrefix(saved, "\ufeff"), "\n", "\r\n")

		for _, text := range []string{shown, saved, windows} {
			got, err := s.decoder.Edit(t.Context(), original, []byte(text))
			if !bytes.Equal(got, original) || got == nil {
				t.Errorf("the text %q gives %q, %v; want the original %q", text, got, err, original)
			}
		}
	}
}

func TestEditAvro(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	for _, c := range []struct {
		from, to, field string
		value           any
	}{
		{from: `993`, to: `992`, field: "id", value: int64(9007199254740992)},
		{from: `"Müller <b>"`, to: `null`, field: "customer", value: object{"id": "cus_1019", "name": nil}},
		{from: `"cents":5`, to: `"cents":6`, field: "payment", value: object{"shop.Refund": object{"cents": 6}}},
		{from: `Refund`, to: `Charge`, field: "payment", value: object{"shop.Charge": object{"cents": 5}}},
		{from: `{"Refund":{"cents":5}}`, to: `null`, field: "payment"},
		{from: `"12.50"`, to: `-13.1`, field: "total", value: big.NewRat(-131, 10)},
		{from: `09:30:00.25Z`, to: `11:00:00+01:00`, field: "at", value: time.Date(2026, 1, 15, 10, 0, 0, 0, time.UTC)},
		{from: `0.1`, to: `0.3`, field: "weight", value: float32(0.3)},
		{from: `"NaN"`, to: `1e300`, field: "score", value: 1e300},
		{from: `PAID`, to: `NEW`, field: "state", value: "NEW"},
		{from: `true`, to: `false`, field: "gift", value: false},
		{from: `/wA=`, to: `AQ==`, field: "token", value: []byte{1}},
		{from: `{"sku":"a","count":{"long":1}},`, to: ``, field: "items",
			value: []any{object{"sku": "b", "count": object{"int": 2}}}},
		{from: `"k":"v"`, to: `"l":"w"`, field: "labels", value: object{"l": "w"}},
	} {
		order := newAvroOrder()
		order[c.field] = c.value
		want := s.avro.Encode(order)
		if got, err := s.edit(t, s.avroValue, c.from, c.to); !bytes.Equal(got, want) {
			t.Errorf("%s to %s: got %x, %v\nwant %x", c.from, c.to, got, err, want)
		}
	}
}

func TestEditProtobuf(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	for _, c := range [][2]string{
		{`993`, `995`}, {`"Müller <b>"`, `""`}, {`"Müller <b>"`, `null`}, {`refund`, `charge`}, {`-5`, `0`},
		{`00.25Z`, `01Z`}, {`1.500s`, `-2s`}, {`"tip":0`, `"tip":3`}, {`"tip":0`, `"tip":null`}, {`"x"]`, `{"y":[]}]`},
		{`"c":true`, `"c":null`}, {`"c":true`, `"c":false,"d":0`}, {`{"sku":"a","count":1},`, ``}, {`"7"`, `"-8"`},
		{`"count":0`, `"count":4`}, {`[-1,2]`, `[-1,0,2]`}, {`[-1,2]`, `[]`}, {`NEW`, `PAID`}, {`"NEW"`, `9`},
		{`"gift":false`, `"gift":true`}, {`"floor":null`, `"floor":0`}, {`"NaN"`, `0`}, {`/wA=`, ``},
	} {
		got, err := s.edit(t, s.protoValue, c[0], c[1])
		if err != nil {
			t.Errorf("%s to %s: %v", c[0], c[1], err)
			continue
		}

		want := s.proto.Encode(replaceOnce(t, protoOrderJSON, c[0], c[1]))
		if !proto.Equal(s.proto.Decode(got), s.proto.Decode(want)) || len(got) != len(want) {
			t.Errorf("%s to %s: got %x\nwant %x", c[0], c[1], got, want)
		}
	}
}

func TestUnknownFieldsFollowTheirItems(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	item := func(sku string, count, unknown byte) string {
		return fmt.Sprintf("\x4a\x0a\x0a\x01%s\x15%c\x00\x00\x00\x78%c", sku, count, unknown)
	}
	frame := func(items ...string) []byte { return s.proto.Frame([]byte("\x00" + strings.Join(items, ""))) }
	original := frame(item("a", 1, 11), item("b", 2, 22))

	for items, want := range map[string][]byte{
		`{"sku":"b","count":2},{"sku":"a","count":1}`: frame(item("b", 2, 22), item("a", 1, 11)),
		`{"sku":"b","count":3}`:                       frame(item("b", 3, 22)),
		`{"sku":"c"},{"sku":"a","count":5},{"sku":"b","count":2}`: frame("\x4a\x03\x0a\x01c", item("a", 5, 11),
			item("b", 2, 22)),
	} {
		if got, err := s.edit(t, original, `{"sku":"a","count":1},{"sku":"b","count":2}`, items); !bytes.Equal(got, want) {
			t.Errorf("the items %s give %x, %v\nwant %x", items, got, err, want)
		}
	}
}

func TestEditKeepsOtherBytes(t *testing.T) {
	t.Parallel()
	const spaced = "{ \"b\" : 1.50,\n\t\"a\" : [1e3, \"\\u00fc\"] }\n"
	for _, c := range []struct{ original, edited, want string }{
		{original: spaced, edited: `{"a":[1000,"ü"],"b":2}`, want: "{ \"b\" : 2,\n\t\"a\" : [1e3, \"\\u00fc\"] }\n"},
		{original: spaced, edited: `{"a":["ü"]}`, want: "{ \"a\" : [\"\\u00fc\"] }\n"},
		{original: `{"a": 1}`, edited: `{"n": { "x": 1.0 }, "a": 1}`, want: `{"a": 1,"n": {"x":1.0}}`},
		{original: `[1, 2]`, edited: `[1,2,3]`, want: `[1, 2, 3]`},
		{original: "one\r\ntwo", edited: "one\nnew\n2\n", want: "one\r\nnew\r\n2"},
		{original: "one", edited: "\xff\xfe2\x00\r\x00\n\x00", want: "2"},
		{original: `{"a": 1`, edited: "{\"a\": 1}\n", want: `{"a": 1}`},
	} {
		var decoder *serde.Decoder
		if got, err := decoder.Edit(t.Context(), []byte(c.original), []byte(c.edited)); string(got) != c.want {
			t.Errorf("%q edited to %q gives %q, %v; want %q", c.original, c.edited, got, err, c.want)
		}
	}
}

func TestEditJSONSchema(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	for _, c := range [][2]string{{`1.50`, `2`}, {`NEW`, `PAID`}, {`{}`, `{"any":1}`}, {`"a"}]`, `"a"},{"sku":"b"}]`},
		{`1.50}`, `1.50, "note": null}`}} {
		want := s.json.Frame([]byte(replaceOnce(t, jsonOrderText, c[0], c[1])))
		if got, err := s.edit(t, s.jsonValue, c[0], c[1]); !bytes.Equal(got, want) {
			t.Errorf("%s to %s: got %q, %v; want %q", c[0], c[1], got, err, want)
		}
	}
}

func TestEditRefuses(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	plain := []byte(`{"a":1,"id":9007199254740993}`)
	for _, c := range []struct {
		data           []byte
		from, to, want string
	}{
		{s.avroValue, `"name"`, `"nmae"`, "field customer.nmae is not in the schema, which has id, name"},
		{s.avroValue, `"gift":true,`, ``, "field gift is missing"},
		{s.avroValue, `"gift":true`, `"gift":true,"gift":false`, "field gift appears twice"},
		{s.avroValue, `"sku":"b"`, `"sku":2`, "field items.1.sku must be a string, not a number"},
		{s.avroValue, `"cents":5`, `"cents":5.5`, "field payment.Refund.cents must be a whole number"},
		{s.avroValue, `"cents":5`, `"cents":2147483648`, "cents does not fit"},
		{s.avroValue, `"cents":5`, `"cents":1e999999999`, "cents has too many digits"},
		{s.avroValue, `{"Refund":{"cents":5}}`, `{"cents":5}`, "field payment is a union"},
		{s.avroValue, `12.50`, `12.505`, "field total would be rounded"},
		{s.avroValue, `12.50`, `12,50`, "field total must be a decimal"},
		{s.avroValue, `12.50`, `10000`, "field total is too large"},
		{s.avroValue, `00.25Z`, `00.2501Z`, "field at would be rounded"},
		{s.avroValue, `2026-02-01`, `01/02/2026`, `field due must be written like "2026-01-15"`},
		{s.avroValue, `0.1`, `16777217`, "field weight would be rounded"},
		{s.avroValue, `0.1`, `1e39`, "field weight does not fit"},
		{s.avroValue, `PAID`, `paid`, "field state must be one of NEW, PAID"},
		{s.avroValue, `/wA=`, `!`, "field token must be base64"},
		{s.avroValue, avroOrderJSON, `[]`, "the value must be an object"},
		{s.protoValue, `"sku":"c"`, `"SKU":"c"`, "field shelves.7.SKU is not in the schema"},
		{s.protoValue, `"7"`, `"7.0"`, "is not a valid key"},
		{s.protoValue, `"refund"`, `"charge":{},"refund"`, "field refund cannot be set together with charge"},
		{s.protoValue, `"floor":null`, `"floor":-1`, "field floor does not fit"},
		{s.protoValue, `"gift":false`, `"gift":null`, "field gift must be true or false"},
		{s.protoValue, `"tip":0`, `"tip":"0"`, "field tip must be a number"},
		{s.protoValue, `[1,null`, `[9007199254740993,null`, "field extra.a.0 would be rounded"},
		{s.protoValue, `00.25Z`, `00.0000000001Z`, "field at would be rounded"},
		{s.jsonValue, `"city"`, `"town"`, "field address.town is not in the schema"},
		{s.jsonValue, `"sku"`, `"skew"`, "field items.0.skew is not in the schema"},
		{s.jsonValue, `7`, `"7"`, "field id must be of the type integer"},
		{s.jsonValue, `"id": 7, `, ``, "field id is missing"},
		{s.jsonValue, `NEW`, `OLD`, "field state must be one of"},
		{plain, `}`, ``, "incomplete"},
		{plain, `}`, `} (12 more bytes: use -o json)`, "more text after"},
		{plain, `1,`, "1,\n,", "line 2 is not valid JSON"},
		{plain, `1,"id":9007199254740993`, `2,"id":9007199254740992`, "field id has lost digits"},
		{[]byte("one"), "one", "\n", "empty"},
		{[]byte("one"), "one", "\xfc", "not text in UTF-8"},
	} {
		_, err := s.edit(t, c.data, c.from, c.to)
		wantError(t, c.from+" to "+c.to, err, c.want)
	}

	for want, original := range map[string][]byte{"could not be decoded": s.avroValue[:9], "is null": nil} {
		_, err := s.decoder.Edit(t.Context(), original, []byte("{}"))
		wantError(t, "an original without text", err, want)
	}
}

func TestEditRefusesCutText(t *testing.T) {
	t.Parallel()
	var original string
	for i := 0; len(original) < 2*serde.MaxPrintedBytes; i++ {
		original += fmt.Sprint("word", i, " ")
	}

	var decoder *serde.Decoder
	const remark = " (16,390 more bytes: use -o json)"
	corrected := "W" + original[1:]
	printed := corrected[:serde.MaxPrintedBytes]
	for _, cut := range []string{printed, printed + "\n", printed + remark, original[:80] + "…"} {
		_, err := decoder.Edit(t.Context(), []byte(original), []byte(cut))
		wantError(t, "a text that ends with "+cut[len(cut)-20:], err, "shown cut")
	}

	if got, err := decoder.Edit(t.Context(), []byte(original), []byte(corrected)); string(got) != corrected {
		t.Errorf("the whole text gives %d bytes, %v; want its %d", len(got), err, len(corrected))
	}
}
