package serde

import (
	"bytes"
	"crypto/sha256"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
)

const jsonSpace = " \t\r\n"

// node is a JSON value with its place in a text.
type node struct {
	kind     jsontext.Kind
	text     string  // a string without its quotes, or another scalar's literal
	children []*node // items or members
	members  map[string]*node
	name     string // if the node is a member of an object

	source    []byte // the whole text
	nameStart int    // where the name begins; like start if there is none
	start     int
	end       int

	// digest is the same for the same value, whatever its white space, its escapes and the order of its members.
	digest [sha256.Size]byte
}

func (n *node) raw() []byte { return n.source[n.start:n.end] }

// equals reports whether two nodes exist and have the same value.
func (n *node) equals(other *node) bool {
	return n != nil && other != nil && n.digest == other.digest
}

// member returns nil if n is nil, or has no such member.
func (n *node) member(name string) *node {
	if n == nil {
		return nil
	}
	return n.members[name]
}

// items returns nil unless n is an array.
func (n *node) items() []*node {
	if n == nil || n.kind != jsontext.KindBeginArray {
		return nil
	}
	return n.children
}

// parseTree parses one JSON value. It refuses repeated names.
func parseTree(text []byte) (*node, error) {
	if isTooDeep(text) {
		return nil, errTooDeep
	}

	parser := treeParser{text: text}
	parser.decoder = jsontext.NewDecoder(bytes.NewBuffer(text), jsontext.AllowInvalidUTF8(true))
	root, err := parser.parseValue()
	if err != nil {
		return nil, describeSyntaxError(text, err)
	}

	if next := parser.nextOffset(); len(bytes.Trim(text[root.end:], jsonSpace)) > 0 {
		return nil, fmt.Errorf("line %d: there is more text after the end of the JSON", lineAt(text, next))
	}
	return root, nil
}

func lineAt(text []byte, offset int) int {
	return 1 + bytes.Count(text[:min(offset, len(text))], []byte("\n"))
}

func describeSyntaxError(text []byte, err error) error {
	syntax, ok := errors.AsType[*jsontext.SyntacticError](err)
	if !ok || errors.Is(err, io.ErrUnexpectedEOF) {
		return errors.New("the JSON is empty or incomplete")
	}

	line := lineAt(text, int(syntax.ByteOffset))
	if errors.Is(err, jsontext.ErrDuplicateName) {
		path := strings.Join(slices.Collect(syntax.JSONPointer.Tokens()), ".")
		return fmt.Errorf("line %d: field %s appears twice", line, path)
	}
	return fmt.Errorf("line %d is not valid JSON: %w", line, syntax.Err)
}

type treeParser struct {
	text    []byte
	decoder *jsontext.Decoder
}

func (p *treeParser) nextOffset() int {
	return nextTokenOffset(p.text, p.decoder)
}

// nextTokenOffset returns where the next token begins in the text that a decoder reads.
func nextTokenOffset(text []byte, decoder *jsontext.Decoder) int {
	rest := text[decoder.InputOffset():]
	return len(text) - len(bytes.TrimLeft(rest, jsonSpace+",:"))
}

func (p *treeParser) parseValue() (*node, error) {
	start := p.nextOffset()
	token, err := p.decoder.ReadToken()
	if err != nil {
		return nil, err
	}

	n := &node{kind: token.Kind(), source: p.text, nameStart: start, start: start}
	switch n.kind {
	case jsontext.KindBeginObject:
		err = p.parseMembers(n)
	case jsontext.KindBeginArray:
		err = p.parseItems(n)
	default:
		n.text = token.String()
	}
	if err != nil {
		return nil, err
	}

	n.end = int(p.decoder.InputOffset())
	n.computeDigest()
	return n, nil
}

func (p *treeParser) parseMembers(object *node) error {
	object.members = map[string]*node{}
	for p.decoder.PeekKind() != jsontext.KindEndObject {
		nameStart := p.nextOffset()
		token, err := p.decoder.ReadToken()
		if err != nil {
			return err
		}

		name := token.String()
		member, err := p.parseValue()
		if err != nil {
			return err
		}

		member.name = name
		member.nameStart = nameStart
		object.members[name] = member
		object.children = append(object.children, member)
	}

	_, err := p.decoder.ReadToken()
	return err
}

func (p *treeParser) parseItems(array *node) error {
	for p.decoder.PeekKind() != jsontext.KindEndArray {
		item, err := p.parseValue()
		if err != nil {
			return err
		}
		array.children = append(array.children, item)
	}

	_, err := p.decoder.ReadToken()
	return err
}

func (n *node) computeDigest() {
	content := []byte{byte(n.kind)}
	switch n.kind {
	case jsontext.KindBeginObject:
		for _, name := range slices.Sorted(maps.Keys(n.members)) {
			content = appendString(content, name)
			content = append(content, n.members[name].digest[:]...)
		}
	case jsontext.KindBeginArray:
		for _, item := range n.children {
			content = append(content, item.digest[:]...)
		}
	case jsontext.KindNumber:
		content = append(content, canonicalNumber(n.text)...)
	default:
		content = append(content, n.text...)
	}
	n.digest = sha256.Sum256(content)
}
