package inject

import (
	"bytes"
	"errors"
	"io"

	yamlv3 "go.yaml.in/yaml/v3"
	"go.yaml.in/yaml/v4"
)

// loadLenient parses with the scanner that Kubernetes has. It accepts a few forms that the standard forbids, such as
// [-f, -] and {prefix: User:}. It is the second choice, because it refuses {listen: :9464} and its errors lack columns.
func loadLenient(text []byte) (documents []*yaml.Node, err error) {
	decoder := yamlv3.NewDecoder(bytes.NewReader(text))
	anchors := map[*yamlv3.Node]*yaml.Node{}
	for {
		var document yamlv3.Node
		if err := decoder.Decode(&document); errors.Is(err, io.EOF) {
			return documents, nil
		} else if err != nil {
			return nil, err
		}
		documents = append(documents, convertV3Node(&document, anchors))
	}
}

func convertV3Node(n *yamlv3.Node, anchors map[*yamlv3.Node]*yaml.Node) *yaml.Node {
	out := &yaml.Node{
		Kind:        yaml.Kind(n.Kind),
		Style:       yaml.Style(n.Style),
		Tag:         n.Tag,
		Value:       n.Value,
		Anchor:      n.Anchor,
		Alias:       anchors[n.Alias],
		HeadComment: n.HeadComment,
		LineComment: n.LineComment,
		FootComment: n.FootComment,
		Line:        n.Line,
		Column:      n.Column,
	}

	if n.Anchor != "" {
		anchors[n] = out
	}

	for _, child := range n.Content {
		out.Content = append(out.Content, convertV3Node(child, anchors))
	}
	return out
}
