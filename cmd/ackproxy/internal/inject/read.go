package inject

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"
	kubernetes "sigs.k8s.io/yaml"

	"github.com/ackproxy/ackproxy/internal/settings/yamltree"
	"github.com/ackproxy/ackproxy/internal/util/files"
)

const (
	maxValues    = 1_000_000 // in one document
	maxDocuments = 50_000
)

// document is one document of a manifest.
type document struct {
	text, separator []byte
	line            int
	value           any // what the text means to Kubernetes
}

var (
	// separator matches the line between two documents. Inside a multi-line text, such a line would be indented.
	separator  = regexp.MustCompile(`^---[ \t]*(?:#.*)?\n?$`)
	directives = regexp.MustCompile(`\A(?:%.*\n|[ \t]*(?:#.*)?\n)*\z`)
)

// readDocuments splits a manifest as kubectl does, and reads each document.
func readDocuments(manifest []byte) ([]document, error) {
	documents := splitDocuments(files.Text(manifest))
	if len(documents) > maxDocuments {
		return nil, fmt.Errorf("there are more than %d documents (split the file)", maxDocuments)
	}

	budget := yamltree.NewBudget(maxValues)
	for i := range documents {
		d := &documents[i]
		if directives.Match(d.text) {
			continue
		}
		if _, err := d.parseNodes(budget); err != nil { // first, because the library of Kubernetes lacks our limits
			return nil, err
		}

		var err error
		if d.value, err = decodeAsKubernetes(d.text); err != nil {
			return nil, fmt.Errorf("line %d: Kubernetes cannot read this document: %w", d.line, err)
		}
		if _, ok := d.value.(object); !ok && d.value != nil {
			return nil, fmt.Errorf("line %d: the document is not a Kubernetes object (put several objects into a List, or write --- between them)", d.line)
		}
	}

	return documents, nil
}

func splitDocuments(text []byte) (documents []document) {
	documents = splitJSON(text)
	if documents != nil {
		return documents
	}

	start := 0
	end := 0
	first := 1
	number := 1
	for line := range bytes.Lines(text) {
		number++
		if bytes.HasPrefix(line, []byte("---")) && len(documents) <= maxDocuments && separator.Match(line) {
			documents = append(documents, document{text: text[start:end], separator: line, line: first})
			start = end + len(line)
			first = number
		}
		end += len(line)
	}

	return append(documents, document{text: text[start:], line: first})
}

// splitJSON splits JSON objects that follow each other, as jq prints them. It returns nil for any other text. The
// result begins with a separator, which tells kubectl that the output is YAML.
func splitJSON(text []byte) []document {
	if !bytes.HasPrefix(bytes.TrimSpace(text), []byte("{")) || json.Valid(text) {
		return nil
	}

	documents := []document{{separator: []byte("---\n")}}
	line := 1
	for stream := json.NewDecoder(bytes.NewReader(text)); stream.More() && len(documents) <= maxDocuments; {
		start := stream.InputOffset()
		if stream.Decode(&struct{}{}) != nil {
			return nil
		}
		one := text[start:stream.InputOffset()]
		documents = append(documents, document{text: one, separator: []byte("\n---\n"), line: line})
		line += bytes.Count(one, []byte("\n")) + 1
	}

	return documents
}

// parseNodes returns the nodes of the document, with comments and styles. It returns nil if the document is empty.
func (d *document) parseNodes(budget *yamltree.Budget) (*yaml.Node, error) {
	nodes, err := yamltree.ParseOr(loadLenient, d.text, budget) // what kubectl reads is a good manifest
	var bad *yamltree.Error
	switch {
	case errors.As(err, &bad):
		bad.Line += d.line - 1
		return nil, bad
	case len(nodes) > 1:
		return nil, fmt.Errorf("line %d: kubectl needs --- on a line of its own", d.line+nodes[1].Line-1)
	case len(nodes) == 0:
		return nil, nil
	}

	return nodes[0], nil
}

// decodeAsKubernetes reads a document as Kubernetes does. That is YAML 1.1, where yes is true and 0644 is 420.
func decodeAsKubernetes(text []byte) (value any, err error) {
	if !utf8.Valid(text) { // only in comments: yamltree has refused the rest
		text = bytes.ToValidUTF8(text, []byte("?"))
	}
	if !json.Valid(text) {
		if text, err = kubernetes.YAMLToJSON(text); err != nil {
			return nil, err
		}
	}

	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	err = decoder.Decode(&value)
	return value, err
}
