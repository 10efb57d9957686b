package config

import (
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/parser"

	"github.com/ackproxy/ackproxy/internal/settings"
)

var example = filepath.Join("..", "..", "..", "..", "config.example.yaml")

// The example file has the default values, and a comment on each line.
func TestExample(t *testing.T) {
	c, r := Load(Sources{File: example})
	if len(r.Problems)+len(r.Warnings) > 0 {
		t.Fatal(lines(r.Problems), lines(r.Warnings))
	}
	if !reflect.DeepEqual(c, Defaults()) {
		t.Errorf("the example is %+v\nthe defaults %+v", c, Defaults())
	}
	text, err := os.ReadFile(example)
	if err != nil {
		t.Fatal(err)
	}
	for i, line := range strings.Split(string(text), "\n") {
		section := strings.HasSuffix(line, ":")
		if line != "" && line[0] != '#' && !section && !strings.Contains(line, " # ") {
			t.Errorf("line %d says nothing about why: %s", i+1, line)
		}
	}
}

// The example file has every setting.
func TestExampleHasEveryKey(t *testing.T) {
	text, err := os.ReadFile(example)
	if err != nil {
		t.Fatal(err)
	}
	// Budgets stand in comments, because they follow the memory limit only if they are not set.
	tree, err := parser.ParseBytes(regexp.MustCompile(`# (max_buffered|keep_records):`).ReplaceAll(text, []byte("$1:")), 0)
	if err != nil {
		t.Fatal(err)
	}
	written := map[string]bool{}
	collectPaths(tree.Docs[0].Body, "", written)
	var missing []string
	for _, k := range settings.Keys(Config{}) {
		if !written[strings.ReplaceAll(k.Name, "[]", "")] && !strings.HasPrefix(k.Name, "policies[]") && (k.Name == "audit.sinks[].type" || !strings.HasPrefix(k.Name, "audit.sinks[].")) {
			missing = append(missing, k.Name) // by default, there is no policy and no file or Kafka sink
		}
	}
	if len(missing) > 0 || len(written) < 30 {
		t.Errorf("missing %v of %d", missing, len(written))
	}
}

func collectPaths(n ast.Node, path string, to map[string]bool) {
	switch x := n.(type) {
	case *ast.MappingNode:
		for _, v := range x.Values {
			p := settings.Join(path, v.Key.GetToken().Value)
			to[p] = true
			collectPaths(v.Value, p, to)
		}
	case *ast.SequenceNode:
		for _, v := range x.Values {
			collectPaths(v, path, to)
		}
	}
}
