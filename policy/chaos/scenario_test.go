package chaos

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "write anew what is said of illegal scenarios")

// problems returns the mistakes in a scenario, as a command prints them.
func problems(text string) string {
	s, m := ParseWithPlaces([]byte(text))
	if len(m.All) == 0 {
		s.CheckScope(m)
	}
	var all []string
	for _, one := range m.All {
		all = append(all, fmt.Sprintf("%d:%d: %v", one.Line, one.Column, one))
	}
	return strings.Join(all, "\n")
}

// TestIllegal checks the line, column and reason for each invalid scenario in a file. The scenarios are separated by
// ---, and the expected texts begin with "#> ".
func TestIllegal(t *testing.T) {
	file, err := os.ReadFile("testdata/illegal.yaml")
	if err != nil {
		t.Fatal(err)
	}

	cases := strings.Split(string(file), "---\n")
	if len(cases) < 40 {
		t.Errorf("got %d cases, want at least 40", len(cases))
	}

	for i, c := range cases {
		text, want, _ := strings.Cut(c, "#> ")
		if *update {
			cases[i] = text + "#> " + strings.ReplaceAll(problems(text), "\n", "\n#> ") + "\n"
			continue
		}
		want = strings.TrimSpace(strings.ReplaceAll(want, "#> ", ""))
		if got := problems(text); got != want || got == "" {
			t.Errorf("%s#> %s\n\nwant\n#> %s", text, strings.ReplaceAll(got, "\n", "\n#> "), want)
		}
	}

	if *update {
		if err := os.WriteFile("testdata/illegal.yaml", []byte(strings.Join(cases, "---\n")), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// TestPresets: each built-in scenario is valid, and says in a sentence what it shows.
func TestPresets(t *testing.T) {
	all := Presets()
	if len(all) != 12 {
		t.Errorf("got %d presets (%v), want 12", len(all), all)
	}

	for _, name := range all {
		text, _ := Preset(name)
		if s, m := ParseWithPlaces(text); m.Err() != nil || s.About == "" {
			t.Errorf("preset %s: got about %q, %v; want a description and no error", name, s.About, m.Err())
		}
	}

	if _, ok := Preset("none"); ok {
		t.Error("Preset found an unknown name, want false")
	}
}
