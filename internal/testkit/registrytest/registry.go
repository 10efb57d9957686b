// Package registrytest starts a fake schema registry, and writes and reads values in Confluent's wire format. It uses
// the codecs of the Avro and Protobuf libraries, so it is independent of the package serde.
package registrytest

import (
	"encoding/binary"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/bufbuild/protocompile"
	"github.com/twmb/avro"
	"github.com/twmb/franz-go/pkg/sr"
	"github.com/twmb/franz-go/pkg/sr/srfake"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"
)

// Registry is a fake schema registry, which runs until its test ends. Pass its URL to the code under test.
type Registry struct {
	*srfake.Registry

	t      testing.TB
	lastID atomic.Int32
}

// Start starts a registry.
func Start(t testing.TB, opts ...srfake.Option) *Registry {
	r := &Registry{Registry: srfake.New(opts...), t: t}
	t.Cleanup(r.Close)
	return r
}

// Reference is a schema that another one refers to.
type Reference struct {
	Name string // an Avro type's full name, the path of a Protobuf import, or the URL in a $ref
	Text string
}

// Schema is a registered schema.
type Schema struct {
	ID int
	t  testing.TB
}

// Add registers a schema without checking it. Each reference may refer to those before it.
func (r *Registry) Add(schemaType sr.SchemaType, text string, references ...Reference) Schema {
	var registered []sr.SchemaReference
	seed := func(text string) (subject string, id int) {
		id = int(r.lastID.Add(1))
		subject = fmt.Sprint("subject-", id)
		r.SeedSchema(subject, 1, id, sr.Schema{Schema: text, Type: schemaType, References: slices.Clone(registered)})
		return subject, id
	}

	for _, reference := range references {
		subject, _ := seed(reference.Text)
		registered = append(registered, sr.SchemaReference{Name: reference.Name, Subject: subject, Version: 1})
	}

	_, id := seed(text)
	return Schema{ID: id, t: r.t}
}

// Frame puts the magic byte and the schema id before a payload.
func (s Schema) Frame(payload []byte) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(s.ID)), payload...)
}

func (s Schema) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatalf("schema %d: %v", s.ID, err)
	}
}

func (s Schema) payloadOf(data []byte) []byte {
	s.t.Helper()
	id, payload, err := new(sr.ConfluentHeader).DecodeID(data)
	s.check(err)
	if id != s.ID {
		s.t.Fatalf("the value has the schema id %d; want %d", id, s.ID)
	}
	return payload
}

// Avro is a registered Avro schema.
type Avro struct {
	Schema
	parsed *avro.Schema
}

// AddAvro registers an Avro schema.
func (r *Registry) AddAvro(text string, references ...Reference) Avro {
	r.t.Helper()
	s := Avro{Schema: r.Add(sr.TypeAvro, text, references...)}

	var cache avro.SchemaCache
	for _, reference := range references {
		_, err := cache.Parse(reference.Text)
		s.check(err)
	}

	var err error
	s.parsed, err = cache.Parse(text)
	s.check(err)
	return s
}

// Encode takes a Go value, such as a map[string]any. Name a union's branch as in map[string]any{"shop.Refund": value}.
func (s Avro) Encode(value any) []byte {
	s.t.Helper()
	payload, err := s.parsed.Encode(value)
	s.check(err)
	return s.Frame(payload)
}

// Decode returns a Go value in which each union names its branch.
func (s Avro) Decode(data []byte) any {
	s.t.Helper()
	var value any
	rest, err := s.parsed.Decode(s.payloadOf(data), &value, avro.TaggedUnions())
	s.check(err)
	if len(rest) > 0 {
		s.t.Fatalf("%d bytes are left after the Avro value; want none", len(rest))
	}
	return value
}

// Protobuf is the first message of a registered Protobuf schema.
type Protobuf struct {
	Schema
	Message protoreflect.MessageDescriptor
}

// AddProtobuf registers a Protobuf schema. It may import google/protobuf without a reference.
func (r *Registry) AddProtobuf(text string, references ...Reference) Protobuf {
	r.t.Helper()
	s := Protobuf{Schema: r.Add(sr.TypeProtobuf, text, references...)}

	const name = "value.proto"
	texts := map[string]string{name: text}
	for _, reference := range references {
		texts[reference.Name] = reference.Text
	}

	sources := &protocompile.SourceResolver{Accessor: protocompile.SourceAccessorFromMap(texts)}
	compiler := protocompile.Compiler{Resolver: protocompile.WithStandardImports(sources)}
	files, err := compiler.Compile(r.t.Context(), name)
	s.check(err)

	s.Message = files[0].Messages().Get(0)
	return s
}

// Encode takes a message in Protobuf's JSON.
func (s Protobuf) Encode(text string) []byte {
	s.t.Helper()
	message := dynamicpb.NewMessage(s.Message)
	s.check(protojson.Unmarshal([]byte(text), message))
	return s.EncodeMessage(message)
}

// EncodeMessage takes a message of the schema.
func (s Protobuf) EncodeMessage(message proto.Message) []byte {
	s.t.Helper()
	firstMessageIndex := []byte{0}
	payload, err := proto.MarshalOptions{Deterministic: true}.MarshalAppend(firstMessageIndex, message)
	s.check(err)
	return s.Frame(payload)
}

// Decode keeps unknown fields.
func (s Protobuf) Decode(data []byte) *dynamicpb.Message {
	s.t.Helper()
	indexes, body, err := new(sr.ConfluentHeader).DecodeIndex(s.payloadOf(data), 0)
	s.check(err)
	if !slices.Equal(indexes, []int{0}) {
		s.t.Fatalf("the value has the message indexes %v; want those of the first message", indexes)
	}

	message := dynamicpb.NewMessage(s.Message)
	s.check(proto.Unmarshal(body, message))
	return message
}
