package findings

import (
	"os"
	"regexp"
	"slices"
	"testing"

	"github.com/ackproxy/ackproxy/internal/testkit"
)

func TestEachKindIsInEachPlace(t *testing.T) {
	t.Parallel()
	for _, name := range testkit.Constants(t, ".", "Kind") {
		if kind := Kind(name); !slices.Contains(Questions, questionByKind[kind]) && kind != LogIncomplete {
			t.Errorf("the kind %s answers no question: give it a row in kindTable, in internal/inspect/findings/report.go", name)
		}
		for path, want := range map[string]string{
			"docs/reference/report.md":                       "\n### .*`" + name + "`",
			"cmd/ackproxy/internal/view/live/page/groups.js": " " + name + ": '",
		} {
			if text, err := os.ReadFile("../../../" + path); err != nil || !regexp.MustCompile(want).Match(text) {
				t.Errorf("%s has no words for the kind %s: want a match for %q (%v)", path, name, want, err)
			}
		}
	}
}
