package settings

import (
	"errors"
	"fmt"
	"math"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/ackproxy/ackproxy/internal/settings/yamltree"
	"github.com/ackproxy/ackproxy/internal/util/files"
)

// Place is a position in a text. Lines and columns count from 1. The zero value means no position.
type Place struct{ Line, Column int }

// nodeKind is the kind of a node, as error messages name it.
type nodeKind string

const (
	kindEmpty   nodeKind = "empty"
	kindBool    nodeKind = "true or false"
	kindNumber  nodeKind = "a number"
	kindText    nodeKind = "text"
	kindList    nodeKind = "a list"
	kindMapping nodeKind = "a mapping"
)

// node is a value in the text. Anchors and aliases are already resolved.
type node struct {
	Place
	kind           nodeKind
	text           string // text of a single value, without quotes
	value          any    // single value for encoding/json
	mayHaveEscapes bool   // the value is in double quotes
	items          []*node
	pairs          []pair // in the order of the text
	problem, hint  string // set for YAML features that are not supported

	mergeSource *yaml.Node // the value of a merge key
}

type pair struct {
	Place
	name  string
	value *node
}

const (
	maxValues = 200_000
	maxPath   = 2048 // bytes; the path of each value is stored, so long ones would multiply the size of the text
)

// SyntaxKey is the key of errors about the YAML itself.
const SyntaxKey = "YAML"

// parseDocument returns the single document of a text. Empty text gives an empty node. The error is a *Mistake.
func parseDocument(in []byte) (*node, error) {
	if len(in) > files.MaxSize {
		return nil,
			newMistake(Place{Line: 1, Column: 1}, "", fmt.Sprintf("it is larger than %d MiB", files.MaxSize>>20), "")
	}

	documents, err := yamltree.Parse(files.Text(in), yamltree.NewBudget(maxValues))
	var bad *yamltree.Error
	switch {
	case errors.As(err, &bad):
		return nil, newMistake(Place{Line: bad.Line, Column: bad.Column}, SyntaxKey, bad.Problem, bad.Hint)
	case len(documents) == 0:
		return &node{kind: kindEmpty}, nil
	case len(documents) > 1:
		return nil, newMistake(nodePosition(documents[1].Content[0]), SyntaxKey, "a second document in the file",
			"keep one document, without ---")
	}

	return convertYAMLNode(documents[0].Content[0], 0), nil
}

func nodePosition(n *yaml.Node) Place { return Place{Line: n.Line, Column: n.Column} }

// convertYAMLNode converts a node of the YAML library. Each alias gets a copy.
func convertYAMLNode(n *yaml.Node, keyPathLength int) *node {
	out := &node{Place: nodePosition(n), kind: kindEmpty}
	switch {
	case n.Kind == yaml.AliasNode:
		return convertYAMLNode(n.Alias, keyPathLength)
	case n.Style&yaml.TaggedStyle != 0:
		out.problem = "YAML tags are not supported"
		out.hint = "remove the tag, or write text that begins with ! in quotes"
	case n.Kind == yaml.ScalarNode:
		out.setFromScalar(n)
	case keyPathLength > maxPath:
		out.problem = fmt.Sprintf("the keys are longer than %d bytes together", maxPath)
		out.hint = "write shorter ones"
	case n.Kind == yaml.MappingNode:
		out.kind = kindMapping
		for i := 0; i < len(n.Content); i += 2 {
			out.pairs = append(out.pairs, convertPair(n.Content[i], n.Content[i+1], keyPathLength))
		}
	default:
		out.kind = kindList
		for _, item := range n.Content {
			out.items = append(out.items, convertYAMLNode(item, keyPathLength))
		}
	}

	return out
}

func convertPair(key, value *yaml.Node, keyPathLength int) pair {
	p := pair{Place: nodePosition(key)}
	if key.Kind == yaml.AliasNode {
		key = key.Alias
	}

	switch p.name = key.Value; {
	case key.Tag == "!!merge":
		p.value = &node{Place: p.Place, problem: "merge keys are not supported", hint: "write the keys themselves"}
		p.value.mergeSource = value
	case key.Kind != yaml.ScalarNode:
		p.value = &node{
			Place:   p.Place,
			problem: "a key is a list or a mapping",
			hint:    "write text that begins with { or [ in quotes",
		}
	default:
		p.value = convertYAMLNode(value, keyPathLength+len(p.name))
	}

	return p
}

// setFromScalar sets the kind and value of a single value. Without a point, only a whole number of 64 bits is a number:
// a checksum like 12e4 stays text.
func (n *node) setFromScalar(scalar *yaml.Node) {
	n.kind = kindText
	n.text = scalar.Value
	n.value = scalar.Value
	n.mayHaveEscapes = scalar.Style&yaml.DoubleQuotedStyle != 0
	switch {
	case scalar.Tag == "!!null":
		n.kind = kindEmpty
		n.text = ""
		n.value = nil
	case scalar.Tag == "!!bool":
		n.kind, n.value = kindBool, strings.EqualFold(scalar.Value, "true")
	case scalar.Tag == "!!int", scalar.Tag == "!!float" && strings.Contains(scalar.Value, "."):
		var value any
		if scalar.Decode(&value) != nil {
			return
		}
		n.kind = kindNumber
		if f, _ := value.(float64); !math.IsInf(f, 0) && !math.IsNaN(f) { // JSON lacks both
			n.value = value
		}
	}
}
