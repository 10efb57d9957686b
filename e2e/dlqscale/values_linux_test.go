package dlqscale

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/ackproxy/ackproxy/internal/testkit/registrytest"
)

const (
	avroOrder = `{"type":"record","name":"Order","fields":[{"name":"number","type":"long"},
		{"name":"customer","type":{"type":"record","name":"Customer","fields":[{"name":"id","type":"string"}]}},
		{"name":"items","type":{"type":"array","items":{"type":"record","name":"Item","fields":[
			{"name":"sku","type":"string"},{"name":"count","type":"long"},{"name":"text","type":"string"}]}}}]}`
	protobufOrder = `syntax = "proto3";
		message Order { int64 number = 1; Customer customer = 2; repeated Item items = 3; }
		message Customer { string id = 1; }
		message Item { string sku = 1; int64 count = 2; string text = 3; }`

	// customerEvery is how often a customer's id comes again, so that its dead letters are spread over the topic.
	customerEvery = 9973
)

var words = strings.Fields("blue cotton shirt Large cable charger USB case steel bottle Ceramic cup with for and of pack")

// newOrder returns an order whose items have so many bytes of text each.
func newOrder(number, textBytes int) map[string]any {
	random := rand.New(rand.NewPCG(uint64(number), 0))
	var items []any
	for range 8 {
		var text strings.Builder
		for text.Len() < textBytes {
			text.WriteString(words[random.IntN(len(words))] + " ")
		}
		items = append(items, map[string]any{
			"sku": fmt.Sprintf("%016x", random.Uint64()), "count": random.Int64N(9), "text": text.String()[:textBytes],
		})
	}
	customer := map[string]any{"id": fmt.Sprintf("cus_%04d", number%customerEvery)}
	return map[string]any{"number": int64(number), "customer": customer, "items": items}
}

// valueWriters returns a function for each format that makes values of about valueBytes.
func valueWriters(b *testing.B, registry *registrytest.Registry) map[string]func(int) []byte {
	avro, protobuf := registry.AddAvro(avroOrder), registry.AddProtobuf(protobufOrder)
	asJSON := func(order map[string]any) []byte {
		text, err := json.Marshal(order)
		if err != nil {
			b.Fatal(err)
		}
		return text
	}

	// Encoding a million orders would take longer than the benchmark.
	cached := func(encode func(int) []byte) func(int) []byte {
		values := map[int][]byte{}
		return func(number int) []byte {
			number %= customerEvery
			if values[number] == nil {
				values[number] = encode(number)
			}
			return values[number]
		}
	}
	return map[string]func(int) []byte{
		"text":     cached(func(n int) []byte { return fmt.Append(nil, newOrder(n, 80)) }),
		"json":     cached(func(n int) []byte { return asJSON(newOrder(n, 75)) }),
		"avro":     cached(func(n int) []byte { return avro.Encode(newOrder(n, 106)) }),
		"protobuf": cached(func(n int) []byte { return protobuf.Encode(string(asJSON(newOrder(n, 102)))) }),
	}
}
