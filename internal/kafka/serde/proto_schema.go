package serde

import (
	"bytes"
	"context"
	"embed"
	"encoding/base64"
	"errors"
	"strings"

	"github.com/bufbuild/protocompile"
	"github.com/twmb/franz-go/pkg/sr"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
)

// builtinProtos has the files that Confluent's serializers import without registering them. They are text because
// generated packages would cost each process memory at its start.
//
//go:embed builtin
var builtinProtos embed.FS

var errMessageIndex = mismatchError("it names a message that the schema does not have")

// protoSchema implements schema.
type protoSchema struct {
	file         protoreflect.FileDescriptor
	isDescriptor bool // the registry has the file as the producer compiled it, and not as text
}

func (*protoSchema) format() Format { return FormatProtobuf }

func compileProtobuf(ctx context.Context, source schemaSource) (schema, error) {
	const rootName = "(schema)"
	texts := map[string]string{rootName: source.text}
	for _, reference := range source.references {
		texts[reference.name] = reference.text
	}

	findFile := func(name string) (protocompile.SearchResult, error) {
		text, isRegistered := texts[name]
		if !isRegistered {
			return findBuiltinProto(name)
		}
		if descriptor := parseDescriptor(text); descriptor != nil {
			descriptor.Name = &name
			return protocompile.SearchResult{Proto: descriptor}, nil
		}
		return protocompile.SearchResult{Source: strings.NewReader(text)}, nil
	}

	compiler := protocompile.Compiler{Resolver: protocompile.WithStandardImports(protocompile.ResolverFunc(findFile))}
	files, err := compiler.Compile(ctx, rootName)
	if err != nil {
		return nil, err
	}

	// The compiler's descriptors compute their properties at each call, which a search cannot afford.
	file, err := rebuildFile(files[0], new(protoregistry.Files))
	if err != nil {
		return nil, err
	}
	return &protoSchema{file: file, isDescriptor: parseDescriptor(source.text) != nil}, nil
}

func rebuildFile(file protoreflect.FileDescriptor, built *protoregistry.Files) (protoreflect.FileDescriptor, error) {
	if known, err := built.FindFileByPath(file.Path()); err == nil {
		return known, nil
	}
	for i := range file.Imports().Len() {
		if _, err := rebuildFile(file.Imports().Get(i).FileDescriptor, built); err != nil {
			return nil, err
		}
	}

	rebuilt, err := protodesc.NewFile(protodesc.ToFileDescriptorProto(file), built)
	if err != nil {
		return nil, err
	}
	return rebuilt, built.RegisterFile(rebuilt)
}

func findBuiltinProto(name string) (protocompile.SearchResult, error) {
	text, err := builtinProtos.ReadFile("builtin/" + name)
	if err != nil {
		return protocompile.SearchResult{}, errors.New("the registry has no reference for the import " + name)
	}
	return protocompile.SearchResult{Source: bytes.NewReader(text)}, nil
}

// parseDescriptor returns nil for the text of a .proto file. Some clients register a descriptor in base64 instead, and
// some registries return it like that.
func parseDescriptor(text string) *descriptorpb.FileDescriptorProto {
	data, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		return nil
	}

	descriptor := new(descriptorpb.FileDescriptorProto)
	if err := proto.Unmarshal(data, descriptor); err != nil {
		return nil
	}
	return descriptor
}

// findMessage reads the message indexes with which a payload begins.
func (s *protoSchema) findMessage(payload []byte) (message protoreflect.MessageDescriptor, body []byte, err error) {
	indexes, body, err := new(sr.ConfluentHeader).DecodeIndex(payload, MaxDepth)
	if err != nil {
		return nil, nil, errMessageIndex
	}

	messages := s.file.Messages()
	for _, index := range indexes {
		if index < 0 || index >= messages.Len() {
			return nil, nil, errMessageIndex
		}

		message = s.messageAt(messages, index)
		messages = message.Messages()
	}
	return message, body, nil
}

// messageAt counts only the messages that the text of a schema declares, as Java's serializer does. Other serializers
// also count the entry types of maps, so an index beyond the declared messages is taken as theirs.
func (s *protoSchema) messageAt(messages protoreflect.MessageDescriptors, index int) protoreflect.MessageDescriptor {
	if s.isDescriptor {
		return messages.Get(index)
	}

	declared := 0
	for i := range messages.Len() {
		message := messages.Get(i)
		if message.IsMapEntry() {
			continue
		}
		if declared == index {
			return message
		}
		declared++
	}
	return messages.Get(index)
}
