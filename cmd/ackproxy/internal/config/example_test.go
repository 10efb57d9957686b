package config

import (
	"path/filepath"
	"reflect"
	"testing"
)

var example = filepath.Join("..", "..", "..", "..", "config.example.yaml")

// The example file has the default values. TestExamplePage of the program generates it.
func TestExample(t *testing.T) {
	c, r := Load(Sources{File: example})
	if len(r.Problems)+len(r.Warnings) > 0 {
		t.Fatalf("loading the example: got problems %v and warnings %v, want none",
			lines(r.Problems), lines(r.Warnings))
	}
	if !reflect.DeepEqual(c, Defaults()) {
		t.Errorf("example configuration: got %+v\nwant the defaults %+v", c, Defaults())
	}
}
