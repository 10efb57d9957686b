package inject

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/ackproxy/ackproxy/internal/settings/yamltree"
)

// encodeWithValue returns the document with a new value. Unchanged nodes keep their comments, order and style. The
// result is read back as Kubernetes reads it, and a value that the library's output has changed is written again in a
// safe form.
func (d *document) encodeWithValue(want any) ([]byte, error) {
	tree, err := d.parseNodes(yamltree.NewBudget(maxValues))
	if err != nil {
		return nil, err
	}

	root := tree.Content[0]
	got := d.value
	style := layout{indent: 2, compact: true, json: json.Valid(d.text)}
	style.detectAndFixStyles(root, false)

	for range 3 {
		root = copyAndRelinkAliases(patchNode(root, got, want), map[string]anchor{})
		tree.Content[0] = root
		out, err := yaml.Dump(tree, yaml.WithIndent(style.indent), yaml.WithCompactSeqIndent(style.compact),
			yaml.WithLineWidth(-1))
		if err != nil {
			break
		}
		if got, err = decodeAsKubernetes(out); err != nil {
			break
		}
		if equalJSON(got, want) {
			return out, nil
		}
	}

	return nil, errors.New("the document cannot be written without changing its meaning (pass it through kubectl create --dry-run=client -o yaml first)")
}

// layout is how a document is indented.
type layout struct {
	indent  int
	compact bool // the dashes of a list stand below its key
	json    bool
}

// detectAndFixStyles learns the layout, and adjusts the nodes that the library would not write as they were.
func (l *layout) detectAndFixStyles(n *yaml.Node, inFlow bool) {
	switch {
	case l.json && n.Tag == "!!str":
		n.Style = buildNode(n.Value).Style
	case n.Style&yaml.FoldedStyle != 0: // the library adds line breaks to folded text
		n.Style ^= yaml.FoldedStyle | yaml.LiteralStyle
	case inFlow && n.Tag == "!!null" && n.Value == "":
		n.Value = "null"
	}

	// it would need an indentation indicator
	if n.Style&yaml.LiteralStyle != 0 && strings.TrimLeft(n.Value, " \t\n") != n.Value {
		n.Style ^= yaml.LiteralStyle | yaml.DoubleQuotedStyle
	}
	if n.Style&yaml.TaggedStyle == 0 {
		n.Tag = "" // with a tag, the library would quote yes
	}

	for i, value := range n.Content {
		isPlainBlock := value.Style == 0 && value.Anchor == "" && !l.json
		if n.Kind == yaml.MappingNode && i%2 == 1 && isPlainBlock {
			if step := value.Column - n.Content[i-1].Column; value.Kind == yaml.SequenceNode {
				l.compact = step == 0
			} else if value.Kind == yaml.MappingNode && step >= 2 && step <= 8 && n.Column == 1 {
				l.indent = step
			}
		}
		l.detectAndFixStyles(value, inFlow || n.Style&yaml.FlowStyle != 0)
	}
}

// patchNode returns a node for the value after, from a node that means before. It changes no node, because aliases may
// refer to it.
func patchNode(n *yaml.Node, before, after any) *yaml.Node {
	if equalJSON(before, after) {
		return n
	}

	source := cmp.Or(n.Alias, n)
	out := &yaml.Node{Kind: source.Kind}
	switch after := after.(type) {
	case object:
		if before, ok := before.(object); ok && source.Kind == yaml.MappingNode {
			out.Content = patchMapping(source.Content, before, after)
		}
	case []any:
		if before, ok := before.([]any); ok && source.Kind == yaml.SequenceNode && len(before) == len(source.Content) {
			out.Content = patchSequence(source.Content, before, after)
		}
	}

	if out.Content == nil {
		out = buildNode(after)
	} else if !slices.ContainsFunc(out.Content, func(c *yaml.Node) bool {
		return c.Content != nil && c.Style&yaml.FlowStyle == 0
	}) {
		out.Style = source.Style & yaml.FlowStyle
	}

	out.HeadComment = n.HeadComment
	out.LineComment = n.LineComment
	out.FootComment = n.FootComment
	return out
}

func patchMapping(pairs []*yaml.Node, before, after object) (out []*yaml.Node) {
	written := map[string]bool{}
	removed := []string{}
	for i := 0; i < len(pairs); i += 2 {
		key := pairs[i]
		value := pairs[i+1]
		_, had := before[key.Value]
		want, stays := after[key.Value]
		switch {
		case had && !stays, key.Value == "<<" && !had:
			// a merge may bring a key that has to change or go, so its keys are written out
			removed = appendComments(value, appendComments(key, removed))
		default:
			out = append(out, key, patchNode(value, before[key.Value], want))
			written[kubernetesKeyName(key, had)] = true
		}
	}

	for _, name := range sortedKeysNameFirst(after) {
		if !written[name] {
			out = append(out, buildNode(name), buildNode(after[name]))
		}
	}

	if len(removed) > 0 && len(out) > 0 {
		key := *out[len(out)-2]
		key.HeadComment = strings.TrimSpace(strings.Join(removed, "\n") + "\n" + key.HeadComment)
		out[len(out)-2] = &key
	}
	return out
}

// kubernetesKeyName returns a key as Kubernetes reads it: on is "true".
func kubernetesKeyName(key *yaml.Node, asWritten bool) string {
	if asWritten {
		return key.Value
	}
	name, _ := decodeAsKubernetes([]byte(cmp.Or(key.Alias, key).Value))
	return fmt.Sprint(name)
}

// appendComments appends the comments of a tree.
func appendComments(n *yaml.Node, all []string) []string {
	for _, c := range []string{n.HeadComment, n.LineComment, n.FootComment} {
		if c != "" {
			all = append(all, c)
		}
	}
	for _, c := range n.Content {
		all = appendComments(c, all)
	}
	return all
}

// patchSequence finds the old items among the new ones by their names. The injection never changes their order.
func patchSequence(items []*yaml.Node, before, after []any) (out []*yaml.Node) {
	name := func(v any) any { o, _ := v.(object); return o["name"] }
	stays := func(old any) bool {
		return slices.ContainsFunc(after, func(v any) bool { return equalJSON(name(v), name(old)) })
	}
	for i, want := range after {
		for len(before) > len(after)-i && !stays(before[0]) {
			items = items[1:]
			before = before[1:]
		}
		if len(before) > 0 && (len(before) >= len(after)-i || equalJSON(name(before[0]), name(want))) {
			out = append(out, patchNode(items[0], before[0], want))
			items = items[1:]
			before = before[1:]
		} else {
			out = append(out, buildNode(want))
		}
	}

	return out
}

// anchor is the node that an anchor names at some point of the output: as it was, and its copy.
type anchor struct{ old, copied *yaml.Node }

// copyAndRelinkAliases copies a tree. Where patchNode has replaced a node with an anchor, the first alias of it gets
// the old value.
func copyAndRelinkAliases(n *yaml.Node, anchors map[string]anchor) *yaml.Node {
	out := *n
	if source := cmp.Or(n.Alias, n); source.Anchor != "" {
		if a := anchors[source.Anchor]; a.old == source {
			out = yaml.Node{Kind: yaml.AliasNode, Value: source.Anchor, Alias: a.copied}
		} else {
			out, anchors[source.Anchor] = *source, anchor{old: source, copied: &out}
		}
		out.HeadComment = n.HeadComment
		out.LineComment = n.LineComment
		out.FootComment = n.FootComment
	}

	out.Content = slices.Clone(out.Content)
	for i, c := range out.Content {
		out.Content[i] = copyAndRelinkAliases(c, anchors)
	}

	// a block has no line of its own
	if len(out.Content) > 0 && out.Style&yaml.FlowStyle == 0 && out.LineComment != "" {
		first := out.Content[0]
		first.HeadComment = strings.TrimSpace(out.LineComment + "\n" + first.HeadComment)
		out.LineComment = ""
	}
	return &out
}

// plainScalar matches text that may need no quotes. reservedWord matches the exceptions that YAML 1.1 reads as
// something else.
var (
	plainScalar  = regexp.MustCompile(`^[A-Za-z/](?:[A-Za-z0-9_./:@-]*[A-Za-z0-9_/])?$`)
	reservedWord = regexp.MustCompile(`^(?i:y|n|yes|no|on|off|true|false|null)$`)
)

// buildNode returns new nodes for a value.
func buildNode(v any) *yaml.Node {
	n := &yaml.Node{Kind: yaml.ScalarNode}
	switch v := v.(type) {
	case object:
		n.Kind = yaml.MappingNode
		for _, key := range sortedKeysNameFirst(v) {
			n.Content = append(n.Content, buildNode(key), buildNode(v[key]))
		}
	case []any:
		n.Kind = yaml.SequenceNode
		for _, item := range v {
			n.Content = append(n.Content, buildNode(item))
		}
	case string:
		n.Value = v
		if !plainScalar.MatchString(v) || reservedWord.MatchString(v) {
			n.Style = yaml.DoubleQuotedStyle
		}
	case nil:
		n.Value = "null"
	default:
		n.Value = fmt.Sprint(v)
	}

	return n
}

// sortedKeysNameFirst sorts the keys, but puts name first, as people do.
func sortedKeysNameFirst(o object) []string {
	keys := slices.Sorted(maps.Keys(o))
	if i := slices.Index(keys, "name"); i > 0 {
		keys = slices.Insert(slices.Delete(keys, i, i+1), 0, "name")
	}
	return keys
}
