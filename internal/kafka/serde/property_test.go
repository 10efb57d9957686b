package serde_test

import (
	"bytes"
	"encoding/json/jsontext"
	"fmt"
	"math"
	"math/big"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// Each round builds the same random value twice, with another text in one field. The edit from the first text to the
// second must give the bytes of the second value, as an independent encoder has written them.

const oldMarker, newMarker = "OLD-TEXT", "the new text"

// generator makes random values, and puts its marker into one of their strings.
type generator struct {
	*rand.Rand
	marker      string
	untilMarked int
}

func newGenerator(seed uint64, marker string) *generator {
	random := rand.New(rand.NewPCG(seed, 0))
	return &generator{Rand: random, marker: marker, untilMarked: random.IntN(4)}
}

func (g *generator) text() string {
	g.untilMarked--
	if g.untilMarked == -1 {
		return g.marker
	}
	return pick(g, "", "Müller", "<b>", "a\"b\\", "\x00\n", "😀", "null")
}

func pick[T any](g *generator, choices ...T) T { return choices[g.IntN(len(choices))] }

func (g *generator) double() float64 {
	return pick(g, math.Float64frombits(g.Uint64()), math.Float64frombits(0x7ff8000000000abc), math.Inf(-1),
		math.Copysign(0, -1))
}

func (g *generator) avroOrder(s *shop) []byte {
	var items []any
	for range 2 + g.IntN(3) {
		items = append(items, object{"sku": g.text(), "count": object{pick(g, "int", "long"): g.Int32()}})
	}

	return s.avro.Encode(object{
		"id":       int64(g.Uint64()),
		"customer": object{"id": g.text(), "name": pick[any](g, nil, "\xff")},
		"payment":  object{pick(g, "shop.Charge", "shop.Refund"): object{"cents": g.Int32()}},
		"total":    big.NewRat(g.Int64N(1999999)-999999, 100),
		"at":       pick[any](g, int64(g.Uint64()), time.UnixMilli(g.Int64N(1<<42))),
		"due":      int32(g.Uint32()),
		"weight":   math.Float32frombits(g.Uint32()),
		"score":    g.double(),
		"state":    pick(g, "NEW", "PAID"),
		"gift":     pick(g, true, false),
		"token":    []byte{byte(g.Uint32())},
		"items":    append(items, object{"sku": g.text(), "count": object{"long": int64(g.Uint64())}}),
		"labels":   object{"k": g.text()},
	})
}

func (g *generator) protoOrder(s *shop) []byte {
	message := s.proto.Decode(s.protoValue)
	g.scramble(message)
	return s.proto.EncodeMessage(message)
}

// scramble changes the strings and the large numbers of a message, and adds unknown fields at each level.
func (g *generator) scramble(message protoreflect.Message) {
	unknown := protowire.AppendTag(nil, protowire.Number(100+g.IntN(100)), protowire.VarintType)
	message.SetUnknown(protowire.AppendVarint(unknown, g.Uint64()))

	fields := message.Descriptor().Fields()
	for i := range fields.Len() {
		field := fields.Get(i)
		value := message.Get(field)
		switch {
		case field.Name() == "extra":
		case field.IsMap():
			g.scramble(value.Map().Get(protoreflect.ValueOfInt32(7).MapKey()).Message())
		case field.IsList() && field.Message() != nil:
			for item := range value.List().Len() {
				g.scramble(value.List().Get(item).Message())
			}
		case field.Message() != nil && message.Has(field):
			g.scramble(value.Message())
		case field.Kind() == protoreflect.StringKind:
			message.Set(field, protoreflect.ValueOfString(g.text()))
		case field.Kind() == protoreflect.Int64Kind:
			message.Set(field, protoreflect.ValueOfInt64(int64(g.Uint64())>>g.IntN(64)))
		case field.Kind() == protoreflect.DoubleKind:
			message.Set(field, protoreflect.ValueOfFloat64(g.double()))
		}
	}
}

func (g *generator) plainJSON(*shop) []byte {
	var members []string
	for i := range 4 {
		text, _ := jsontext.AppendQuote(nil, g.text())
		other := pick(g, "1.50", "1E+2", "-0", fmt.Sprint(g.Uint64()), `"\u00fc\/"`, "[ ]", `{"z":1 ,"a":null}`)
		space := pick(g, "", " ", "\r\n\t")
		members = append(members, fmt.Sprintf(`%s"k%d"%s:[%s,%s%s]`, space, 9-i, space, other, space, text))
	}
	return []byte("{" + strings.Join(members, ",") + "}" + pick(g, "", "\n"))
}

func TestEditChangesOnlyTheEditedField(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	for format, generate := range map[string]func(*generator, *shop) []byte{
		"Avro":     (*generator).avroOrder,
		"Protobuf": (*generator).protoOrder,
		"JSON":     (*generator).plainJSON,
	} {
		for seed := range uint64(300) {
			original := generate(newGenerator(seed, oldMarker), s)
			want := generate(newGenerator(seed, newMarker), s)

			shown := string(s.decoder.Decode(t.Context(), original).Indented())
			edited := replaceOnce(t, shown, oldMarker, newMarker)
			if got, err := s.decoder.Edit(t.Context(), original, []byte(edited)); !bytes.Equal(got, want) {
				t.Fatalf("%s with the seed %d: got %x, %v\nwant %x", format, seed, got, err, want)
			}
		}
	}
}

// FuzzEdit checks that a value can be read again after any edit, and that nothing panics.
func FuzzEdit(f *testing.F) {
	s := newShop(f)
	f.Add(s.avroValue, strings.Replace(avroOrderJSON, "12.50", "1", 1))
	f.Add(s.protoValue, strings.Replace(protoOrderJSON, "null", "1", 1))
	f.Add(s.jsonValue, `{"id":8}`)
	f.Add([]byte(jsonOrderText), `{"id":8}`)

	f.Fuzz(func(t *testing.T, original []byte, edited string) {
		decoded := s.decoder.Decode(t.Context(), original)
		isValid := jsontext.Value(decoded.Text).IsValid(jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
		if decoded.IsJSON() && !isValid {
			t.Fatalf("%x is shown as %s; want valid JSON", original, decoded.Text)
		}

		result, err := s.decoder.Edit(t.Context(), original, []byte(edited))
		if again := s.decoder.Decode(t.Context(), result); err == nil && again.Err != nil {
			t.Fatalf("the result %x cannot be decoded: %v", result, again.Err)
		}
	})
}
