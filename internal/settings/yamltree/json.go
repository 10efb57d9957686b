package yamltree

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"
)

// jsonParser makes nodes from valid JSON. The YAML library refuses some of it, such as surrogate pairs and long keys.
type jsonParser struct {
	text                 []byte
	tokens               *json.Decoder
	offset, line, column int // the position of the latest token
}

func parseJSON(text []byte, limit int) ([]*yaml.Node, error) {
	if bytes.Count(text, []byte(","))+bytes.Count(text, []byte("["))+bytes.Count(text, []byte("{")) > limit {
		return nil, tooManyValuesError(1, limit)
	}
	p := jsonParser{text: text, tokens: json.NewDecoder(bytes.NewReader(text)), line: 1, column: 1}
	p.tokens.UseNumber()
	root, err := p.parseValue(0)
	if err != nil {
		return nil, err
	}
	return []*yaml.Node{{Kind: yaml.DocumentNode, Content: []*yaml.Node{root}}}, nil
}

// nextToken returns the next token, and moves the position to its start.
func (p *jsonParser) nextToken() json.Token {
	start := len(p.text) - len(bytes.TrimLeft(p.text[p.tokens.InputOffset():], " \t\r\n,:"))
	for ; p.offset < start; p.offset++ {
		if c := p.text[p.offset]; c == '\n' {
			p.line = p.line + 1
			p.column = 1
		} else if utf8.RuneStart(c) {
			p.column++
		}
	}
	token, _ := p.tokens.Token() // the text is valid
	return token
}

func (p *jsonParser) parseValue(depth int) (*yaml.Node, error) {
	token := p.nextToken()
	n := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!null", Value: "null", Line: p.line, Column: p.column}
	switch token := token.(type) {
	case string:
		n.Tag = "!!str"
		n.Value = token
		n.Style = yaml.DoubleQuotedStyle
	case bool:
		n.Tag, n.Value = "!!bool", fmt.Sprint(token)
	case json.Number:
		n.Tag, n.Value = "!!int", token.String()
		if strings.ContainsAny(n.Value, ".eE") {
			n.Tag = "!!float"
		}
	case json.Delim:
		if depth >= MaxDepth {
			return nil, tooDeepError(n.Line, n.Column)
		}

		n.Kind = yaml.MappingNode
		n.Tag = "!!map"
		n.Value = ""

		if token == '[' {
			n.Kind = yaml.SequenceNode
			n.Tag = "!!seq"
		}

		for p.tokens.More() {
			child, err := p.parseValue(depth + 1)
			if err != nil {
				return nil, err
			}
			n.Content = append(n.Content, child)
		}
		p.nextToken()
	}

	return n, nil
}
