package serde_test

import (
	"strings"
	"testing"
)

// valuesOf1KiB returns an order with many items in each format.
func valuesOf1KiB(s *shop) map[string][]byte {
	const sku = "a stock keeping unit with a name of 48 bytes...."
	const item = `{"sku":"` + sku + `","count":1},`

	order := newAvroOrder()
	for range 18 {
		order["items"] = append(order["items"].([]any), object{"sku": sku, "count": object{"int": 1}})
	}

	plain := `{"customer":{"id":"cus_1019"},"items":[` + strings.Repeat(item, 14) + `"a \"quote\""]}`
	return map[string][]byte{
		"text":         []byte(strings.Repeat(sku+"\n", 21)),
		"JSON":         []byte(plain),
		"escaped_JSON": []byte(strings.Replace(plain, "quote", `M\u00fcller`, 1)),
		"JSON_Schema":  s.json.Frame([]byte(plain)),
		"Avro":         s.avro.Encode(order),
		"Protobuf":     s.proto.Encode(strings.Replace(protoOrderJSON, `"items":[`, `"items":[`+strings.Repeat(item, 15), 1)),
	}
}

func TestSearchTextDoesNotAllocate(t *testing.T) {
	s := newShop(t)
	values := valuesOf1KiB(s)
	for _, format := range []string{"text", "JSON"} {
		if count := testing.AllocsPerRun(100, func() { s.decoder.SearchText(t.Context(), values[format]) }); count > 0 {
			t.Errorf("%s takes %v allocations; want none", format, count)
		}
	}
}

func benchmarkEachFormat(b *testing.B, read func(s *shop, value []byte) error) {
	s := newShop(b)
	for format, value := range valuesOf1KiB(s) {
		b.Run(format, func(b *testing.B) {
			b.ReportAllocs()
			b.SetBytes(int64(len(value)))
			for b.Loop() {
				if err := read(s, value); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

func BenchmarkSearchText(b *testing.B) {
	benchmarkEachFormat(b, func(s *shop, value []byte) error {
		_, err := s.decoder.SearchText(b.Context(), value)
		return err
	})
}

func BenchmarkFields(b *testing.B) {
	path := []string{"customer", "id"}
	benchmarkEachFormat(b, func(s *shop, value []byte) error {
		_, err := s.decoder.Fields(b.Context(), value, path)
		return err
	})
}
