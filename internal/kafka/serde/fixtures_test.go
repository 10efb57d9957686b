package serde_test

import (
	"math"
	"math/big"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/ackproxy/ackproxy/internal/kafka/serde"
	"github.com/ackproxy/ackproxy/internal/testkit/registrytest"
)

type object = map[string]any

const avroCustomer = `{"type":"record","name":"Customer","namespace":"shop","fields":[
	{"name":"id","type":"string"},{"name":"name","type":["null","string"],"default":null}]}`

// Charge and Refund have the same fields, so only the branch tells them apart.
const avroOrder = `{"type":"record","name":"Order","namespace":"shop","fields":[
	{"name":"id","type":"long"},
	{"name":"customer","type":"Customer"},
	{"name":"payment","type":["null",
		{"type":"record","name":"Charge","fields":[{"name":"cents","type":"int"}]},
		{"type":"record","name":"Refund","fields":[{"name":"cents","type":"int"}]}]},
	{"name":"total","type":{"type":"bytes","logicalType":"decimal","precision":6,"scale":2}},
	{"name":"at","type":{"type":"long","logicalType":"timestamp-millis"}},
	{"name":"due","type":{"type":"int","logicalType":"date"}},
	{"name":"weight","type":"float"},
	{"name":"score","type":"double"},
	{"name":"state","type":{"type":"enum","name":"State","symbols":["NEW","PAID"]}},
	{"name":"gift","type":"boolean","default":false},
	{"name":"token","type":"bytes"},
	{"name":"items","type":{"type":"array","items":{"type":"record","name":"Item","fields":[
		{"name":"sku","type":"string"},{"name":"count","type":["int","long"]}]}}},
	{"name":"labels","type":{"type":"map","values":"string"}}]}`

const avroOrderJSON = `{"id":9007199254740993,"customer":{"id":"cus_1019","name":"Müller <b>"},` +
	`"payment":{"Refund":{"cents":5}},"total":"12.50","at":"2026-01-15T09:30:00.25Z","due":"2026-02-01",` +
	`"weight":0.1,"score":"NaN","state":"PAID","gift":true,"token":"/wA=",` +
	`"items":[{"sku":"a","count":{"long":1}},{"sku":"b","count":{"int":2}}],"labels":{"k":"v"}}`

func newAvroOrder() object {
	return object{
		"id":       int64(9007199254740993),
		"customer": object{"id": "cus_1019", "name": "Müller <b>"},
		"payment":  object{"shop.Refund": object{"cents": 5}},
		"total":    big.NewRat(25, 2),
		"at":       time.Date(2026, 1, 15, 9, 30, 0, 250e6, time.UTC),
		"due":      time.Date(2026, 2, 1, 0, 0, 0, 0, time.UTC),
		"weight":   float32(0.1),
		"score":    math.Float64frombits(0x7ff8000000000abc),
		"state":    "PAID",
		"gift":     true,
		"token":    []byte{0xff, 0},
		"items":    []any{object{"sku": "a", "count": object{"long": 1}}, object{"sku": "b", "count": object{"int": 2}}},
		"labels":   object{"k": "v"},
	}
}

const protoCustomer = `syntax = "proto3"; package shop; message Customer { string id = 1; optional string name = 2; }`

const protoOrder = `syntax = "proto3"; package shop;
import "customer.proto";
import "google/protobuf/duration.proto";
import "google/protobuf/struct.proto";
import "google/protobuf/timestamp.proto";
import "google/protobuf/wrappers.proto";
message Order {
	int64 id = 1;
	Customer customer = 2;
	oneof payment { Amount charge = 3; Amount refund = 4; }
	google.protobuf.Timestamp at = 5;
	google.protobuf.Duration wait = 6;
	google.protobuf.Int32Value tip = 7;
	google.protobuf.Struct extra = 8;
	repeated Item items = 9;
	map<int32, Item> shelves = 10;
	repeated sint32 deltas = 11;
	State state = 12;
	bool gift = 13;
	optional uint32 floor = 14;
	double score = 15;
	bytes token = 16;
	message Amount { int32 cents = 1; }
	message Item { string sku = 1; fixed32 count = 2; }
	enum State { NEW = 0; PAID = 1; }
}`

// protoOrderJSON is both Protobuf's own JSON of a message, and what is shown for that message.
const protoOrderJSON = `{"id":9007199254740993,"customer":{"id":"cus_1019","name":"Müller <b>"},"refund":{"cents":-5},` +
	`"at":"2026-01-15T09:30:00.25Z","wait":"1.500s","tip":0,"extra":{"a":[1,null,"x"],"b":{"c":true}},` +
	`"items":[{"sku":"a","count":1},{"sku":"b","count":2}],"shelves":{"7":{"sku":"c","count":0}},"deltas":[-1,2],` +
	`"state":"NEW","gift":false,"floor":null,"score":"NaN","token":"/wA="}`

const jsonAddress = `{"type":"object","properties":{"city":{"type":"string"},"zip":{"type":"string"}}}`

const jsonOrder = `{"type":"object","required":["id"],"properties":{
	"id":{"type":"integer"},"note":{"type":["string","null"]},"state":{"enum":["NEW","PAID"]},
	"address":{"$ref":"address.json"},"items":{"type":"array","items":{"$ref":"#/$defs/item"}},"extra":{"type":"object"}},
	"$defs":{"item":{"allOf":[{"properties":{"sku":{"type":"string"}}}]}}}`

const jsonOrderText = `{"id": 7, "state": "NEW", "address": {"city": "K\u00f6ln"}, "items": [{"sku": "a"}], ` +
	`"extra": {}, "legacy": 1.50}`

// shop has a registry with an order in each format.
type shop struct {
	registry *registrytest.Registry
	decoder  *serde.Decoder
	avro     registrytest.Avro
	proto    registrytest.Protobuf
	json     registrytest.Schema

	avroValue, protoValue, jsonValue []byte
}

func newShop(t testing.TB) *shop {
	s := &shop{registry: registrytest.Start(t)}
	s.decoder = serde.NewDecoder(serde.Registry{URLs: []string{s.registry.URL()}})

	s.avro = s.registry.AddAvro(avroOrder, registrytest.Reference{Name: "shop.Customer", Text: avroCustomer})
	s.proto = s.registry.AddProtobuf(protoOrder, registrytest.Reference{Name: "customer.proto", Text: protoCustomer})
	s.json = s.registry.Add(sr.TypeJSON, jsonOrder, registrytest.Reference{Name: "address.json", Text: jsonAddress})

	s.avroValue = s.avro.Encode(newAvroOrder())
	s.protoValue = s.proto.Encode(protoOrderJSON)
	s.jsonValue = s.json.Frame([]byte(jsonOrderText))
	return s
}

func (s *shop) show(t *testing.T, data []byte) string {
	t.Helper()
	decoded := s.decoder.Decode(t.Context(), data)
	if decoded.Err != nil {
		t.Fatalf("decoding %x: %v", data, decoded.Err)
	}
	return string(decoded.Text)
}

// edit replaces a part of the shown text.
func (s *shop) edit(t *testing.T, data []byte, from, to string) ([]byte, error) {
	t.Helper()
	return s.decoder.Edit(t.Context(), data, []byte(replaceOnce(t, s.show(t, data), from, to)))
}

func replaceOnce(t *testing.T, text, from, to string) string {
	t.Helper()
	if !strings.Contains(text, from) {
		t.Fatalf("%s is not in %s", from, text)
	}
	return strings.Replace(text, from, to, 1)
}

func wantError(t *testing.T, what string, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("%s: got the error %v; want one with %q", what, err, want)
	}
}
