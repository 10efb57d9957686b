package ruleedit

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/ackproxy/ackproxy/internal/rules"
	"github.com/ackproxy/ackproxy/internal/util/release"
)

// Entry is a valid rule that can be added to a document.
type Entry struct {
	rules.Rule
	Requirements []rules.Key
	node         *yaml.Node
}

// ParseEntry reads one rule in YAML or JSON, also with the dash or the key rules that it has in a file.
func ParseEntry(text string) (*Entry, error) {
	node, err := parseNode(text)
	if err != nil {
		return nil, err
	}
	if node.Kind == yaml.MappingNode && len(node.Content) == 2 && node.Content[0].Value == "rules" {
		node = node.Content[1]
	}
	if node.Kind == yaml.SequenceNode && len(node.Content) == 1 {
		node = node.Content[0]
	}
	if node.Kind != yaml.MappingNode {
		return nil, errors.New("it is not one rule (write '{name: …, match: {…}, do: {…}}' in quotes, and each further rule as an argument of its own)")
	}

	e := &Entry{node: node}
	const key = "rules[0]"
	read, m := rules.Parse([]byte("rules: [" + e.YAML() + "]"))
	m.RefuseStrictWarnings()
	var problems []string
	for _, mistake := range m.All {
		problems = append(problems, strings.TrimLeft(strings.TrimPrefix(mistake.Error(), key), ".: "))
	}

	if problems != nil {
		return nil, errors.New(strings.Join(problems, "; "))
	}

	e.Rule = read[0]
	e.Requirements = rules.KeysAfter(release.Baseline, func(path string) bool { return m.Written(key + "." + path) })
	return e, nil
}

// plainScalar matches the texts that need no quotes inside brackets.
var plainScalar = regexp.MustCompile(`^\w([\w./+-]|:\w)*$`)

// YAML returns the rule as one line.
func (e *Entry) YAML() string {
	return formatOnOneLine(e.node, func(n *yaml.Node) string {
		switch {
		case n.Tag == "!!null":
			return "null"
		case n.Style == 0 && plainScalar.MatchString(n.Value):
			return n.Value
		}
		return strconv.Quote(n.Value) // YAML has all of Go's escapes
	})
}

func (e *Entry) formatJSON() string {
	return formatOnOneLine(e.node, func(n *yaml.Node) string {
		if n.Tag != "!!str" && json.Valid([]byte(n.Value)) {
			return n.Value
		}
		quoted, _ := json.Marshal(n.Value) // cannot fail
		return string(quoted)
	})
}

func formatOnOneLine(n *yaml.Node, scalar func(*yaml.Node) string) string {
	var parts []string
	switch n.Kind {
	case yaml.AliasNode:
		return formatOnOneLine(n.Alias, scalar)
	case yaml.SequenceNode:
		for _, item := range n.Content {
			parts = append(parts, formatOnOneLine(item, scalar))
		}
		return "[" + strings.Join(parts, ", ") + "]"
	case yaml.MappingNode:
		for i := 0; i+1 < len(n.Content); i += 2 {
			parts = append(parts,
				fmt.Sprintf("%s: %s", formatOnOneLine(n.Content[i], scalar), formatOnOneLine(n.Content[i+1], scalar)))
		}
		return "{" + strings.Join(parts, ", ") + "}"
	}

	return scalar(n)
}
