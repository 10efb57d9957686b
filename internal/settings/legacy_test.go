package settings

import (
	"fmt"
	"strings"
	"testing"
)

// Earlier releases accepted these texts, although they are not valid YAML.
func TestInvalidYAMLOfReleases(t *testing.T) {
	type file struct {
		A string   `yaml:"a"`
		B []string `yaml:"b"`
		N int      `yaml:"n"`
	}
	for text, want := range map[string]string{
		"a: *x\nb: [&x y]\nn: 3":             "{y [y] 3}",
		"a: &é y\nb: [*é]":                   "{y [y] 0}",
		`{a: "\ud83d\ude00", b: [kafka:92]}`: "{😀 [kafka:92] 0}",
		"a: ,x":                              "{,x [] 0}",
		"b:\n[y]":                            "{ [y] 0}",
		"# \x1b\na: y":                       "{y [] 0}",
	} {
		if got, m := Read[file]([]byte(text)); len(m.All) > 0 || fmt.Sprint(*got) != want {
			t.Errorf("%q: %v, %v, want %s", text, *got, m.All, want)
		}
	}
	for _, text := range []string{"a: *x", "a: >x", "n:\nx", "a: y\x00\x00", "a: *x\nb: &x [*x]"} {
		if _, m := Read[file]([]byte(text)); len(m.All) != 1 || !strings.Contains(m.All[0].Problem, "not valid YAML") {
			t.Errorf("%q: %v", text, m.All)
		}
	}
}
