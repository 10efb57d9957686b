package pattern

import (
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"
)

// words returns all texts with up to n of the letters.
func words(letters string, n int) []string {
	all := []string{""}
	for from := 0; n > 0; n-- {
		upTo := len(all)
		for _, w := range all[from:upTo] {
			for _, l := range letters {
				all = append(all, w+string(l))
			}
		}
		from = upTo
	}
	return all
}

func asRegexp(p Pattern) *regexp.Regexp {
	return regexp.MustCompile(`(?s)^` +
		strings.NewReplacer(`\*`, `.*`, `\?`, `.`).Replace(regexp.QuoteMeta(string(p))) + `$`)
}

// For short patterns and texts, Match gives the same result as a regular expression.
func TestMatch(t *testing.T) {
	for _, p := range append(words("aé*?", 4), "*a*é*a*", "a*?é*?a", "User:*", "**?**") {
		want := asRegexp(Pattern(p))
		for _, text := range append(words("aé*", 4), "aéaéa", "User:alice", "User:", "a\nb", "\xff", "a\xffé") {
			if got := Pattern(p).Match(text); got != want.MatchString(text) {
				t.Errorf("%q matches %q: got %v, want %v", p, text, got, !got)
			}
		}
	}
}

// Meets and Covers agree with the results for all short texts. Covers may return false by mistake only if there are
// wildcards next to each other.
func TestMeetsCovers(t *testing.T) {
	texts := words("abc", 5)
	patterns := words("ab*?", 3)
	fits := make([][]bool, len(patterns))
	for i, p := range patterns {
		for _, text := range texts {
			fits[i] = append(fits[i], Pattern(p).Match(text))
		}
	}

	for i, p := range patterns {
		for k, q := range patterns {
			meets, covers := false, true
			for n := range texts {
				meets = meets || fits[i][n] && fits[k][n]
				covers = covers && (fits[i][n] || !fits[k][n])
			}

			if got := Pattern(p).Meets(Pattern(q)); got != meets {
				t.Errorf("%q meets %q: got %v, want %v", p, q, got, meets)
			}

			got := Pattern(p).Covers(Pattern(q))
			missed := covers && strings.Contains(p, "?") && strings.Contains(q, "*")
			if got != covers && !missed {
				t.Errorf("%q covers %q: got %v, want %v", p, q, got, covers)
			}
		}
	}
}

func FuzzMatch(f *testing.F) {
	f.Add("a*b?c", "axxbyc")
	f.Add("*a*a*a*a", strings.Repeat("a", 50)+"b")
	f.Fuzz(func(t *testing.T, p, text string) {
		if !utf8.ValidString(p) || !utf8.ValidString(text) || len(p)+len(text) > 1000 {
			return // not possible in names
		}
		if got := Pattern(p).Match(text); got != asRegexp(Pattern(p)).MatchString(text) {
			t.Errorf("%q matches %q: got %v, want %v", p, text, got, !got)
		}
		if !Pattern(p).Covers(Pattern(p)) ||
			Pattern(p).Match(text) && !Pattern(p).Meets(Pattern(strings.NewReplacer("*", "?").Replace(text))) {
			t.Errorf("%q does not cover itself, or matches %q without meeting it", p, text)
		}
	})
}
