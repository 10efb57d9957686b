package yamltree

import (
	"bytes"
	"unicode/utf8"

	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/parser"
	"go.yaml.in/yaml/v4"
)

// The legacy parser stores the path of every value, so its memory grows with the size times the number of values.
const (
	maxLegacySize = 64 << 10
	maxLegacyCost = 32 << 20
)

// ParseLegacy returns the only document of a small text as the releases 0.1.0 and 0.2.0 read it, or nil. Their
// parser accepts some invalid YAML, such as an alias before its anchor, and settings in that form must keep working.
func ParseLegacy(text []byte, budget *Budget) *yaml.Node {
	isSmallText := len(text) <= maxLegacySize && utf8.Valid(text) && bytes.IndexByte(text, 0) < 0
	if !isSmallText || checkEstimatedValueCount(text, maxLegacyCost/(len(text)+1)) != nil {
		return nil
	}

	file, err := parser.ParseBytes(text, 0, parser.AllowDuplicateMapKey())
	if err != nil || len(file.Docs) != 1 || file.Docs[0].Body == nil {
		return nil
	}

	c := legacyConverter{anchors: map[string]*yaml.Node{}}
	root := c.convertNode(file.Docs[0].Body)
	for _, alias := range c.aliases {
		alias.Alias = c.anchors[alias.Value]
		if alias.Alias == nil || alias.Alias.Kind == yaml.AliasNode {
			return nil
		}
	}

	if c.failed || (&checker{budget: budget}).checkTreeLimits(root, nil, 0) != nil {
		return nil
	}
	return root
}

type legacyConverter struct {
	anchors map[string]*yaml.Node
	aliases []*yaml.Node
	failed  bool // the text has something that those releases refused, or misread
}

var legacyTags = map[ast.NodeType]string{
	ast.NullType:    "!!null",
	ast.BoolType:    "!!bool",
	ast.IntegerType: "!!int",
	ast.FloatType:   "!!float",
	ast.StringType:  "!!str",
}

func (c *legacyConverter) convertNode(n ast.Node) *yaml.Node {
	token := n.GetToken()
	out := &yaml.Node{
		Kind:   yaml.ScalarNode,
		Tag:    legacyTags[n.Type()],
		Value:  token.Value,
		Line:   token.Position.Line,
		Column: token.Position.Column,
	}

	switch n := n.(type) {
	case *ast.AnchorNode:
		out = c.convertNode(n.Value)
		c.anchors[n.Name.GetToken().Value] = out
	case *ast.AliasNode:
		out.Kind, out.Value, c.aliases = yaml.AliasNode, n.Value.GetToken().Value, append(c.aliases, out)
	case *ast.LiteralNode:
		out.Tag = "!!str"
		out.Value = n.Value.Value
		c.failed = c.failed || out.Value == "" // the parser drops the text of ">text"
	case *ast.SequenceNode:
		out.Kind = yaml.SequenceNode
		for _, item := range n.Values {
			out.Content = append(out.Content, c.convertNode(item))
		}
	case *ast.MappingNode:
		if address, ok := rejoinMisparsedAddress(n); ok {
			out.Tag = "!!str"
			out.Value = address
			break
		}
		out.Kind = yaml.MappingNode
		for _, pair := range n.Values {
			out.Content = append(out.Content, c.convertNode(pair.Key), c.convertNode(pair.Value))
		}
	default:
		c.failed = c.failed || out.Tag == ""
	}

	return out
}

// rejoinMisparsedAddress recognises [kafka:9092] inside braces, which the parser reads as a mapping from kafka to 9092.
func rejoinMisparsedAddress(m *ast.MappingNode) (address string, wasMisparsed bool) {
	if m.IsFlowStyle || len(m.Values) != 1 {
		return "", false
	}
	pair := m.Values[0]
	value := pair.Value.GetToken()
	_, scalar := pair.Value.(ast.ScalarNode)
	return pair.Key.GetToken().Value + ":" + value.Value, scalar && pair.Value.Type() != ast.NullType &&
		value.Position.Offset == pair.Start.Position.Offset+1
}
