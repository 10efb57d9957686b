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
			t.Errorf("Read(%q): got %v, %v, want %s", text, *got, m.All, want)
		}
	}

	for _, text := range []string{"a: *x", "a: >x", "n:\nx", "a: y\x00\x00", "a: *x\nb: &x [*x]"} {
		if _, m := Read[file]([]byte(text)); len(m.All) != 1 || !strings.Contains(m.All[0].Problem, "not valid YAML") {
			t.Errorf("Read(%q): got %v, want one error \"not valid YAML\"", text, m.All)
		}
	}
}

// A text gets a warning, with the place, if and only if it needs one of the two fallback parsers.
func TestFallbackWarning(t *testing.T) {
	type file struct {
		A string   `yaml:"a"`
		B []string `yaml:"b"`
		N int      `yaml:"n"`
	}

	for text, line := range map[string]int{
		"n: 3\nb: [-f, -]":               2, // the parser of Kubernetes
		"n: 3\r\n\r\nb: [-f, -]\r\n":     3,
		"n: 3\na: *x\nb: [&x y]":         2, // the parser of the first releases
		"# first\nn: 3\na: ,x":           3,
		"b: [\"-f\", \"-\"]\na: ',x'":    0,
		"{a: :9464, b: [kafka:92, a:1]}": 0,
		`{"a": "\ud83d\ude00"}`:          0,
		"%YAML 1.2\n---\na: x":           0,
		"":                               0,
	} {
		_, m := Read[file]([]byte(text))
		switch {
		case len(m.All) > 0 || len(m.Warnings) != min(line, 1):
			t.Errorf("Read(%q): got the errors %v and the warnings %v, want only %d warnings",
				text, m.All, m.Warnings, min(line, 1))
		case line > 0:
			if w := m.Warnings[0]; w.Line != line || w.Column < 1 || w.Hint == "" ||
				!strings.Contains(w.Problem, "fallback parser") {
				t.Errorf("%q: %d:%d: %v, want line %d", text, w.Line, w.Column, w, line)
			}
		}
	}
}
