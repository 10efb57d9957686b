package compat

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestHelmValues compares the charts' schemas, and renders the checkout's charts with the last release's values.
func TestHelmValues(t *testing.T) {
	t.Parallel()
	source, pinned := upgraded(t), filepath.Join(root(t), ".ci/tool")
	samplesByChart := map[string]string{
		"helm/ackproxy":        "helm/golden/values",
		"helm/ackproxy-inject": "helm/golden/inject/values",
	}
	for chart, samples := range samplesByChart {
		wantAll(t, chart+": value", schemaValues(t, source, chart), schemaValues(t, root(t), chart))
		files, err := os.ReadDir(filepath.Join(source, samples))
		check(t, err)
		for _, f := range files {
			output(t, source, pinned, "helm", "template", "test", filepath.Join(root(t), chart),
				"--kube-version", "1.36.0",
				"-f", filepath.Join(chart, "values.yaml"), "-f", filepath.Join(samples, f.Name()))
		}
	}
}

// schemaValues returns the paths of all values in the schema of a chart.
func schemaValues(t *testing.T, source, chart string) set {
	var schema map[string]any
	check(t, json.Unmarshal([]byte(read(t, source, chart, "values.schema.json")), &schema))
	values := set{}
	var collect func(node any, path string)
	collect = func(node any, path string) {
		alternatives, _ := node.([]any)
		for _, alternative := range alternatives {
			collect(alternative, path)
		}
		object, ok := node.(map[string]any)
		if !ok {
			return
		}
		if ref, ok := object["$ref"].(string); ok {
			var target any = schema
			for _, key := range strings.Split(ref, "/")[1:] {
				target = target.(map[string]any)[key]
			}
			collect(target, path)
		}
		for _, keyword := range []string{"items", "additionalProperties", "allOf", "anyOf", "oneOf", "then", "else"} {
			collect(object[keyword], path)
		}
		properties, _ := object["properties"].(map[string]any)
		for name, property := range properties {
			values[path+"."+name] = true
			collect(property, path+"."+name)
		}
	}
	collect(schema, "")
	return values
}
