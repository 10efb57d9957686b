package yamltree

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

var mistakes = map[string]string{
	"a: 1\nb: caf\xe9\n":    "line 2, column 4: the text is neither UTF-8 nor UTF-16",
	"a: 1\nb: \x01\n":       "line 2",
	"a: [${B}]\n":           "with ${NAME} in quotes",
	"a:\u00a01\nb: 2":       "no-break space",
	"```yaml\na: 1":         "Markdown",
	"group: *\n":            "begins with * in quotes",
	"a: 1\nb:\u00a02\nc: 3": "no-break space",
}

func TestErrorsNamePlaceAndCause(t *testing.T) {
	for text, want := range mistakes {
		if _, err := Parse([]byte(text), NewBudget(100)); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("Parse(%q): got the error %v, want %q", text, err, want)
		}
	}
}

func TestJSON(t *testing.T) {
	documents, err := Parse([]byte("{\n\t\"é\": \"\\ud83d\\ude00\"\n}"), NewBudget(100))
	if err != nil {
		t.Fatal(err)
	}
	if n := documents[0].Content[0].Content[1]; n.Value != "\U0001f600" || n.Line != 2 || n.Column != 7 {
		t.Errorf("node: got %+v, want U+1F600 at line 2, column 7", n)
	}
}

// Each text is parsed, or refused with a position.
func FuzzParse(f *testing.F) {
	for text := range mistakes {
		f.Add([]byte(text))
	}

	f.Add([]byte(`{"a": [1, 1e999, null, {}]}`))
	f.Add([]byte("a: *x\nb: &x\n- ? c\n- {d, e: [f:1]}\n- |\n  g"))
	f.Fuzz(func(t *testing.T, text []byte) {
		var e *Error
		if _, err := Parse(text, NewBudget(1000)); err != nil && (!errors.As(err, &e) || e.Line < 1) {
			t.Errorf("Parse(%q): got %v, want an *Error with a line", text, err)
		}
	})
}
