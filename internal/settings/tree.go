package settings

import (
	"cmp"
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

// kind is the kind of a node, as error messages name it.
type kind string

const (
	empty   kind = "empty"
	boolean kind = "true or false"
	number  kind = "a number"
	text    kind = "text"
	list    kind = "a list"
	mapping kind = "a mapping"
)

// node is a value in the text. Anchors and aliases are already resolved.
type node struct {
	Place
	kind          kind
	text          string // text of a single value, without quotes
	value         any    // single value for encoding/json
	items         []*node
	pairs         []pair // in the order of the text
	problem, hint string // set for YAML features that are not supported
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

// SyntaxKey is the key of mistakes and warnings about the YAML itself.
const SyntaxKey = "YAML"

// parse returns the single document of a text. Empty text gives an empty node. The error is a *Mistake. tolerated is a
// mistake that only a fallback parser has accepted.
func parse(in []byte) (root *node, tolerated *Mistake, err error) {
	if len(in) > files.MaxSize {
		return nil, nil, mistake(Place{1, 1}, "", fmt.Sprintf("it is larger than %d MiB", files.MaxSize>>20), "")
	}
	documents, invalid, err := yamltree.Parse(files.Text(in), yamltree.NewBudget(maxValues))
	if invalid != nil {
		tolerated = syntaxMistake(invalid)
	}
	var bad *yamltree.Error
	switch {
	case errors.As(err, &bad):
		return nil, nil, syntaxMistake(bad)
	case len(documents) == 0:
		return &node{kind: empty}, tolerated, nil
	case len(documents) > 1:
		return nil, nil, mistake(placeOf(documents[1].Content[0]), SyntaxKey, "a second document in the file", "keep one document, without ---")
	}
	return convert(documents[0].Content[0], 0), tolerated, nil
}

func syntaxMistake(e *yamltree.Error) *Mistake {
	return mistake(Place{e.Line, e.Column}, SyntaxKey, e.Problem, e.Hint)
}

// fallbackWarning returns the warning for a text that was read in spite of a mistake. No specification says what the
// fallback parsers accept, or what they make of it.
func fallbackWarning(tolerated *Mistake) *Mistake {
	problem := tolerated.Problem + "; only a fallback parser can read this, and it may not read what you mean"
	hint := cmp.Or(tolerated.Hint, "write valid YAML here; often the value needs quotes")
	return mistake(tolerated.Place, SyntaxKey, problem, hint)
}

func placeOf(n *yaml.Node) Place { return Place{n.Line, n.Column} }

// convert converts a node of the YAML library. Each alias gets a copy. path is the length of the keys above n.
func convert(n *yaml.Node, path int) *node {
	out := &node{Place: placeOf(n), kind: empty}
	switch {
	case n.Kind == yaml.AliasNode:
		return convert(n.Alias, path)
	case n.Style&yaml.TaggedStyle != 0:
		out.problem = "YAML tags are not supported"
		out.hint = "write the value without " + n.Tag
	case n.Kind == yaml.ScalarNode:
		out.single(n)
	case path > maxPath:
		out.problem = fmt.Sprintf("the keys are longer than %d bytes together", maxPath)
		out.hint = "write shorter ones"
	case n.Kind == yaml.MappingNode:
		out.kind = mapping
		for i := 0; i < len(n.Content); i += 2 {
			out.pairs = append(out.pairs, convertPair(n.Content[i], n.Content[i+1], path))
		}
	default:
		out.kind = list
		for _, item := range n.Content {
			out.items = append(out.items, convert(item, path))
		}
	}
	return out
}

func convertPair(key, value *yaml.Node, path int) pair {
	p := pair{Place: placeOf(key)}
	if key.Kind == yaml.AliasNode {
		key = key.Alias
	}
	switch p.name = key.Value; {
	case key.Tag == "!!merge":
		p.value = &node{Place: p.Place, problem: "merge keys are not supported", hint: "write the keys themselves"}
	case key.Kind != yaml.ScalarNode:
		p.value = &node{Place: p.Place, problem: "a key is a list or a mapping", hint: "write text that begins with { or [ in quotes"}
	default:
		p.value = convert(value, path+len(p.name))
	}
	return p
}

// single sets the kind and value of a single value. Without a point, only a whole number of 64 bits is a number: a
// checksum like 12e4 stays text.
func (n *node) single(of *yaml.Node) {
	n.kind = text
	n.text = of.Value
	n.value = of.Value
	switch {
	case of.Tag == "!!null":
		n.kind = empty
		n.text = ""
		n.value = nil
	case of.Tag == "!!bool":
		n.kind, n.value = boolean, strings.EqualFold(of.Value, "true")
	case of.Tag == "!!int", of.Tag == "!!float" && strings.Contains(of.Value, "."):
		var value any
		if of.Decode(&value) != nil {
			return
		}
		n.kind = number
		if f, _ := value.(float64); !math.IsInf(f, 0) && !math.IsNaN(f) { // JSON lacks both
			n.value = value
		}
	}
}
