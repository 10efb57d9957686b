package term

import (
	"testing"
)

func TestVisible(t *testing.T) {
	for text, want := range map[string]string{
		"":          "",
		"orders eu": "orders eu",
		"größe-注文":  "größe-注文",
		"a\nb":      `"a\nb"`,
		"\x1b[2J":   `"\x1b[2J"`,
		"\u202eb":   `"\u202eb"`,
		"a\xff":     `"a\xff"`,
		"\u009b2J":  `"\u009b2J"`,
	} {
		if got := Visible(text); got != want {
			t.Errorf("%q is shown as %s, not %s", text, got, want)
		}
	}
}
